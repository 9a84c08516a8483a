package meta

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"io"
	"os"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// releasedLogs holds logs of command version 9, with the state hash that release 18b9dbf computed after each entry. They were
// recorded from that release's tests of meta, api/admin and cluster/lifecycle, and include rejected commands. Never rewrite it.
//
// Each record is the index, term and length of an entry as uvarints, the entry, and the first hashPrefix bytes of the hash.
// A record with index 0 and no further fields starts a new log.
const (
	releasedLogs = "testdata/release-18b9dbf.log.gz"
	hashPrefix   = 4
)

// releasedLogsOfVersion10 has the same format, with the hashes of release be82395c. It was recorded from that release's tests
// of meta, api/admin, api/proxy and cluster/lifecycle. It holds the logs that reach command version 10 and add statement
// coverage to all shorter logs. Never rewrite it.
const releasedLogsOfVersion10 = "testdata/release-be82395.log.gz"

type recordedEntry struct {
	LogEntry
	hash []byte
}

// TestReleasedLogsReplayToTheSameHashes checks META-7 for a cluster whose upgrade is not finalized. If it fails, a change
// in Apply is not guarded by the cluster's command version, and this build would diverge from a released node in the same
// cluster.
//
//test:no-replay
//test:norace
func TestReleasedLogsReplayToTheSameHashes(t *testing.T) {
	t.Run("18b9dbf", func(t *testing.T) { replayRecordedLogs(t, releasedLogs, 0) })
	// Two logs use fields of version 10 at version 9, where Apply follows 18b9dbf. They replay as a backup does: see Replayer.
	t.Run("be82395", func(t *testing.T) { replayRecordedLogs(t, releasedLogsOfVersion10, version10) })
}

func replayRecordedLogs(t *testing.T, file string, minDecoded uint32) {
	logs := readRecordedLogs(t, file)
	if len(logs) == 0 {
		t.Fatalf("%s has no logs", file)
	}
	for n, log := range logs {
		t.Run("", func(t *testing.T) {
			s := newState(t)
			for _, e := range log {
				results, err := s.apply([]LogEntry{e.LogEntry}, minDecoded)
				if err != nil {
					t.Fatal(err)
				}
				if _, hash := s.Hash(); !bytes.HasPrefix(hash, e.hash) {
					var entry metav1.Entry
					decodeEntry(t, e.Data, &entry)
					t.Fatalf("log %d, index %d: got hash %x, the release computed %x\nentry: %.2000v\nresults: %.2000v",
						n, e.Index, hash[:hashPrefix], e.hash, &entry, results[0])
				}
			}
		})
	}
}

func readRecordedLogs(t *testing.T, file string) (logs [][]recordedEntry) {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatalf("read %s: %v", file, err)
		}
	}
	compressed, err := os.ReadFile(file)
	check(err)
	z, err := gzip.NewReader(bytes.NewReader(compressed))
	check(err)
	records, err := io.ReadAll(z)
	check(err)
	r := bytes.NewBuffer(records)
	number := func() uint64 {
		n, err := binary.ReadUvarint(r)
		check(err)
		return n
	}
	for r.Len() > 0 {
		index := number()
		if index == 0 {
			logs = append(logs, nil)
			continue
		}
		e := LogEntry{Index: index, Term: number()}
		e.Data = r.Next(int(number()))
		logs[len(logs)-1] = append(logs[len(logs)-1], recordedEntry{e, r.Next(hashPrefix)})
	}
	return logs
}
