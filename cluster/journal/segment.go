package journal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
)

const (
	// segmentBytes is the size at which a file is sealed. maxLine limits one object, and readBytes the size of a segment
	// that is read.
	segmentBytes = 4 << 20
	maxLine      = 64 << 10
	readBytes    = 6 << 20
)

// Segment describes a consecutive range of a stream's lines. A sealed segment's file name encodes the description:
//
//	<stream>-<first>-<last>-<from>-<to>-<clock>.jsonl.gz
type Segment struct {
	Stream string
	// First and Last are sequence numbers. The lines' times are in the range [From, To), in whole seconds.
	First, Last uint64
	From, To    time.Time
	// Clock is the value of Config.Clock when the segment was sealed.
	Clock time.Duration
	// Open is true if lines are still being appended.
	Open bool
	// Size is the file size in bytes, if known.
	Size int64
}

// The limits of the numbers in a name, which have at most 18 and 9 digits.
const maxSeq, maxClockSeconds = 1e18 - 1, 1e9 - 1

// Name returns the segment's name, which ParseName parses. Both avoid packages fmt and regexp, because every search lists all
// segments of all nodes.
func (s Segment) Name() string {
	name := append(make([]byte, 0, 128), s.Stream...)
	name = appendPadded(append(name, '-'), s.First, 12)
	name = appendPadded(append(name, '-'), s.Last, 12)
	name = appendTime(append(name, '-'), s.From.UTC())
	name = appendTime(append(name, '-'), s.To.UTC())
	name = strconv.AppendInt(append(name, '-'), int64(s.Clock/time.Second), 10)
	name = append(name, ".jsonl"...)
	if !s.Open {
		name = append(name, ".gz"...)
	}
	return string(name)
}

func appendPadded(b []byte, n uint64, width int) []byte {
	digits := strconv.AppendUint(make([]byte, 0, 20), n, 10)
	for range width - len(digits) {
		b = append(b, '0')
	}
	return append(b, digits...)
}

const timeLayout = "20060102T150405Z"

// appendTime appends a time in timeLayout.
func appendTime(b []byte, t time.Time) []byte {
	year, month, day := t.Date()
	hour, minute, second := t.Clock()
	b = appendPadded(b, uint64(year*1e4+int(month)*100+day), 8)
	b = appendPadded(append(b, 'T'), uint64(hour*1e4+minute*100+second), 6)
	return append(b, 'Z')
}

// File returns the name of the segment's file. For an open segment it differs from Name.
func (s Segment) File() string {
	if s.Open {
		return s.Stream + ".jsonl"
	}
	return s.Name()
}

// ParseName parses a segment's name. ok is false for any other name.
func ParseName(name string) (s Segment, ok bool) {
	base, extension, _ := strings.Cut(name, ".")
	words := strings.Split(base, "-")
	if len(words) != 6 || words[0] == "" || strings.ContainsFunc(words[0], func(r rune) bool { return r < 'a' || r > 'z' }) {
		return s, false
	}
	// Parse errors are detected below, by comparing the result's name with the input.
	s.Stream, s.Open = words[0], extension == "jsonl"
	s.First, _ = strconv.ParseUint(words[1], 10, 64)
	s.Last, _ = strconv.ParseUint(words[2], 10, 64)
	s.From, _ = time.Parse(timeLayout, words[3])
	s.To, _ = time.Parse(timeLayout, words[4])
	seconds, _ := strconv.ParseUint(words[5], 10, 64)
	s.Clock = time.Duration(min(seconds, maxClockSeconds)) * time.Second
	return s, s.Name() == name && 0 < s.First && s.First <= s.Last && s.Last <= maxSeq
}

// Compare orders the segments of a stream.
func (s Segment) Compare(other Segment) int {
	return cmp.Or(cmp.Compare(s.First, other.First), s.From.Compare(other.From))
}

// Covers reports whether the segment may contain a line with the time t.
func (s Segment) Covers(t time.Time) bool { return s.Open || (!t.Before(s.From) && t.Before(s.To)) }

func (s *Segment) extendTo(t time.Time) {
	t = t.Truncate(time.Second)
	if s.From.IsZero() || t.Before(s.From) {
		s.From = t
	}
	t = t.Add(time.Second)
	if t.After(s.To) {
		s.To = t
	}
}

// listSealed returns the sealed segments of a stream in a directory, in order.
func listSealed(dir, stream string) (sealed []Segment, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if s, ok := ParseName(e.Name()); ok && s.Stream == stream && !s.Open {
			if info, err := e.Info(); err == nil {
				s.Size = info.Size()
			}
			sealed = append(sealed, s)
		}
	}
	slices.SortFunc(sealed, Segment.Compare)
	return sealed, err
}

// Unpack returns the lines in a segment's file, which may be compressed. On an error, it also returns the lines before
// the damage.
func Unpack(content []byte) ([]byte, error) {
	r, err := NewReader(content)
	if err != nil {
		return nil, err
	}
	return readBounded(r, min(8*len(content), readBytes))
}

// NewReader is a streaming form of Unpack, for callers that read many segments at once.
func NewReader(content []byte) (io.Reader, error) {
	if !bytes.HasPrefix(content, []byte{0x1f, 0x8b}) {
		return bytes.NewReader(content), nil
	}
	r, err := gzip.NewReader(bytes.NewReader(content))
	return io.LimitReader(r, readBytes+1), err
}

func pack(lines io.Reader) ([]byte, error) {
	var packed bytes.Buffer
	w, err := gzip.NewWriterLevel(&packed, gzip.BestSpeed)
	if err != nil {
		return nil, err
	}
	n, err := io.Copy(w, io.LimitReader(lines, readBytes+1))
	if n > readBytes {
		err = errTooLong
	}
	err = errors.Join(err, w.Close())
	return packed.Bytes(), err
}

var errTooLong = fmt.Errorf("it is larger than the maximum segment size of %d bytes: move it out of the directory", readBytes)

func readBounded(r io.Reader, expected int) ([]byte, error) {
	all := bytes.NewBuffer(make([]byte, 0, expected+bytes.MinRead))
	n, err := all.ReadFrom(io.LimitReader(r, readBytes+1))
	if n > readBytes {
		err = errTooLong
	}
	return all.Bytes(), err
}

// readFile reads a segment's file. A missing file of an open segment is treated as empty.
func readFile(dir string, s Segment) ([]byte, error) {
	f, err := os.Open(filepath.Join(dir, s.File()))
	if s.Open && errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := readBounded(f, int(min(s.Size, readBytes)))
	if err != nil {
		err = fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return content, err
}
