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
	// segmentBytes is where a file is sealed. maxLine bounds an object, and readBytes what is taken for a segment.
	segmentBytes = 4 << 20
	maxLine      = 64 << 10
	readBytes    = 6 << 20
)

// Segment is some lines of a stream. A sealed one has all this in the name of its file:
//
//	<stream>-<first>-<last>-<from>-<to>-<clock>.jsonl.gz
type Segment struct {
	Stream string
	// First and Last are numbers of lines; From and To bound their times, in whole seconds.
	First, Last uint64
	From, To    time.Time
	// Clock is what Config.Clock said when it was sealed.
	Clock time.Duration
	// Open says that lines are still added to it.
	Open bool
	// Size is that of its file in bytes, where that is known.
	Size int64
}

const timeLayout = "20060102T150405Z"

var segmentName = regexp.MustCompile(`^([a-z]+)-(\d{12,18})-(\d{12,18})-(\w{16})-(\w{16})-(\d{1,9})\.jsonl(\.gz)?$`)

// Name is what ParseName reads.
func (s Segment) Name() string {
	name := fmt.Sprintf("%s-%012d-%012d-%s-%s-%d.jsonl", s.Stream, s.First, s.Last,
		s.From.UTC().Format(timeLayout), s.To.UTC().Format(timeLayout), int64(s.Clock/time.Second))
	if s.Open {
		return name
	}
	return name + ".gz"
}

// File is the name of its file.
func (s Segment) File() string {
	if s.Open {
		return s.Stream + ".jsonl"
	}
	return s.Name()
}

// ParseName answers false for what is no name of a segment.
func ParseName(name string) (s Segment, ok bool) {
	m := segmentName.FindStringSubmatch(name)
	if m == nil {
		return s, false
	}
	// What cannot be read gives another name below.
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

// Covers says whether a line of that time may be in the segment.
func (s Segment) Covers(t time.Time) bool { return s.Open || !t.Before(s.From) && t.Before(s.To) }

func (s *Segment) cover(t time.Time) {
	t = t.Truncate(time.Second)
	if s.From.IsZero() || t.Before(s.From) {
		s.From = t
	}
	if t = t.Add(time.Second); t.After(s.To) {
		s.To = t
	}
}

// sealedIn lists the sealed segments of a stream in a folder, in order.
func sealedIn(dir, stream string) (sealed []Segment, err error) {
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

// Unpack answers the lines of a segment's file, compressed or not. With an error come those before the damage.
func Unpack(content []byte) ([]byte, error) {
	r, err := NewReader(content)
	if err != nil {
		return nil, err
	}
	return readBounded(r, min(8*len(content), readBytes))
}

// NewReader is Unpack for who reads many segments side by side.
func NewReader(content []byte) (io.Reader, error) {
	if !bytes.HasPrefix(content, []byte{0x1f, 0x8b}) {
		return bytes.NewReader(content), nil
	}
	r, err := gzip.NewReader(bytes.NewReader(content))
	return io.LimitReader(r, readBytes+1), err
}

func pack(lines []byte) ([]byte, error) {
	var packed bytes.Buffer
	w, err := gzip.NewWriterLevel(&packed, gzip.BestSpeed)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(lines)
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

// readFile reads a segment's file. The open one has no lines if it is not there.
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
