package report

// Database is the result of a durability check on a database that dedup stores can use.
// No claims are tested on it.
type Database struct {
	// Name is "postgres", "mariadb" or "redis".
	Name string `json:"name"`
	// Version is the version that the server reports.
	Version string `json:"version"`
	// Absent names what is missing if the database isn't installed.
	Absent string `json:"absent"`
	// Kept is true if a committed write survived SIGKILL and a restart.
	Kept bool `json:"kept"`
	// Error explains why the check could not be completed; empty if it was.
	Error string `json:"error"`
}

func (d Database) mapStrings(f func(string) string) Database {
	d.Name, d.Version, d.Absent, d.Error = f(d.Name), f(d.Version), f(d.Absent), f(d.Error)
	return d
}

// state describes the check's result in a sentence.
func (d *Database) state() string {
	switch {
	case d.Absent != "":
		return "not available: " + d.Absent
	case d.Error != "":
		return "failed: " + d.Error
	case d.Kept:
		return "kept its committed writes after SIGKILL"
	}
	return "lost committed writes after SIGKILL"
}

// verdict returns the check's verdict. Losing a committed write is Weaker, because no
// dedup store can rely on such a database.
func (d *Database) verdict() Verdict {
	switch {
	case d.Absent != "":
		return NotApplicable
	case d.Error != "":
		return Failed
	case d.Kept:
		return Equal
	}
	return Weaker
}

// databases writes the section of the Markdown report.
func (m *markdown) databases(ds []Database) {
	if len(ds) == 0 {
		return
	}
	m.line("## Databases\n")
	var rows [][]string
	for i := range ds {
		rows = append(rows, []string{mdCode(ds[i].Name), mdText(ds[i].Version), ds[i].verdict().Symbol() + " " + mdText(ds[i].state())})
	}
	m.table([]string{"database", "version", "result"}, rows)
}

// databases writes the database results to the terminal report.
func (m *matrix) databases() {
	for i := range m.report.Databases {
		d := &m.report.Databases[i]
		m.entry(verdictStyle[d.verdict()], d.verdict().Symbol()+" database", oneLine(d.Name+" "+d.Version), "")
		m.indent(d.state())
	}
}
