package journal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// Read answers the file of the segment that begins with a line, for Unpack, or fs.ErrNotExist. One that was open when it was
// listed may have grown, and been sealed.
func (j *Journal) Read(first uint64) ([]byte, error) {
	s, content, err := j.from(Position{First: first})
	if err == nil && s.First != first {
		return nil, fmt.Errorf("%s from line %d on: %w", j.cfg.Stream, first, fs.ErrNotExist)
	}
	return content, err
}

// Position is a place between two lines: so many bytes into the segment that begins with line First.
type Position struct {
	First  uint64 `json:"first"`
	Offset int64  `json:"offset"`
}

// End is the position behind the last line.
func (j *Journal) End() Position {
	j.mu.Lock()
	defer j.mu.Unlock()
	return Position{j.open.First, j.open.Size}
}

// Tail answers the rest of the first segment that has lines behind p, and where that begins. What is gone is passed over.
func (j *Journal) Tail(p Position) (lines []byte, at Position, err error) {
	for p != j.End() {
		s, lines, err := j.from(p)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, p, err
		}
		if s.First != p.First {
			p = Position{First: s.First}
		}
		if s.Open {
			return lines, Position{p.First, min(p.Offset, s.Size)}, nil
		}
		if lines, _ = Unpack(lines); int64(len(lines)) > p.Offset { // damage is for Chain to name
			return lines[p.Offset:], p, nil
		}
		p = Position{First: s.Last + 1}
	}
	return nil, p, nil
}

// from reads the segment of a position, or the next: a sealed one whole, the open one from the position on.
func (j *Journal) from(p Position) (s Segment, content []byte, err error) {
	j.mu.Lock()
	i, _ := slices.BinarySearchFunc(j.sealed, p.First, func(s Segment, first uint64) int { return cmp.Compare(s.First, first) })
	if i < len(j.sealed) {
		s = j.sealed[i]
		j.mu.Unlock()
		content, err = readFile(j.cfg.Dir, s, 0)
		return s, content, err
	}
	defer j.mu.Unlock()
	if p.First != j.open.First {
		p.Offset = 0
	}
	content, err = j.readOpen(p.Offset)
	return j.open, content, err
}

func (j *Journal) readOpen(offset int64) ([]byte, error) {
	lines, err := readFile(j.cfg.Dir, j.open, offset)
	if j.torn {
		lines = lines[:min(int64(len(lines)), max(j.open.Size-offset, 0))]
	}
	return lines, err
}
