package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// youngDisk is a data directory that has a log, but has applied nothing.
type youngDisk struct {
	*Recovery
	t *testing.T
}

// newYoungDisk returns a disk whose entries 2 and 3 are "shared" and "local", in term 1.
func newYoungDisk(t *testing.T, peers ...string) youngDisk {
	d := youngDisk{&Recovery{}, t}
	path := t.TempDir()
	var err error
	d.dir, err = lockDirectory(path)
	d.check(err)
	ident, err := d.dir.updateIdentity(func(i *identity) bool {
		i.ClusterID, i.Incarnation = "c", 1
		return true
	})
	d.check(err)
	config := soleVoter(ident.NodeID)
	for _, id := range peers {
		config.Servers = append(config.Servers, soleVoter(id).Servers...)
	}
	d.logs, err = raftlog.Open(raftlog.Config{Dir: path + "/raft", Fail: func(error) {}})
	d.check(err)
	d.check(d.logs.SetUint64([]byte(raftlog.TermKey), 1))
	d.check(d.logs.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(config)}))
	d.check(d.Close())
	d.Recovery, err = OpenRecovery(path)
	d.check(err)
	t.Cleanup(func() { d.check(d.Close()) })
	d.write("shared")
	d.write("local")
	return d
}

func (d youngDisk) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d youngDisk) encode(value string) []byte {
	data, err := ledger.EncodeEntry(0, 0, putNode("x", value))
	d.check(err)
	return data
}

func (d youngDisk) write(value string) {
	d.check(d.logs.StoreLog(&raft.Log{Index: d.LastIndex + 1, Term: d.LastTerm, Type: raft.LogCommand, Data: d.encode(value)}))
	d.check(d.loadStanding())
}

// replay replays an archive that ends at index 20. third is its entry 3, or empty for a no-op.
func (d youngDisk) replay(term uint64, third string) error {
	entries := []meta.LogEntry{{Index: 2, Term: 1, Data: d.encode("shared")}}
	if third != "" {
		entries = append(entries, meta.LogEntry{Index: 3, Term: term, Data: d.encode(third)})
	}
	entries = append(entries, meta.LogEntry{Index: 20, Term: term})
	return d.Replay(d.loader(entries), func(yield func(uint64, []meta.LogEntry) bool) { yield(1, entries) })
}

func (d youngDisk) loader(entries []meta.LogEntry) func(*kv.Store) error {
	return func(store *kv.Store) error {
		s, err := meta.Open(store)
		d.check(err)
		_, err = s.Apply(entries)
		return errors.Join(err, s.Close())
	}
}

func TestReplayOverwritesOnlyWhatRaftWould(t *testing.T) {
	for name, c := range map[string]struct {
		peers           []string
		third           string
		term, discarded uint64
		want            error
	}{
		"same history":          {third: "local", term: 1},
		"clone in a later term": {term: 2, want: errOtherHistory},
		"clone in one term":     {peers: []string{"b", "c"}, third: "clone", term: 1, want: errOtherHistory},
		"deposed leader":        {peers: []string{"b", "c"}, term: 2, discarded: 3},
	} {
		t.Run(name, func(t *testing.T) {
			d := newYoungDisk(t, c.peers...)
			d.check(d.Recover(time.Now())) // as if the archive had been unreadable
			err := d.replay(c.term, c.third)
			if !errors.Is(err, c.want) || (d.Applied == 20) != (err == nil) || d.DiscardedFrom != c.discarded {
				t.Fatalf("got %v, applied %d, discarded from %d", err, d.Applied, d.DiscardedFrom)
			}
			if err != nil {
				return
			}
			kept, err := OpenRecovery(d.Kept[0])
			d.check(err)
			d.check(kept.Close())
			if kept.LastIndex != 5 {
				t.Errorf("the kept log ends at %d, expected 5", kept.LastIndex)
			}
		})
	}
}

func TestReplayKeepsWritesAfterAnUnappliedRecovery(t *testing.T) {
	d := newYoungDisk(t)
	d.check(d.Recover(time.Now()))
	d.write("acknowledged")
	d.check(d.Recover(time.Now()))
	if err := d.replay(1, "local"); !errors.Is(err, errContinued) {
		t.Errorf("got %v", err)
	}
}

func TestReplayFindsTheIncarnationOfAYoungDisk(t *testing.T) {
	if system, err := newYoungDisk(t).System(); err != nil || system.GetIncarnation() != 1 {
		t.Errorf("got %v, %v", system, err)
	}
}

func TestRecoveryExceedsTheArchivedIncarnations(t *testing.T) {
	d := newYoungDisk(t)
	d.Taken = 3
	d.check(d.Recover(time.Now()))
	if d.Incarnation != 4 {
		t.Errorf("got incarnation %d, expected 4", d.Incarnation)
	}
}

func TestReplayRecognizesASnapshotOfACloneWithoutItsSegments(t *testing.T) {
	for _, applied := range []bool{false, true} {
		for forkAfter, want := range map[int]error{1: errOtherHistory, 2: nil} {
			d := newYoungDisk(t)
			entry := func(index, term uint64, c *metav1.Command) meta.LogEntry {
				data, err := ledger.EncodeEntry(0, int64(index), c)
				d.check(err)
				return meta.LogEntry{Index: index, Term: term, Data: data}
			}
			first := &metav1.InitCluster{ClusterId: "c", Epoch: "e", Name: "c", Incarnation: 1, Version: CommandVersion}
			local := []meta.LogEntry{
				entry(4, 1, &metav1.Command{Kind: &metav1.Command_InitCluster{InitCluster: first}}),
				entry(5, 1, putNode("x", "acknowledged")),
			}
			for _, e := range local {
				d.check(d.logs.StoreLog(&raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogCommand, Data: e.Data}))
			}
			if applied {
				_, err := d.state.Apply(local)
				d.check(err)
			}
			d.check(d.loadStanding())
			archived := append(local[:forkAfter], entry(20, 2, putNode("x", "later")))
			if err := d.Replay(d.loader(archived), func(func(uint64, []meta.LogEntry) bool) {}); !errors.Is(err, want) {
				t.Errorf("applied %v, %d common entries: got %v, expected %v", applied, forkAfter, err, want)
			}
		}
	}
}

func TestTheClockOfARecoveryIncludesUnappliedEntries(t *testing.T) {
	d := newYoungDisk(t)
	for _, wall := range []int64{100, 200} {
		data, err := ledger.EncodeEntry(0, wall, putNode("x", "later"))
		d.check(err)
		d.check(d.logs.StoreLog(&raft.Log{Index: d.LastIndex + 1, Term: d.LastTerm, Type: raft.LogCommand, Data: data}))
		d.check(d.loadStanding())
	}
	d.check(d.Recover(time.Now()))
	clock, err := d.Clock(func(wall int64) bool { return wall == 100 })
	if err != nil || clock.GetIndex() != 5 || clock.GetWallTime() != 200 || clock.GetRevokedWallTime() != 100 {
		t.Errorf("got %v, %v", clock, err)
	}
}
