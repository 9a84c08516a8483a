package cluster

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

func ordinary(*Config) {}

// TestRaftsOwnEntriesNeverLeaveTheLogBeyondTheState verifies that the witness covers trailing barriers, which the state never
// sees, before they are deleted. Otherwise Raft would panic at every start.
func TestRaftsOwnEntriesNeverLeaveTheLogBeyondTheState(t *testing.T) {
	simulated(t, func(t testing.TB) {
		h := newFakeLeader(t, ordinary)
		h.grow(3, raft.LogCommand)
		applied := h.last
		h.grow(2, raft.LogNoop)
		h.grow(2, raft.LogBarrier) // Raft's snapshot index includes them
		h.commit(h.last)
		h.awaitApplied(applied) // barriers do not reach the state
		compactAll(t, h.node.Node, 0)
		if got := h.position(); got.last != 0 || got.witness != h.last {
			t.Fatalf("after a compaction of everything: %+v, want an empty log and a witness at %d", got, h.last)
		}
		h.restart("")
		want := logPosition{first: h.last, last: h.last, applied: applied, witness: h.last}
		if got := h.position(); got != want {
			t.Errorf("after a restart: %+v, want %+v", got, want)
		}
		h.grow(2, raft.LogCommand)
		h.commit(h.last)
		h.awaitApplied(h.last)
	})
}

// TestAnInstalledLogBeginsWithItsSnapshotPoint verifies that an install deletes all earlier entries.
func TestAnInstalledLogBeginsWithItsSnapshotPoint(t *testing.T) {
	simulated(t, func(t testing.TB) {
		h := newFakeLeader(t, ordinary)
		s := h.forge(1000, h.term)
		h.install(s)
		want := logPosition{first: 1000, last: 1000, applied: 1000, witness: 1000}
		if got := h.position(); got != want {
			t.Fatalf("after the install: %+v, want %+v", got, want)
		}
		h.must(h.append(1000, h.term, &raft.Log{Index: 1001, Term: h.term, Data: emptyEntry()}))
		for _, i := range []uint64{1, 500, 999} {
			if h.node.logs.Holds(i) {
				t.Errorf("entry %d can still be shipped", i)
			}
		}
		h.restart("")
		if got := h.position(); got.first != 1000 || got.last != 1001 {
			t.Errorf("after a restart: %+v", got)
		}
		for _, name := range []string{state.FirstStore, "outgoing"} {
			if _, err := os.Stat(filepath.Join(dataOf(h.node), name)); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("%s is still there: %v", name, err)
			}
		}
	})
}

// TestTheSnapshotPointIsAcceptedByEveryLaterLeader covers hashicorp/raft#697.
func TestTheSnapshotPointIsAcceptedByEveryLaterLeader(t *testing.T) {
	simulated(t, func(t testing.TB) {
		h := newFakeLeader(t, ordinary)
		// Entries of a deposed leader conflict with the snapshot's last entry.
		h.grow(20, raft.LogCommand)
		conflicting := h.last - 5
		h.term += 2
		h.install(h.forge(conflicting, h.term))
		at := h.term
		h.must(h.append(conflicting, at, &raft.Log{Index: conflicting + 1, Term: at, Data: emptyEntry()}, &raft.Log{Index: conflicting + 2, Term: at, Data: emptyEntry()}))
		h.term++ // a new leader, which has no entries after the snapshot
		h.must(h.append(conflicting, at, &raft.Log{Index: conflicting + 1, Term: h.term, Data: emptyEntry()}))
		h.last = conflicting + 1
		h.commit(h.last)
		if got := h.position(); got.first != conflicting || got.last != h.last || got.applied != h.last {
			t.Errorf("got %+v, want the log from %d to %d", got, conflicting, h.last)
		}
	})
}

// TestASnapshotThatDoesNotFitIsRefusedBeforeItFillsTheDisk verifies that a snapshot cannot exhaust the disk space that the log
// needs.
func TestASnapshotThatDoesNotFitIsRefusedBeforeItFillsTheDisk(t *testing.T) {
	simulated(t, func(t testing.TB) {
		var free atomic.Int64
		free.Store(500 * mib)
		h := newFakeLeader(t, func(c *Config) {
			c.MinFree = 100 * mib
			c.FreeSpace = func(string) (int64, error) { return free.Load(), nil }
		})
		s := h.forge(1000, h.term)
		free.Store(25*mib + s.req.Size - 1)
		if resp, err := h.send(s); err == nil || !strings.Contains(err.Error(), "disk full") {
			t.Errorf("got %+v, %v", resp, err)
		}
		free.Store(500 * mib)
		h.install(s)
	})
}

// TestTheWitnessedEntryOutlivesACompaction verifies that a log that is compacted up to the applied index accepts a new leader
// that overwrites its uncommitted entries. Without the witnessed entry, the node would request a snapshot that it does not need.
//
//test:race
func TestTheWitnessedEntryOutlivesACompaction(t *testing.T) {
	simulated(t, func(t testing.TB) {
		h := newFakeLeader(t, ordinary)
		h.grow(20, raft.LogCommand)
		h.commit(h.last)
		end, at := h.last, h.term
		h.grow(5, raft.LogCommand) // never committed
		compactAll(t, h.node.Node, 1)
		if got := h.position(); got.first != end || got.witness != end {
			t.Errorf("got %+v, want a log from %d", got, end)
		}
		h.term++
		h.must(h.append(end, at, &raft.Log{Index: end + 1, Term: h.term, Data: emptyEntry()}))
		h.last = end + 1
		h.commit(h.last)
	})
}

// TestASnapshotThatIsNotNeededIsAnsweredAndNotExecuted verifies that an unnecessary snapshot is acknowledged but not installed.
// Installing it would discard acknowledged entries.
func TestASnapshotThatIsNotNeededIsAnsweredAndNotExecuted(t *testing.T) {
	simulated(t, func(t testing.TB) {
		h := newFakeLeader(t, ordinary)
		stale := h.forge(h.last, h.term) // an old leader may still send this
		h.grow(10, raft.LogCommand)
		h.commit(h.last)
		held := h.forge(h.last+5, h.term)
		h.grow(20, raft.LogCommand) // acknowledged, not known to be committed
		before := h.node.raft.current()

		for name, s := range map[string]*snapshot{"below the commit index": stale, "held by the log": held} {
			resp, err := h.send(s)
			if err != nil || !resp.Success {
				t.Errorf("%s: got %+v, %v; want success", name, resp, err)
			}
			if h.node.raft.current() != before {
				t.Errorf("%s: it was executed", name)
			}
			if got := h.position(); got.last != h.last {
				t.Errorf("%s: the log ends at %d, entries up to %d were acknowledged", name, got.last, h.last)
			}
		}
		// After a compaction, the log no longer has the entry to compare with.
		h.commit(h.last)
		compactAll(t, h.node.Node, 1)
		if resp, err := h.send(stale); err != nil || !resp.Success || h.node.raft.current() != before {
			t.Errorf("below the log: got %+v, %v; want success, and nothing done", resp, err)
		}
		// A restart loses the commit index, but not the applied index.
		applied := h.node.applied()
		h.restart("")
		if resp, err := h.send(stale); err != nil || !resp.Success || h.node.applied() < applied {
			t.Errorf("after a restart: got %+v, %v, the state is at %d of %d", resp, err, h.node.applied(), applied)
		}
		// The leader resends a snapshot after a lost response.
		twice := h.forge(h.last+1000, h.term)
		h.install(twice)
		installed := h.node.raft.current()
		if resp, err := h.send(twice); err != nil || !resp.Success || h.node.raft.current() != installed {
			t.Errorf("the second time: got %+v, %v", resp, err)
		}
	})
}

// TestAnInstallRaisesTheTerm verifies that the node's term is at least that of its state, so that it neither votes nor accepts
// entries in an earlier term.
func TestAnInstallRaisesTheTerm(t *testing.T) {
	simulated(t, func(t testing.TB) {
		h := newFakeLeader(t, ordinary)
		h.term = 50
		h.install(h.forge(1000, 50))
		term, err := h.node.logs.GetUint64([]byte(raftlog.TermKey))
		if err != nil || term != 50 || h.node.raft.current().CurrentTerm() != 50 {
			t.Errorf("the stable term is %d, raft's %d, want 50: %v", term, h.node.raft.current().CurrentTerm(), err)
		}
		// A snapshot from a leader of an older term is rejected, as Raft would reject it.
		s := h.forge(2000, 49)
		h.term = 49
		resp, err := h.send(s)
		if err != nil || resp.Success || resp.Term != 50 {
			t.Errorf("of an older term: got %+v, %v; want a rejection that names term 50", resp, err)
		}
		if h.node.applied() != 1000 {
			t.Errorf("the state is at %d", h.node.applied())
		}
	})
}

// TestTheTransportOutlivesRaft verifies that RPCs reach the Raft instance that an install creates, and that open views remain
// usable.
//
//test:race
func TestTheTransportOutlivesRaft(t *testing.T) {
	simulated(t, func(t testing.TB) {
		h := newFakeLeader(t, ordinary)
		old := h.node.state.View()
		index := old.Index()
		for i := range uint64(3) {
			before := h.node.raft.current()
			h.install(h.forge(1000*(i+1), h.term))
			if h.node.raft.current() == before {
				t.Fatal("raft was not re-created")
			}
			h.grow(1, raft.LogCommand)
			h.commit(h.last)
		}
		if _, err := old.System(); err != nil || old.Index() != index {
			t.Errorf("a view that was open reads %v at %d", err, old.Index())
		}
		old.Close()
		eventually(t, "the states that were replaced are removed", func() error {
			left, err := filepath.Glob(filepath.Join(dataOf(h.node), "state*"))
			if err == nil && len(left) != 1 {
				err = errors.New(strings.Join(left, " "))
			}
			return err
		})
	})
}

// TestADamagedSnapshotChangesNothing covers snapshots that are damaged or do not match their request.
func TestADamagedSnapshotChangesNothing(t *testing.T) {
	simulated(t, func(t testing.TB) {
		h := newFakeLeader(t, ordinary)
		good := h.forge(1000, h.term)
		before, raftBefore := h.position(), h.node.raft.current()
		change := func(edit func(*snapshot)) *snapshot {
			s := &snapshot{req: good.req, data: bytes.Clone(good.data)}
			edit(s)
			return s
		}
		for name, s := range map[string]*snapshot{
			"cut short":           change(func(s *snapshot) { s.data = s.data[:len(s.data)/2]; s.req.Size = int64(len(s.data)) }),
			"another index":       change(func(s *snapshot) { s.req.LastLogIndex++ }),
			"another term":        change(func(s *snapshot) { s.req.LastLogTerm-- }),
			"another config":      change(func(s *snapshot) { s.req.Configuration = s.req.Configuration[:10] }),
			"another config's":    change(func(s *snapshot) { s.req.ConfigurationIndex++ }),
			"not what it seems":   change(func(s *snapshot) { s.data, s.req.Size = []byte("no archive"), 10 }),
			"nothing":             change(func(s *snapshot) { s.data, s.req.Size = nil, 0 }),
			"an unknown version":  change(func(s *snapshot) { s.req.SnapshotVersion = 9 }),
			"shorter than it was": change(func(s *snapshot) { s.req.Size++ }),
		} {
			if resp, err := h.send(s); err == nil {
				t.Errorf("%s: got %+v", name, resp)
			}
			eventually(t, "the node is done with it", func() error { // the sender may have noticed first
				if !h.node.installer.installing.TryLock() {
					return errors.New("not yet")
				}
				h.node.installer.installing.Unlock()
				return nil
			})
		}
		if got := h.position(); got != before || h.node.raft.current() != raftBefore {
			t.Errorf("%+v became %+v", before, got)
		}
		if left, err := filepath.Glob(filepath.Join(dataOf(h.node), "state-*")); err != nil || len(left) > 0 {
			t.Errorf("left behind: %v, %v", left, err)
		}
		eventually(t, "a whole one is installed", func() error { // an abandoned transfer may still start
			resp, err := h.send(good)
			if err == nil && !resp.Success {
				err = errors.New("refused")
			}
			return err
		})
	})
}

// TestACrashBetweenAnyTwoStepsOfAnInstallIsMended kills the node at each step of an install. After a restart, it must reach the
// leader's state and accept further entries.
func TestACrashBetweenAnyTwoStepsOfAnInstallIsMended(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"downloaded", "raft is down", "term is raised", "pointer is written", "state is swapped", "log is wiped", "stub is written"} {
		t.Run(strings.ReplaceAll(step, " ", "-"), func(t *testing.T) {
			simulated(t, func(t testing.TB) {
				copied, killed := filepath.Join(t.TempDir(), "copy"), errors.New("killed by the test")
				h := newFakeLeader(t, func(c *Config) {
					dir := c.DataDir
					c.Step = func(name string) error {
						if name != step {
							return nil
						}
						return errors.Join(killed, copyLive(dir, copied))
					}
				})
				h.grow(20, raft.LogCommand) // conflicts with the snapshot, which has another term at that index
				h.term += 3
				s := h.forge(h.last-5, h.term)
				want := snapshotHash(t, s)
				if resp, err := h.send(s); err == nil {
					t.Fatalf("the node was to be killed: %+v", resp)
				}
				<-h.node.ended
				if !errors.Is(h.node.err, killed) || errors.Is(h.node.err, errNotCopied) {
					t.Fatalf("the node ended with %v", h.node.err)
				}
				h.restart(copied)
				h.install(s)
				if got := h.position(); got.first != h.last || got.last != h.last || got.applied != h.last || got.witness != h.last {
					t.Errorf("after the restart: %+v, want everything at %d", got, h.last)
				}
				if index, sum := h.node.state.Hash(); index != h.last || !bytes.Equal(sum, want) {
					t.Errorf("the state at %d differs from the leader's", index)
				}
				h.grow(3, raft.LogCommand)
				h.commit(h.last)
			})
		})
	}
}

var errNotCopied = errors.New("the files were not copied")

// copyLive copies the files of a running node as a kill would leave them. It starts over if Pebble removes a file
// meanwhile.
func copyLive(from, to string) (err error) {
	for range 20 {
		if err = os.CopyFS(to, os.DirFS(from)); err == nil {
			return nil
		}
		if rerr := os.RemoveAll(to); rerr != nil {
			return errors.Join(errNotCopied, rerr)
		}
	}
	return errors.Join(errNotCopied, err)
}

// snapshotHash returns the hash of the state in a snapshot.
func snapshotHash(t testing.TB, s *snapshot) []byte {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "look")
	if err := state.Unpack(bytes.NewReader(s.data), dir); err != nil {
		t.Fatal(err)
	}
	store, err := kv.Open(dir, kv.Options{})
	if err != nil {
		t.Fatal(err)
	}
	state, err := meta.Open(store)
	if err != nil {
		t.Fatal(err)
	}
	_, sum := state.Hash()
	if err := errors.Join(state.Close(), store.Close()); err != nil {
		t.Fatal(err)
	}
	return sum
}

// TestOvertakenSnapshotIsNotInstalled verifies that a snapshot is skipped if the log has passed it during the download.
func TestOvertakenSnapshotIsNotInstalled(t *testing.T) {
	simulated(t, func(t testing.TB) {
		var h *fakeLeader
		h = newFakeLeader(t, func(c *Config) {
			c.Step = func(name string) error {
				if name == "downloaded" {
					h.grow(20, raft.LogCommand)
					h.commit(h.last)
				}
				return nil
			}
		})
		s := h.forge(h.last+10, h.term)
		if resp, err := h.send(s); err != nil || !resp.Success {
			t.Errorf("got %+v, %v; want success", resp, err)
		}
		if got := h.position(); got.first != 1 || got.last != h.last || got.applied != h.last {
			t.Errorf("got %+v: entries up to %d were acknowledged", got, h.last)
		}
		h.grow(1, raft.LogCommand) // Raft still works
		if left, err := filepath.Glob(filepath.Join(dataOf(h.node), "state-*")); err != nil || len(left) > 0 {
			t.Errorf("left behind: %v, %v", left, err)
		}
	})
}

// TestPendingRaftCallsCompleteAcrossInstall verifies that every pending call completes, although Raft drops its queue when it is
// shut down.
//
//test:race
func TestPendingRaftCallsCompleteAcrossInstall(t *testing.T) {
	h := newFakeLeader(t, ordinary)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for ctx.Err() == nil {
				_ = h.node.raft.apply(emptyEntry(), time.Second).Error() // rejected, because the node is not the leader
			}
		})
	}
	for i := range uint64(5) {
		h.install(h.forge(1000*(i+1), h.term))
	}
	cancel()
	wg.Wait() // hangs if a call was dropped
}

// TestConcurrentSnapshotIsRejected verifies that only one snapshot is installed at a time.
//
//test:race
func TestConcurrentSnapshotIsRejected(t *testing.T) {
	simulated(t, func(t testing.TB) {
		var h *fakeLeader
		var s *snapshot
		var second error
		h = newFakeLeader(t, func(c *Config) {
			c.Step = func(name string) error {
				if name == "downloaded" && second == nil {
					_, second = h.send(s)
				}
				return nil
			}
		})
		s = h.forge(1000, h.term)
		h.install(s)
		if second == nil || !strings.Contains(second.Error(), "another snapshot is being installed") {
			t.Errorf("the second got %v", second)
		}
	})
}
