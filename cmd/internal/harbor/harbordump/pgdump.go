package harbordump

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
)

// Limits for the tables that are read. Other tables may have any number of rows of any size.
const (
	maxRowBytes = 1 << 20
	maxRows     = 200_000
)

// The lines of pg_dump's plain format that begin and end a dump, and end the rows of a table.
const (
	beginOfDump = "-- PostgreSQL database dump"
	endOfDump   = "-- PostgreSQL database dump complete"
	endOfRows   = `\.`
)

// maxPreamble is the number of lines that may precede beginOfDump, such as warnings that a terminal has added.
const maxPreamble = 100

const dumpAdvice = "create it with `pg_dump -U postgres registry > harbor.sql`"

var (
	// tableStatement captures the keywords, the table and the rest of a statement. Names may be quoted and have a schema.
	tableStatement = regexp.MustCompile(`^(COPY|INSERT INTO|CREATE TABLE) (?:(?:"[^"]+"|[^ ."]+)\.)?("[^"]+"|[^ ."]+) +(.*)$`)
	setEncoding    = regexp.MustCompile(`^SET client_encoding = '(\w+)';`)
	copyEscape     = regexp.MustCompile(`\\([0-7]{1,3}|x[0-9a-fA-F]{1,2}|.)`)
)

// otherFormats are the files that people mistake for a plain dump.
var otherFormats = []struct {
	offset        int
	magic         string
	name, program string
}{
	{0, "PGDMP", "in pg_dump's custom format", "pg_restore -f -"},
	{0, "toc.dat\x00", "in pg_dump's tar format", "pg_restore -f -"},
	{257, "ustar", "a tar archive", "tar -xOf"},
	{0, "PK\x03\x04", "a zip archive", "unzip -p"},
	{0, "\x1f\x8b", "compressed with gzip", "gzip -dc"},
	{0, "\x28\xb5\x2f\xfd", "compressed with zstd", "zstd -dc"},
	{0, "\x04\x22\x4d\x18", "compressed with lz4", "lz4 -dc"},
	{0, "\xfd7zXZ\x00", "compressed with xz", "xz -dc"},
	{0, "BZh", "compressed with bzip2", "bzip2 -dc"},
}

func formatError(name, program string) error {
	return fmt.Errorf("the dump is %s, expected plain SQL: pipe `%s DUMP` into this command, with - as the file", name, program)
}

// row maps column names to values. NULL is the empty string.
type row map[string]string

// table describes a table to read.
type table struct {
	// columns must exist in the dump.
	columns []string
	add     func(row) error
	// created and copied are true once the dump has had the table's definition and its rows.
	created, copied bool
}

// scanner reads the plain format of pg_dump. Its errors never quote the input, which contains secrets.
type scanner struct {
	in     *bufio.Reader
	tables map[string]*table
	line   int
	// tooLong is true if the last line exceeded maxRowBytes.
	tooLong bool
}

// scan passes the rows of the tables to their add functions. It returns nil only if the dump is complete.
func scan(in io.Reader, tables map[string]*table) error {
	s := scanner{in: bufio.NewReaderSize(yamlfile.UTF8(in), maxRowBytes), tables: tables}
	if err := s.readPreamble(); err != nil {
		return err
	}
	complete := false
	for {
		line, err := s.next()
		switch {
		case errors.Is(err, io.EOF) && complete:
			return nil
		case errors.Is(err, io.EOF):
			return s.truncated()
		case err != nil:
			return err
		}
		switch text := string(bytes.TrimSpace(line)); text {
		case beginOfDump, endOfDump:
			complete = text == endOfDump
		default:
			if err := s.readStatement(text); err != nil {
				return err
			}
		}
	}
}

func (s *scanner) truncated() error {
	return fmt.Errorf("the dump is truncated: it ends at line %d, without %q. Check that pg_dump succeeded and the disk is not full",
		s.line, endOfDump)
}

// next returns a line without its ending, valid until the next call. It skips the content of a line that is too long.
func (s *scanner) next() ([]byte, error) {
	line, err := s.in.ReadSlice('\n')
	s.tooLong = errors.Is(err, bufio.ErrBufferFull)
	for errors.Is(err, bufio.ErrBufferFull) {
		line = nil
		_, err = s.in.ReadSlice('\n')
	}
	if errors.Is(err, io.EOF) && len(line) > 0 {
		err = nil
	}
	if err == nil {
		s.line++
	}
	return bytes.TrimRight(line, "\r\n"), err // a carriage return in a value is escaped
}

// readPreamble reads up to beginOfDump.
func (s *scanner) readPreamble() error {
	head, err := s.in.Peek(512)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for _, f := range otherFormats {
		if bytes.HasPrefix(head[min(f.offset, len(head)):], []byte(f.magic)) {
			return formatError(f.name, f.program)
		}
	}
	switch {
	case len(bytes.TrimSpace(head)) == 0:
		return errors.New("the dump is empty: check that pg_dump succeeded")
	case bytes.IndexByte(head, 0) >= 0:
		return errors.New("the file is binary, or UTF-16 without a byte order mark, expected plain SQL: " + dumpAdvice)
	case bytes.HasPrefix(head, []byte("--\r--")):
		return errors.New("the dump has carriage returns as line endings, expected LF or CRLF: " + dumpAdvice)
	case bytes.HasPrefix(head, []byte("pg_dump: error")):
		return errors.New("the file contains an error message of pg_dump instead of a dump: see its first line")
	case bytes.Contains(head, []byte("-- PostgreSQL database cluster dump")):
		return errors.New("the dump is from pg_dumpall, expected only Harbor's database: " + dumpAdvice)
	}
	for range maxPreamble {
		line, err := s.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil || string(bytes.TrimSpace(line)) == beginOfDump {
			return err
		}
	}
	return fmt.Errorf("the file is not the output of pg_dump, which begins with %q: %s", beginOfDump, dumpAdvice)
}

func (s *scanner) readStatement(text string) error {
	if m := setEncoding.FindStringSubmatch(text); m != nil && m[1] != "UTF8" && m[1] != "SQL_ASCII" {
		return fmt.Errorf("the dump has the encoding %.20s: run pg_dump with --encoding=UTF8", m[1])
	}
	m := tableStatement.FindStringSubmatch(text)
	if m == nil {
		return nil
	}
	keyword, name := m[1], strings.Trim(m[2], `"`)
	columns, hasRows := strings.CutSuffix(m[3], "FROM stdin;")
	switch t := s.tables[name]; {
	case keyword == "COPY" && hasRows && t == nil:
		return s.eachRow(func([]byte) error { return nil })
	case keyword == "COPY" && hasRows:
		return s.readTable(name, strings.FieldsFunc(columns, func(r rune) bool { return strings.ContainsRune(`(", )`, r) }))
	case keyword == "INSERT INTO" && t != nil:
		return errors.New("the dump has INSERT statements: run pg_dump without --inserts, --column-inserts and --rows-per-insert")
	case t != nil:
		t.created = true
	}
	return nil
}

// eachRow calls fn for the lines of a COPY statement.
func (s *scanner) eachRow(fn func(line []byte) error) error {
	for {
		line, err := s.next()
		if errors.Is(err, io.EOF) {
			return s.truncated()
		}
		if err != nil || string(line) == endOfRows {
			return err
		}
		if bytes.HasPrefix(line, []byte(endOfRows+" ")) {
			return fmt.Errorf("line %d has trailing spaces, which would change values: use the unedited output of pg_dump", s.line)
		}
		if err := fn(line); err != nil {
			if _, end := s.in.Peek(1); errors.Is(end, io.EOF) {
				return s.truncated()
			}
			return fmt.Errorf("line %d: %w", s.line, err)
		}
	}
}

func (s *scanner) readTable(name string, columns []string) error {
	t, values := s.tables[name], row{}
	if t.copied {
		return fmt.Errorf("line %d: the table %s appears twice: expected one dump of one schema", s.line, name)
	}
	t.copied = true
	for _, column := range columns {
		values[column] = ""
	}
	for _, column := range t.columns {
		if _, ok := values[column]; !ok {
			return fmt.Errorf("line %d: the table %s has no column %s: expected the database of Harbor 2.2 or later", s.line, name, column)
		}
	}
	first := s.line
	return s.eachRow(func(line []byte) error {
		fields := bytes.Split(line, []byte("\t"))
		switch {
		case s.tooLong:
			return fmt.Errorf("a row of the table %s exceeds %d MiB", name, maxRowBytes>>20)
		case s.line-first > maxRows:
			return fmt.Errorf("the table %s has more than %d rows", name, maxRows)
		case !utf8.Valid(line):
			return fmt.Errorf("a row of the table %s is not UTF-8: let pg_dump write the file, with --encoding=UTF8 --file=FILE", name)
		case len(fields) != len(columns):
			return fmt.Errorf("a row of the table %s has %d tab-separated values, expected %d: use the unedited output of pg_dump",
				name, len(fields), len(columns))
		}
		for i, column := range columns {
			values[column] = unescape(string(fields[i]))
		}
		return t.add(values)
	})
}

// unescape decodes a value in the text format of PostgreSQL's COPY.
func unescape(value string) string {
	if value == `\N` {
		return ""
	}
	if !strings.Contains(value, `\`) {
		return value
	}
	return copyEscape.ReplaceAllStringFunc(value, func(escape string) string {
		code := escape[1:]
		if i := strings.Index("bfnrtv", code); i >= 0 {
			return "\b\f\n\r\t\v"[i : i+1]
		}
		digits, base := code, 8
		if code[0] == 'x' {
			digits, base = code[1:], 16
		}
		if n, err := strconv.ParseUint(digits, base, 16); err == nil {
			return string([]byte{byte(n)})
		}
		return code
	})
}
