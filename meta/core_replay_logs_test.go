package meta

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var writeLog = flag.Bool("write-log", false, "record the logs that are missing from testdata; a log is never rewritten (META-7)")

// recordedLogs returns oldLogs and one log for each file testdata/log-NAME.story, which holds story commands, one on a
// line and without "> ". With -write-log, it records a missing log as log-NAME.bin, and the state hash after it as
// log-NAME.hash.
func recordedLogs(t *testing.T) []oldLog {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatalf("%v (to record a new log: go test ./meta -run TestAnOldLog -write-log)", err)
		}
	}
	logs := slices.Clone(oldLogs)
	stories, err := filepath.Glob("testdata/log-*.story")
	check(err)
	for _, file := range stories {
		story, err := os.ReadFile(file)
		check(err)
		name := strings.TrimSuffix(file, ".story")
		record := func(t testing.TB) []LogEntry { return storyLog(t, string(story)) }
		if shouldRecord(name + ".hash") {
			check(os.WriteFile(name+".hash", []byte(hashOf(replay(t, record(t), one))+"\n"), 0o644))
		}
		hash, err := os.ReadFile(name + ".hash")
		check(err)
		logs = append(logs, oldLog{name + ".bin", strings.TrimSpace(string(hash)), record})
	}
	for _, log := range logs {
		if shouldRecord(log.file) {
			check(os.WriteFile(log.file, encodeLog(log.make(t)), 0o644))
		}
	}
	return logs
}

func shouldRecord(file string) bool {
	_, err := os.Stat(file)
	return *writeLog && errors.Is(err, os.ErrNotExist)
}

// TestAnOldLogStillReplaysToItsHash checks META-7, and that the recorded logs cover every kind of command.
func TestAnOldLogStillReplaysToItsHash(t *testing.T) {
	accepted := map[string]uint32{}
	for _, log := range recordedLogs(t) {
		if got := replayOld(t, log.file, accepted); got != log.hash {
			t.Errorf("hash of %s is %q, expected %q", log.file, got, log.hash)
		}
	}
	for _, c := range emptyCommands() {
		if _, ok := accepted[kindName(c)]; !ok {
			t.Errorf("no recorded log has an accepted command %s: write testdata/log-NAME.story, and run this test with -write-log", kindName(c))
		}
	}
}

// replayOld replays a recorded log and returns the state hash. For each kind of command, it keeps in accepted the lowest cluster
// version at which one was accepted.
func replayOld(t testing.TB, file string, accepted map[string]uint32) string {
	t.Helper()
	s, version := newState(t), uint32(0)
	for part := range slices.Chunk(readLog(t, file), 17) {
		results, err := s.Apply(part)
		if err != nil {
			t.Fatal(err)
		}
		for i, e := range part {
			var entry metav1.Entry
			decodeEntry(t, e.Data, &entry)
			for n, c := range entry.GetCommands() {
				if results[i][n].GetRefusal() == nil {
					version = max(cmp.Or(version, c.GetInitCluster().GetVersion()), c.GetRaiseVersion().GetVersion())
					accepted[kindName(c)] = min(cmp.Or(accepted[kindName(c)], version), version)
				}
			}
		}
	}
	return hashOf(s)
}

func encodeLog(log []LogEntry) (b []byte) {
	for _, e := range log {
		b = binary.AppendUvarint(b, e.Index)
		b = binary.AppendUvarint(b, e.Term)
		b = binary.AppendUvarint(b, uint64(len(e.Data)))
		b = append(b, e.Data...)
	}
	return b
}

func readLog(t testing.TB, file string) (log []LogEntry) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	r := bytes.NewReader(b)
	for r.Len() > 0 {
		index, _ := binary.ReadUvarint(r)
		term, _ := binary.ReadUvarint(r)
		n, err := binary.ReadUvarint(r)
		if err != nil {
			t.Fatal(err)
		}
		data := make([]byte, n)
		if _, err := io.ReadFull(r, data); err != nil {
			t.Fatal(err)
		}
		log = append(log, LogEntry{Index: index, Term: term, Data: data})
	}
	return log
}
