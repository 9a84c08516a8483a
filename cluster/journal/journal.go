package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

// fileMode allows a log shipper in the same group to read the files.
const fileMode = 0o640

// writeBytes is the approximate size of one write.
const writeBytes = 128 << 10

// Config configures a Journal.
type Config struct {
	// Dir is an existing directory. Stream is the journal's name and consists of lowercase letters.
	Dir, Stream string
	// TimeOf returns the time with which a line was appended.
	TimeOf func(line []byte) time.Time
	// Clock is a clock that never jumps, used to determine the age of segments. Only writers need it.
	Clock func() time.Duration
}

// Entry is a record to append. Object is a non-empty JSON object of at most 64 KiB, without a newline.
type Entry struct {
	Time   time.Time
	Object []byte
}

// Journal is one stream in a directory. It is safe for concurrent use, but only one process may write to it.
type Journal struct {
	cfg Config

	mu     sync.Mutex // guards the files and the fields below
	sealed []Segment
	// open is the segment being written. It is empty while Last is less than First. opened is when it got its first line.
	open   Segment
	opened time.Time
	// head is the chain link of the last line, and last is the last intact line.
	head link
	last []byte
	// torn is true if the open file has bytes beyond open.Size: the remains of a failed write, or lines that are already
	// sealed.
	torn, unsynced bool
	// buffer is reused for the lines of each write.
	buffer []byte
}

// Open reads the current position of a journal. It changes no files and keeps none open.
func Open(c Config) (_ *Journal, err error) {
	j := &Journal{cfg: c, head: link{hash: hashOf(nil)}, open: Segment{Stream: c.Stream, Open: true}}
	if j.sealed, err = listSealed(c.Dir, c.Stream); err != nil {
		return nil, err
	}
	var sealedLines []byte
	// This reads more than one segment only if the newest is damaged, which Chain reports.
	for i := len(j.sealed) - 1; i >= 0 && j.last == nil; i-- {
		content, err := readFile(c.Dir, j.sealed[i])
		if err != nil {
			return nil, err
		}
		sealedLines, _ = Unpack(content)
		j.head.seq = 0
		j.advance(sealedLines, func([]byte) {})
		j.head.seq = j.sealed[len(j.sealed)-1].Last
	}
	j.open.First = j.head.seq + 1
	content, err := readFile(c.Dir, j.open)
	if err != nil {
		return nil, err
	}
	lines := content[:bytes.LastIndexByte(content, '\n')+1]
	// A crash may leave the open file behind after it was sealed, and a power failure may bring back its synced part.
	// Those lines are already in the last segment, so they are ignored.
	if first := lines[:bytes.IndexByte(lines, '\n')+1]; bytes.HasPrefix(sealedLines, first) {
		lines = nil
	}
	j.advance(lines, func(line []byte) {
		if len(j.sealed) == 0 && j.open.From.IsZero() {
			j.open.First = j.head.seq
		}
		j.open.extendTo(c.TimeOf(line))
	})
	j.open.Last, j.open.Size, j.torn = j.head.seq, int64(len(lines)), len(lines) < len(content)
	return j, nil
}

// advance moves the head past lines, and calls moved for each intact line that raises it. Damaged lines at the end keep
// their sequence numbers, so that they are still reported as edits.
func (j *Journal) advance(lines []byte, moved func(line []byte)) {
	damaged := uint64(0)
	for line := range bytes.Lines(lines) {
		l, intact := linkOf(line)
		if !intact {
			damaged++
			continue
		}
		damaged = 0
		if l.seq > j.head.seq {
			j.head, j.last = l, line
			moved(line)
		}
	}
	j.head.seq += damaged
	j.last = bytes.Clone(j.last)
}

// Reached records that the journal once had a line with this sequence number. If the journal has lost its last lines,
// they remain detectable as a gap.
func (j *Journal) Reached(seq uint64, at time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if seq > j.head.seq {
		j.head.seq, j.open.Last = seq, seq
		j.open.extendTo(at)
	}
}

// Last returns the last intact line, or nil if there is none. The caller must not modify it.
func (j *Journal) Last() []byte {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.last
}

// Append writes entries and returns how many it wrote, which is fewer than all only with an error. They are durable after
// Sync.
func (j *Journal) Append(entries ...Entry) (written int, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	lines := j.buffer
	defer func() { j.buffer = lines }()
	for written < len(entries) {
		if j.open.Size >= segmentBytes {
			if err := j.seal(); err != nil {
				return written, err
			}
		}
		lines = lines[:0]
		open, head, n, last := j.open, j.head, written, 0
		for ; n < len(entries) && len(lines) < writeBytes && open.Size+int64(len(lines)) < segmentBytes; n++ {
			if len(entries[n].Object) > maxLine {
				return written, fmt.Errorf("an entry has %d bytes, expected at most %d", len(entries[n].Object), maxLine)
			}
			last = len(lines)
			lines, head = head.extend(lines, entries[n].Object)
			open.extendTo(entries[n].Time)
		}
		if open.Size, err = j.write(lines); err != nil {
			return written, err
		}
		if j.empty() {
			j.opened = time.Now()
		}
		open.Last = head.seq
		j.open, j.head, j.last, j.unsynced, written = open, head, bytes.Clone(lines[last:]), true, n
	}
	return written, nil
}

func (j *Journal) empty() bool  { return j.open.Last < j.open.First }
func (j *Journal) path() string { return filepath.Join(j.cfg.Dir, j.open.File()) }

// write appends lines and returns the new size of the file. It reopens the file each time, because an editor or logrotate
// may have replaced it.
func (j *Journal) write(lines []byte) (size int64, err error) {
	f, err := os.OpenFile(j.path(), os.O_WRONLY|os.O_APPEND|os.O_CREATE, fileMode)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	size = info.Size()
	if j.torn && size > j.open.Size {
		size = j.open.Size
		if f.Truncate(size) != nil {
			return 0, fmt.Errorf("%s ends with a partial line and cannot be truncated", f.Name())
		}
	}
	_, err = f.Write(lines)
	j.torn, j.open.Size = err != nil, size
	return size + int64(len(lines)), err
}

// Sync makes all lines durable.
func (j *Journal) Sync() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.unsynced {
		return nil
	}
	f, err := os.OpenFile(j.path(), os.O_WRONLY|os.O_CREATE, fileMode)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close(), disk.SyncFolder(j.cfg.Dir))
	}
	j.unsynced = err != nil
	return err
}

// Seal seals the open segment if its first line is at least age old, or was written before Open.
func (j *Journal) Seal(age time.Duration) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.empty() || time.Since(j.opened) < age {
		return nil
	}
	return j.seal()
}

func (j *Journal) seal() error {
	packed, err := j.packOpen()
	if err != nil {
		return err
	}
	s := j.open
	s.Open, s.Clock, s.Size = false, j.cfg.Clock().Truncate(time.Second), int64(len(packed))
	// Use a fixed temporary name, so that repeated failures leave at most one file.
	draft := filepath.Join(j.cfg.Dir, s.Stream+".sealing")
	if err := disk.WriteFile(draft, packed); err != nil {
		return err
	}
	_ = os.Chmod(draft, fileMode) // Some file systems do not support modes.
	if err := os.Rename(draft, filepath.Join(j.cfg.Dir, s.Name())); err != nil {
		return err
	}
	j.sealed, j.open = append(j.sealed, s), Segment{Stream: s.Stream, Open: true, First: s.Last + 1, Last: s.Last}
	if err = disk.SyncFolder(j.cfg.Dir); err == nil {
		err = remove(j.path())
	}
	j.torn, j.unsynced = err != nil, false
	return err
}

// packOpen returns the compressed content of the open segment. A missing file is treated as empty.
func (j *Journal) packOpen() ([]byte, error) {
	f, err := os.Open(j.path())
	if errors.Is(err, fs.ErrNotExist) {
		return pack(bytes.NewReader(nil))
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var lines io.Reader = f
	if j.torn {
		lines = io.LimitReader(f, j.open.Size)
	}
	packed, err := pack(lines)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return packed, nil
}

func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Remove deletes the oldest sealed segments that end at or before the sequence number through. It never deletes the
// newest line.
func (j *Journal) Remove(through uint64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for len(j.sealed) > 0 && j.sealed[0].Last <= min(through, j.head.seq-1) {
		if err := remove(filepath.Join(j.cfg.Dir, j.sealed[0].Name())); err != nil {
			return err
		}
		j.sealed = j.sealed[1:]
	}
	return nil
}

// Segments lists the segments that the journal has written and not removed, oldest first, even if their files are
// missing.
func (j *Journal) Segments() []Segment {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.empty() {
		return slices.Clone(j.sealed)
	}
	return append(slices.Clip(j.sealed), j.open)
}
