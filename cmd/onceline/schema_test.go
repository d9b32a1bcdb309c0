package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/onceline/onceline/conformance/report"
)

func TestSchemaPrintsTheSelectedMigrations(t *testing.T) {
	heading := regexp.MustCompile(`(?m)^-- Onceline migration (\d+):`)
	for _, c := range []struct {
		args     string
		code     int
		versions string
		want     string
	}{
		{"postgres", 0, "1234", `CREATE TABLE IF NOT EXISTS "public".onceline_marker`},
		{"postgres --schema Billing --after 2", 0, "34", `FUNCTION "Billing".onceline_partition`},
		{"postgres --after 4", 0, "", ""},
		{"mariadb --version 2", 0, "2", "ENGINE = InnoDB"},
		{"sqlite --version 1", 0, "1", "WITHOUT ROWID"},
		{"", report.ExitUsage, "", "name one database"},
		{"redis", report.ExitUsage, "", "unknown database"},
		{"mysql --schema billing", report.ExitUsage, "", "applies only to PostgreSQL"},
		{"mysql --version 0", report.ExitUsage, "", "versions 1 to 3"},
		{"sqlite --after 9", report.ExitUsage, "", "versions 1 to 3"},
	} {
		stdout, stderr, code := onceline(t.Context(), strings.Fields("schema "+c.args)...)
		versions := ""
		for _, match := range heading.FindAllStringSubmatch(stdout, -1) {
			versions += match[1]
		}
		if code != c.code || versions != c.versions || !strings.Contains(stdout+stderr, c.want) || strings.Contains(stdout, "{schema}") {
			t.Errorf("%s: exit %d, versions %q: %s", c.args, code, versions, stderr)
		}
	}
}
