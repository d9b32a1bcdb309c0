package database

import (
	"testing"

	"github.com/onceline/onceline/dedup/audit"
)

func TestAddressSelectsTheDatabaseKind(t *testing.T) {
	for address, want := range map[string]struct {
		kind  audit.Dialect
		where string
	}{
		"shop.db":                       {audit.SQLite, "shop.db"},
		"./day=1/me@work.db":            {audit.SQLite, "./day=1/me@work.db"},
		"sqlite://a=b%20c":              {audit.SQLite, "a=b c"},
		"postgresql://u:p%40@a,b/d?x=":  {audit.Postgres, "postgresql://u:p%40@a,b/d?x="},
		"postgres://u:a=@[::1]:5,b:6/d": {audit.Postgres, "postgres://u:a=@[::1]:5,b:6/d"},
		"mariadb://h/d":                 {audit.MySQL, "mariadb://h/d"},
	} {
		if kind, where, err := Parse(address); kind != want.kind || where != want.where || err != nil {
			t.Errorf("%s: %v at %q, %v", address, kind, where, err)
		}
	}
}
