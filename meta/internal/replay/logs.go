package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta/internal/applyhook"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// raftLog is a log that starts at an empty state.
type raftLog struct {
	// source is the name of a test binary or of a stored log.
	source  string
	entries []entry
}

type entry struct {
	index, term uint64
	*metav1.Entry
}

func decodeEntry(index, term uint64, data []byte) (entry, error) {
	e := entry{index, term, &metav1.Entry{}}
	return e, proto.Unmarshal(data, e.Entry)
}

func (l raftLog) clone() raftLog {
	l.entries = slices.Clone(l.entries)
	for i, e := range l.entries {
		l.entries[i].Entry = proto.CloneOf(e.Entry)
	}
	return l
}

// commands iterates over the commands of all entries.
func (l raftLog) commands(yield func(*metav1.Command) bool) {
	for _, e := range l.entries {
		for _, c := range e.GetCommands() {
			if !yield(c) {
				return
			}
		}
	}
}

var commandKinds = (&metav1.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("kind")

func kindOf(c *metav1.Command) protoreflect.FieldDescriptor {
	return c.ProtoReflect().WhichOneof(commandKinds)
}

// readLogs parses the files that match a pattern. There must be a file, and each file must have a log.
func readLogs(pattern string, parse func(io.Reader) ([][]entry, error)) (logs []raftLog, err error) {
	files, err := filepath.Glob(pattern)
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("no file matches %s", pattern)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		parsed, err := parse(bytes.NewReader(data))
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		if len(parsed) == 0 {
			return nil, fmt.Errorf("%s has no log", file)
		}
		for _, entries := range parsed {
			logs = append(logs, raftLog{strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)), entries})
		}
	}
	return logs, nil
}

// parseRecording parses a file of meta/replaytest, in which the entries of all states are interleaved. It links entries by their
// hashes, so a log continues across restarts and snapshots, and is returned once even if several nodes applied it.
func parseRecording(r io.Reader) (logs [][]entry, err error) {
	type node struct {
		entry
		parent   *node
		hasChild bool
	}
	type edge struct {
		parent *node
		data   string
	}
	var nodes []*node
	byHash, byEdge := map[[sha256.Size]byte]*node{{}: {}}, map[edge]*node{}
	decoder := gob.NewDecoder(r)
	for {
		var e applyhook.Entry
		err := decoder.Decode(&e)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		parent := byHash[e.Before]
		if parent == nil || e.Index <= parent.index {
			continue // the state is not the result of a recorded log
		}
		key := edge{parent, string(e.Data)}
		if byEdge[key] == nil {
			decoded, err := decodeEntry(e.Index, e.Term, e.Data)
			if err != nil {
				return nil, err
			}
			parent.hasChild = true
			byEdge[key] = &node{entry: decoded, parent: parent}
			nodes = append(nodes, byEdge[key])
		}
		byHash[e.After] = byEdge[key]
	}
	for _, n := range nodes {
		if n.hasChild {
			continue
		}
		var entries []entry
		for ; n.parent != nil; n = n.parent {
			entries = append(entries, n.entry)
		}
		slices.Reverse(entries)
		logs = append(logs, entries)
	}
	return logs, nil
}

// parseStoryLog parses a file meta/testdata/log-*.bin.
func parseStoryLog(r io.Reader) ([][]entry, error) { return parseStored(bufio.NewReader(r), 0) }

// parseReleaseLogs parses a file meta/testdata/release-*.log.gz.
func parseReleaseLogs(r io.Reader) ([][]entry, error) {
	const hashPrefix = 4
	z, err := gzip.NewReader(r)
	if err != nil {
		return nil, err
	}
	return parseStored(bufio.NewReader(z), hashPrefix)
}

// parseStored parses records of an index, a term, a length, an entry and a suffix to skip. The index 0 alone starts a new log.
func parseStored(r *bufio.Reader, suffix uint64) (logs [][]entry, err error) {
	for {
		index, err := binary.ReadUvarint(r)
		if errors.Is(err, io.EOF) {
			return logs, nil
		}
		if err != nil {
			return nil, err
		}
		if index == 0 || logs == nil {
			logs = append(logs, nil)
		}
		if index == 0 {
			continue
		}
		term, termErr := binary.ReadUvarint(r)
		size, sizeErr := binary.ReadUvarint(r)
		data := make([]byte, size+suffix)
		_, readErr := io.ReadFull(r, data)
		e, decodeErr := decodeEntry(index, term, data[:size])
		if err := errors.Join(termErr, sizeErr, readErr, decodeErr); err != nil {
			return nil, fmt.Errorf("entry %d: %w", index, err)
		}
		logs[len(logs)-1] = append(logs[len(logs)-1], e)
	}
}

// dissimilar returns the logs that set a field in a kind of command in which no earlier log sets it, and those with at most
// keep entries.
func dissimilar(logs []raftLog, keep int) (selected []raftLog) {
	type use struct{ command, field protoreflect.FieldDescriptor }
	seen := map[use]bool{}
	for _, log := range logs {
		before := len(seen)
		for c := range log.commands {
			kind := kindOf(c)
			walk(c.ProtoReflect(), func(m protoreflect.Message) {
				for f := range m.Range {
					seen[use{kind, f}] = true
				}
			})
		}
		if len(seen) > before || len(log.entries) <= keep {
			selected = append(selected, log)
		}
	}
	return selected
}
