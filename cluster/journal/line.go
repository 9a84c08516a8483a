// Package journal keeps JSON objects in files, a line each, so that a later change shows.
//
// Each line ends with its number, the hash of the line before it, and its own:
//
//	{"action":"tag.push",…,"seq":7,"prev":"<32 hex digits>","hash":"<32 hex digits>"}
//
// The hash is the first half of the SHA-256 of all that stands before ,"hash". Lines are appended to <stream>.jsonl, which is
// sealed now and then into a compressed segment that never changes; Segment has its name. It promises:
//
//	JOURNAL-1  After a crash or a failed write, the journal goes on behind the last whole line.
//	JOURNAL-2  Chain names each line that was edited, is missing or stands out of order, and blames no other.
//	JOURNAL-3  Memory is bounded by a segment, and the list of their names.
//
// The hash has no key: whoever computes all later lines anew is found only by comparing with a copy. The package does not
// know what lines mean, nor when they may go.
package journal

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
)

// hash is in hex digits.
type hash [32]byte

// link is the end of a line.
type link struct {
	seq        uint64
	prev, hash hash
}

const (
	seqKey, prevKey, hashKey, lineEnd = `,"seq":`, `,"prev":"`, `,"hash":"`, `"}`
	// prevSize and hashSize are the lengths of these members, with what closes them.
	prevSize, hashSize = len(prevKey) + len(hash{}) + 1, len(hashKey) + len(hash{}) + len(lineEnd)
)

func hashOf(text []byte) (h hash) {
	sum := sha256.Sum256(text)
	hex.Encode(h[:], sum[:len(h)/2])
	return h
}

// extend appends an object as the line that follows l.
func (l link) extend(lines, object []byte) ([]byte, link) {
	next, begin := link{seq: l.seq + 1, prev: l.hash}, len(lines)
	lines = strconv.AppendUint(append(append(lines, object[:len(object)-1]...), seqKey...), next.seq, 10)
	lines = append(append(append(lines, prevKey...), next.prev[:]...), '"')
	next.hash = hashOf(lines[begin:])
	return append(append(append(lines, hashKey...), next.hash[:]...), lineEnd+"\n"...), next
}

// linkOf reads the end of a line; false if the line is not what its hash says. How it ends does not count.
func linkOf(line []byte) (l link, intact bool) {
	line = bytes.TrimRight(line, "\r\n")
	end := len(line) - hashSize
	if end < prevSize {
		return link{}, false
	}
	l.hash = hashOf(line[:end])
	copy(l.prev[:], line[end-prevSize+len(prevKey):])
	head := line[:end-prevSize]
	seq, err := strconv.ParseUint(string(head[bytes.LastIndexByte(head, ':')+1:]), 10, 63)
	l.seq = seq
	return l, err == nil && string(line[end:]) == hashKey+string(l.hash[:])+lineEnd
}

// Intact says whether a line is what its hash says.
func Intact(line []byte) bool {
	_, intact := linkOf(line)
	return intact
}
