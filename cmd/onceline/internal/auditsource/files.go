package auditsource

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/onceline/onceline/cmd/onceline/internal/cli"
	"github.com/onceline/onceline/dedup/audit"
)

// splitFilter splits FILE#COLUMN=TEXT. A '#' in the name of an existing file is part of the name.
func splitFilter(source string) (path, filter string, filtered bool) {
	for i := len(source); i > 0; i = strings.LastIndexByte(source[:i], '#') {
		if info, err := os.Stat(source[:i]); err == nil && !info.IsDir() {
			return source[:i], strings.TrimPrefix(source[i:], "#"), i < len(source)
		}
	}
	if i := strings.LastIndexByte(source, '#'); i >= 0 && strings.Contains(source[i:], "=") {
		return source[:i], source[i+1:], true
	}
	return source, "", false
}

// FormatOf returns the format of a source that is a file of rows, or "" for a database.
func FormatOf(source string) audit.Format {
	path, _, _ := splitFilter(source)
	if strings.Contains(path, "://") {
		return ""
	}
	switch filepath.Ext(strings.TrimSuffix(strings.ToLower(path), ".gz")) {
	case ".jsonl", ".ndjson", ".json":
		return audit.Lines
	case ".csv", ".tsv":
		return audit.CSV
	}
	info, err := os.Stat(path)
	if path == "-" || err == nil && !info.IsDir() && (!info.Mode().IsRegular() || info.Size() > 0 && !isSQLite(path)) {
		return audit.Detect
	}
	return ""
}

func isSQLite(path string) bool {
	const magic = "SQLite format 3\x00"
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, int64(len(magic))))
	return string(head) == magic
}

// load copies a file's rows into the temporary database.
func (s *Sources) load(ctx context.Context, flag, source string, t *audit.Table) error {
	path, filter, filtered := splitFilter(source)
	file := s.file
	file.Format = FormatOf(source)
	var ok bool
	if file.Column, file.Is, ok = strings.Cut(filter, "="); filtered && (!ok || file.Column == "") {
		return fmt.Errorf("audit: --%s %s: want FILE or FILE#COLUMN=TEXT", flag, source)
	}
	if err := s.openTemporary(); err != nil {
		return cli.Failed(err)
	}
	in, done, err := s.openFile(ctx, path)
	if err != nil {
		return cli.Failed(fmt.Errorf("--%s: %w", flag, err))
	}
	defer done()
	if path == "-" {
		path = "(standard input)"
	}
	s.tables++
	s.progress.Step("reading " + path)
	err = audit.Load(ctx, s.files, fmt.Sprint("rows", s.tables), t, in, file, func(rows int64) { s.progress.Step(fmt.Sprintf("reading %s: %s rows", path, cli.Thousands(rows))) })
	switch {
	case errors.Is(err, audit.ErrTable):
		return fmt.Errorf("--%s %s: %w", flag, path, err)
	case err != nil:
		return cli.Failed(fmt.Errorf("--%s %s: %w", flag, path, err))
	}
	return nil
}

// openFile opens a file or standard input. If --effects and --sent name the same
// pipe, it can be read only once. The first call then saves a copy, which the
// second call opens.
func (s *Sources) openFile(ctx context.Context, path string) (in io.Reader, done func(), err error) {
	saved := filepath.Join(s.dir, "pipe")
	if s.saved {
		path = saved
	}
	in, done = s.stdin, func() {}
	if path != "-" {
		f, err := cli.OpenFile(ctx, path)
		if err != nil {
			return nil, nil, err
		}
		in, done = f, func() { f.Close() }
		if info, err := f.Stat(); err != nil || info.Mode().IsRegular() {
			return in, done, nil
		}
	}
	in = cli.InterruptibleReader(ctx, in)
	if !s.sameFile {
		return in, done, nil
	}
	to, err := os.Create(saved)
	if err != nil {
		done()
		return nil, nil, err
	}
	s.saved = true
	closeInput := done
	return io.TeeReader(in, to), func() { closeInput(); to.Close() }, nil
}

// openTemporary creates the database that holds the files' rows, on first use.
func (s *Sources) openTemporary() (err error) {
	if s.files != nil {
		return nil
	}
	if s.dir, err = os.MkdirTemp("", "onceline-audit-"); err != nil {
		return err
	}
	db, err := openSQLiteFile(filepath.Join(s.dir, "rows.db"), url.Values{"_pragma": {"journal_mode(MEMORY)", "synchronous(OFF)", "busy_timeout(5000)"}})
	if err != nil {
		return err
	}
	s.files = &audit.Database{DB: db, Dialect: audit.SQLite, Name: "the files", Timeout: s.timeout}
	return nil
}
