// Package database parses database addresses and opens outboxes for relay, bridge and audit.
package database

import (
	"errors"
	"net/url"
	"regexp"
	"strings"

	"github.com/onceline/onceline/dedup/audit"
)

var (
	// driversOwn matches a driver's own address syntax, such as "host=h user=u" or
	// "user:password@tcp(h)/d", and a URL that lacks its scheme or a slash. If such an address
	// were treated as a path, it would create a SQLite file.
	driversOwn = regexp.MustCompile(`(?i)^\s*[\w ]+=|(password|pwd)\s*=|:.*@|@(tcp|unix)\(|^(postgres|postgresql|mysql|mariadb|sqlite|file|jdbc):`)
	// spilled matches an address with an unescaped separator before an @. A driver would treat
	// part of the password as a host or database name, look it up and print it.
	spilled = regexp.MustCompile(`(?s)[/?#@].*@`)
	// misplaced matches a parameter before the ?, or a host followed by more than a port number.
	misplaced = regexp.MustCompile(`^[^?]*[;&=]|^([^/?]*,)?[^/?,[]*:\d*[^\d/?,]`)
)

// Parse returns the kind of database and its location, which is the path for SQLite and otherwise
// the address itself. Errors never quote the address.
func Parse(address string) (kind audit.Dialect, where string, err error) {
	scheme, rest, isURL := strings.Cut(address, "://")
	switch {
	case !isURL && !driversOwn.MatchString(address):
		return audit.SQLite, address, nil
	case scheme == "sqlite":
		if where, err = url.PathUnescape(rest); err != nil {
			return kind, "", errors.New("sqlite://PATH has an invalid percent escape")
		}
		return audit.SQLite, where, nil
	case scheme == "postgres" || scheme == "postgresql":
		kind = audit.Postgres
	case scheme == "mysql" || scheme == "mariadb":
		kind = audit.MySQL
	default:
		return kind, "", errors.New("not the address of a database: want postgres://…, mysql://…, mariadb://…, sqlite://PATH or a plain path")
	}
	if spilled.MatchString(rest) {
		return kind, "", errors.New("not the address of a database: / ? # and @ in a user or password must be percent-encoded, and so must @ after the host")
	}
	if misplaced.MatchString(rest[strings.IndexByte(rest, '@')+1:]) {
		return kind, "", errors.New("not the address of a database: want " + scheme + "://[USER:PASSWORD@]HOST[:PORT]/NAME[?PARAMETERS]")
	}
	return kind, address, nil
}
