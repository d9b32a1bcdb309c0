// Package input reads text files in the forms in which people save them: compressed or
// not, in several encodings, as lines, delimited tables or JSON, with times in common
// spellings. It never replaces bytes, bounds the memory that one record can take, and
// reports each problem as an [Error] with the line number.
//
// [Decode] comes first. [Lines], [Table] and [JSON] read its result.
// docs/reference/input-files.md describes the accepted forms.
package input

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

// Limits on one record: a line, a table row or a JSON object.
const (
	MaxRecord = 64 << 20 // bytes
	MaxFields = 1 << 20  // columns or object members
	MaxDepth  = 10_000   // nested JSON arrays and objects, as in encoding/json
)

const (
	bufferSize = 64 << 10
	bom        = "\ufeff"
	gzipMagic  = "\x1f\x8b\x08"
)

// Error is a problem with the content of a file.
type Error struct {
	Line int // from 1
	Err  error
}

func (e *Error) Error() string {
	if e.Err == errTooLong {
		return fmt.Sprintf("line %d is %v", e.Line, e.Err)
	}
	return fmt.Sprintf("line %d: %v", e.Line, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// Errorf returns an [Error] for a line.
func Errorf(line int, format string, args ...any) error {
	return &Error{line, fmt.Errorf(format, args...)}
}

var errTooLong = fmt.Errorf("too long: a line, row or JSON object can have at most %d MiB", MaxRecord>>20)

// Quote quotes a value from a file for use in an error message. It shortens a long value.
func Quote(s string) string {
	if utf8.RuneCountInString(s) > 60 {
		return fmt.Sprintf("%.60q…", s)
	}
	return fmt.Sprintf("%q", s)
}

// unsupported maps the first bytes of a binary file format to a description of
// the format and advice for the user.
var unsupported = map[string]string{
	"PK\x03\x04":       "a ZIP archive or a spreadsheet; unpack it, or save it as CSV",
	"\xd0\xcf\x11\xe0": "a spreadsheet; save it as CSV",
	"\x28\xb5\x2f\xfd": "compressed with zstd; decompress it first",
	"\xfd7zX":          "compressed with xz; decompress it first",
	"BZh9":             "compressed with bzip2; decompress it first",
}

// CheckEncoding returns an error if [Decode] does not know the encoding's name.
func CheckEncoding(name string) error {
	if _, err := htmlindex.Get(name); name != "" && err != nil {
		return fmt.Errorf("unknown encoding %q; use a name such as windows-1252, utf-16le or shift_jis", name)
	}
	return nil
}

// Decode returns the text of r as UTF-8, without gzip compression or a byte
// order mark. A byte order mark decides the encoding. Without one the named
// encoding applies; "" means UTF-8 or UTF-16. UTF-8 input passes through
// unchecked, so that an invalid byte in an unused field does no harm.
// [Value.Text] checks the fields that are read.
//
// Decode waits for no more than the first line of uncompressed input.
func Decode(r io.Reader, name string) (*bufio.Reader, error) {
	if err := CheckEncoding(name); err != nil {
		return nil, err
	}
	in := bufio.NewReaderSize(r, bufferSize)
	head, err := peekLine(in, 4)
	if bytes.HasPrefix(head, []byte(gzipMagic)) {
		var z *gzip.Reader
		if z, err = gzip.NewReader(in); err != nil {
			return nil, fmt.Errorf("damaged gzip data: %w", err)
		}
		in = bufio.NewReaderSize(gzipErrors{z}, bufferSize)
		head, err = peekLine(in, 4)
	}
	if err != nil {
		return nil, err
	}
	if what, ok := unsupported[string(head)]; ok {
		return nil, Errorf(1, "the file is %s", what)
	}
	enc, mark := detectEncoding(head, name)
	_, _ = in.Discard(mark) // these bytes are buffered
	if enc == unicode.UTF8 {
		return in, nil
	}
	return bufio.NewReaderSize(transform.NewReader(in, transform.Chain(enc.NewDecoder(), &noReplacement{line: 1})), bufferSize), nil
}

// peekLine returns the next n bytes, or fewer if a line or the input ends first.
func peekLine(in *bufio.Reader, n int) (head []byte, err error) {
	for err == nil && len(head) < n && !bytes.HasSuffix(head, []byte("\n")) {
		head, err = in.Peek(len(head) + 1)
	}
	if err == io.EOF {
		err = nil
	}
	return head, err
}

// detectEncoding returns the encoding of text that starts with head, and the length of its byte
// order mark.
func detectEncoding(head []byte, name string) (encoding.Encoding, int) {
	little, big := unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	for _, e := range []struct {
		mark string
		enc  encoding.Encoding
	}{
		{bom, unicode.UTF8},
		{"\xff\xfe\x00\x00", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)},
		{"\x00\x00\xfe\xff", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)},
		{"\xff\xfe", little},
		{"\xfe\xff", big},
	} {
		if bytes.HasPrefix(head, []byte(e.mark)) {
			return e.enc, len(e.mark)
		}
	}
	if enc, err := htmlindex.Get(name); err == nil {
		return enc, 0
	}
	switch {
	case len(head) >= 2 && head[0] != 0 && head[1] == 0:
		return little, 0
	case len(head) >= 2 && head[0] == 0 && head[1] != 0:
		return big, 0
	}
	return unicode.UTF8, 0
}

// gzipErrors wraps a gzip reader and adds the cause to its errors, because gzip
// may report only "unexpected EOF".
type gzipErrors struct{ z *gzip.Reader }

func (g gzipErrors) Read(p []byte) (int, error) {
	n, err := g.z.Read(p)
	if err != nil && err != io.EOF {
		err = fmt.Errorf("damaged or truncated gzip data: %w", err)
	}
	return n, err
}

// noReplacement is a transformer that returns an error at U+FFFD, the character
// that decoders substitute for invalid input.
type noReplacement struct {
	transform.NopResetter
	line int
}

func (t *noReplacement) Transform(dst, src []byte, _ bool) (nDst, nSrc int, err error) {
	n := len(src)
	if n > len(dst) {
		for n = len(dst); n > 0 && !utf8.RuneStart(src[n]); {
			n--
		}
		err = transform.ErrShortDst
	}
	valid, _, replaced := bytes.Cut(src[:n], []byte("\ufffd"))
	t.line += bytes.Count(valid, []byte("\n"))
	if replaced {
		err = Errorf(t.line, "a character is not valid in the file's encoding; check --encoding")
	}
	n = copy(dst, valid)
	return n, n, err
}
