package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

// fileMode lets a log shipper in the group read.
const fileMode = 0o640

// writeBytes is about how much is written at once, from one buffer.
const writeBytes = 128 << 10

// Config names a journal.
type Config struct {
	// Dir must be there. Stream is a word of lowercase letters.
	Dir, Stream string
	// TimeOf reads the time that a line was appended with.
	TimeOf func(line []byte) time.Time
	// Clock is one that never jumps, by which the age of segments can be judged. Only writers need it.
	Clock func() time.Duration
}

// Entry is what is appended: a JSON object that is not empty, without a line end, of at most 64 KiB.
type Entry struct {
	Time   time.Time
	Object []byte
}

// Journal is one stream in a folder. Safe for concurrent use; one process at most may write.
type Journal struct {
	cfg Config

	mu     sync.Mutex // guards the files and what follows
	sealed []Segment
	// open is empty while Last is below First; opened is when it got its first line.
	open   Segment
	opened time.Time
	// head is the end of the last line, last the last one that is intact.
	head link
	last []byte
	// torn says that the open file has more than open.Size: the rest of a write that failed, or what is sealed already.
	torn, unsynced bool
}

// Open finds where a journal stands. It changes no file and keeps none open.
func Open(c Config) (_ *Journal, err error) {
	j := &Journal{cfg: c, head: link{hash: hashOf(nil)}, open: Segment{Stream: c.Stream, Open: true}}
	if j.sealed, err = sealedIn(c.Dir, c.Stream); err != nil {
		return nil, err
	}
	var before []byte
	for i := len(j.sealed) - 1; i >= 0 && j.last == nil; i-- { // more than one only where the newest is damaged, which Chain names
		content, err := readFile(c.Dir, j.sealed[i])
		if err != nil {
			return nil, err
		}
		before, _ = Unpack(content)
		j.head.seq = 0
		j.advance(before, func([]byte) {})
		j.head.seq = j.sealed[len(j.sealed)-1].Last
	}
	j.open.First = j.head.seq + 1
	content, err := readFile(c.Dir, j.open)
	if err != nil {
		return nil, err
	}
	lines := content[:bytes.LastIndexByte(content, '\n')+1]
	// A crash may leave the file that was sealed, and a power cut bring back as much of it as was synced.
	if first := lines[:bytes.IndexByte(lines, '\n')+1]; bytes.HasPrefix(before, first) {
		lines = nil
	}
	j.advance(lines, func(line []byte) {
		if len(j.sealed) == 0 && j.open.From.IsZero() {
			j.open.First = j.head.seq
		}
		j.open.cover(c.TimeOf(line))
	})
	j.open.Last, j.open.Size, j.torn = j.head.seq, int64(len(lines)), len(lines) < len(content)
	return j, nil
}

// advance moves the head over lines. Damaged ones at the end keep their numbers, so that they stay an edit.
func (j *Journal) advance(lines []byte, moved func(line []byte)) {
	damaged := uint64(0)
	for line := range bytes.Lines(lines) {
		if l, intact := linkOf(line); !intact {
			damaged++
		} else if damaged = 0; l.seq > j.head.seq {
			j.head, j.last = l, line
			moved(line)
		}
	}
	j.head.seq += damaged
	j.last = bytes.Clone(j.last)
}

// Reached says that the journal had a line of this number at some time. If it has lost its end, that stays a gap.
func (j *Journal) Reached(seq uint64, at time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if seq > j.head.seq {
		j.head.seq, j.open.Last = seq, seq
		j.open.cover(at)
	}
}

// Last answers the last line that is intact; nil without one. It must not be changed.
func (j *Journal) Last() []byte {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.last
}

// Append writes entries, and answers how many; fewer than all with an error. They are durable after Sync.
func (j *Journal) Append(entries ...Entry) (written int, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	lines := make([]byte, 0, min(room(entries), writeBytes+maxLine))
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
			open.cover(entries[n].Time)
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

// room answers how many bytes the lines of entries have at most.
func room(entries []Entry) (bytes int) {
	for _, e := range entries {
		bytes += len(e.Object) + len(seqKey) + len("18446744073709551615") + prevSize + hashSize
	}
	return bytes
}

func (j *Journal) empty() bool  { return j.open.Last < j.open.First }
func (j *Journal) path() string { return filepath.Join(j.cfg.Dir, j.open.File()) }

// write answers the size of the file. It opens that each time: an editor or logrotate may have put another in its place.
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
	if size = info.Size(); j.torn && size > j.open.Size {
		if size = j.open.Size; f.Truncate(size) != nil {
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

// Seal closes the open segment if it has had lines for so long, or since before Open.
func (j *Journal) Seal(age time.Duration) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.empty() || time.Since(j.opened) < age {
		return nil
	}
	return j.seal()
}

func (j *Journal) seal() error {
	lines, err := j.readOpen()
	if err != nil {
		return err
	}
	packed, err := pack(lines)
	if err != nil {
		return err
	}
	s := j.open
	s.Open, s.Clock, s.Size = false, j.cfg.Clock().Truncate(time.Second), int64(len(packed))
	// Under one name first, so that failures leave one file at most.
	draft := filepath.Join(j.cfg.Dir, s.Stream+".sealing")
	if err := disk.WriteFile(draft, packed); err != nil {
		return err
	}
	_ = os.Chmod(draft, fileMode) // where it has no modes, the file system decides who reads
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

func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Remove deletes the oldest sealed segments, up to the one that ends with a line. The newest line always stays.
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

// Segments lists what the journal has written and not removed, oldest first, whether the files are still there or not.
func (j *Journal) Segments() []Segment {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.empty() {
		return slices.Clone(j.sealed)
	}
	return append(slices.Clip(j.sealed), j.open)
}
