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
	"regexp"
	"slices"
	"strconv"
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

const timeLayout = "20060102T150405Z"

var segmentName = regexp.MustCompile(`^([a-z]+)-(\d{12,18})-(\d{12,18})-(\w{16})-(\w{16})-(\d{1,9})\.jsonl(\.gz)?$`)

// Name returns the segment's name, which ParseName parses.
func (s Segment) Name() string {
	name := fmt.Sprintf("%s-%012d-%012d-%s-%s-%d.jsonl", s.Stream, s.First, s.Last,
		s.From.UTC().Format(timeLayout), s.To.UTC().Format(timeLayout), int64(s.Clock/time.Second))
	if s.Open {
		return name
	}
	return name + ".gz"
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
	m := segmentName.FindStringSubmatch(name)
	if m == nil {
		return s, false
	}
	// Parse errors are detected below, by comparing the result's name with the input.
	s.Stream, s.Open = m[1], m[7] == ""
	s.First, _ = strconv.ParseUint(m[2], 10, 64)
	s.Last, _ = strconv.ParseUint(m[3], 10, 64)
	s.From, _ = time.Parse(timeLayout, m[4])
	s.To, _ = time.Parse(timeLayout, m[5])
	s.Clock, _ = time.ParseDuration(m[6] + "s")
	return s, s.Name() == name && 0 < s.First && s.First <= s.Last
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
