// Package journal implements a tamper-evident, append-only log of JSON objects, one per line.
//
// Each line ends with its sequence number, the hash of the previous line, and its own hash:
//
//	{"action":"tag.push",…,"seq":7,"prev":"<32 hex digits>","hash":"<32 hex digits>"}
//
// The hash is the first half of the SHA-256 of everything before ,"hash". Lines are appended to <stream>.jsonl, which is
// periodically sealed into an immutable, compressed segment. [Segment] describes the file names.
//
// # Guarantees
//
//   - JOURNAL-1: after a crash or a failed write, the journal continues after the last complete line.
//   - JOURNAL-2: [Chain] reports every line that was edited, is missing or is out of order, and no other line.
//   - JOURNAL-3: memory use is limited to one segment and the list of segment names.
//
// # Non-guarantees
//
//   - The hash has no key. An attacker who recomputes all later lines can be detected only by comparison with a copy.
//   - The package does not interpret lines or decide when they may be deleted.
package journal

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
)

// hash is a line's hash in hexadecimal.
type hash [32]byte

// link holds the hash chain fields at the end of a line.
type link struct {
	seq        uint64
	prev, hash hash
}

const (
	seqKey, prevKey, hashKey, lineEnd = `,"seq":`, `,"prev":"`, `,"hash":"`, `"}`
	// prevSize and hashSize are the lengths of these JSON members, including their closing characters.
	prevSize, hashSize = len(prevKey) + len(hash{}) + 1, len(hashKey) + len(hash{}) + len(lineEnd)
)

func hashOf(text []byte) (h hash) {
	sum := sha256.Sum256(text)
	hex.Encode(h[:], sum[:len(h)/2])
	return h
}

// extend appends object to lines as the line that follows l, and returns the new line's link.
func (l link) extend(lines, object []byte) ([]byte, link) {
	next, begin := link{seq: l.seq + 1, prev: l.hash}, len(lines)
	lines = strconv.AppendUint(append(append(lines, object[:len(object)-1]...), seqKey...), next.seq, 10)
	lines = append(append(append(lines, prevKey...), next.prev[:]...), '"')
	next.hash = hashOf(lines[begin:])
	return append(append(append(lines, hashKey...), next.hash[:]...), lineEnd+"\n"...), next
}

// linkOf parses the chain fields of a line. intact is false if the line does not match its hash. The line ending is
// ignored.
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

// Intact reports whether a line matches its hash.
func Intact(line []byte) bool {
	_, intact := linkOf(line)
	return intact
}
