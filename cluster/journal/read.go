package journal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// Read returns the file contents of the segment whose first sequence number is first, for Unpack, or fs.ErrNotExist. A
// segment that was open when it was listed may have grown or been sealed since.
func (j *Journal) Read(first uint64) ([]byte, error) {
	s, content, err := j.readSegmentAt(first)
	if err == nil && s.First != first {
		return nil, fmt.Errorf("%s from line %d on: %w", j.cfg.Stream, first, fs.ErrNotExist)
	}
	return content, err
}

// End returns the sequence number of the last line.
func (j *Journal) End() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.head.seq
}

// Line is a line, including its newline, and its sequence number.
type Line struct {
	Seq  uint64
	Text []byte
}

// Tail returns the intact lines after the sequence number after, up to the end of their segment, and the segment's last
// sequence number. It skips missing and damaged lines, which Chain reports.
func (j *Journal) Tail(after uint64) (lines []Line, end uint64, err error) {
	if end := j.End(); after >= end {
		return nil, end, nil
	}
	s, content, err := j.readSegmentAt(after + 1)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, after, err
	}
	for rest, _ := Unpack(content); len(rest) > 0; {
		begin := bytes.LastIndexByte(rest[:len(rest)-1], '\n') + 1
		if l, intact := linkOf(rest[begin:]); intact && l.seq <= after {
			break
		} else if intact {
			lines = append(lines, Line{l.seq, rest[begin:]})
		}
		rest = rest[:begin]
	}
	slices.Reverse(lines)
	return lines, s.Last, nil
}

// readSegmentAt reads the segment that contains seq, or else the next segment.
func (j *Journal) readSegmentAt(seq uint64) (s Segment, content []byte, err error) {
	j.mu.Lock()
	i, _ := slices.BinarySearchFunc(j.sealed, seq, func(s Segment, seq uint64) int { return cmp.Compare(s.Last, seq) })
	if i < len(j.sealed) {
		s = j.sealed[i]
		j.mu.Unlock()
		content, err = readFile(j.cfg.Dir, s)
		return s, content, err
	}
	defer j.mu.Unlock()
	content, err = j.readOpen()
	return j.open, content, err
}

func (j *Journal) readOpen() ([]byte, error) {
	lines, err := readFile(j.cfg.Dir, j.open)
	if j.torn {
		lines = lines[:min(int64(len(lines)), j.open.Size)]
	}
	return lines, err
}
