package explain

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance"
)

// releaseNumber requires at least two components, because "4" would compare as older than "4.0".
var releaseNumber = regexp.MustCompile(`^\d+(\.\d+)+$`)

// WithoutRelease returns the NAME of NAME@RELEASE.
func WithoutRelease(arg string) string {
	name, _, _ := strings.Cut(arg, "@")
	return name
}

// AtRelease returns t with the boundary of its release. arg is NAME or NAME@RELEASE. If the
// release is unknown, the boundary is that of the newest release, and keeps its Earlier entries.
func AtRelease(t conformance.Target, arg string) (conformance.Target, error) {
	if _, release, named := strings.Cut(arg, "@"); named {
		switch {
		case !releaseNumber.MatchString(release):
			return t, fmt.Errorf("%q: a release is a number such as 3.10 or 4.2.5", arg)
		case t.Release != "":
			return t, fmt.Errorf("%q: the target %s always runs release %s; to select another, write %s@RELEASE", arg, t.Name, t.Release, t.Like)
		case len(t.Boundary.Earlier) == 0:
			return t, fmt.Errorf("%q: remove @RELEASE, because the answers of %s don't depend on the release; they are declared for %s", arg, t.Name, t.Boundary.Of)
		}
		t.Name, t.Release = t.Name+"@"+release, release
	}
	t.Boundary = ReleaseBoundary(t)
	return t, nil
}

// ReleaseBoundary returns the boundary of the release that t runs, or t.Boundary if the release
// is unknown.
func ReleaseBoundary(t conformance.Target) boundary.Boundary {
	if t.Release == "" {
		return t.Boundary
	}
	return t.Boundary.At(t.Release)
}
