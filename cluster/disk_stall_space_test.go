package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// hangingLog is a Raft log disk whose writes block while hung is set, until released is closed.
type hangingLog struct {
	raftlog.Disk
	hung     atomic.Bool
	released chan struct{}
}

func (l *hangingLog) wait() {
	if l.hung.Load() {
		<-l.released
	}
}

func (l *hangingLog) StoreLog(e *raft.Log) error         { l.wait(); return l.Disk.StoreLog(e) }
func (l *hangingLog) StoreLogs(e []*raft.Log) error      { l.wait(); return l.Disk.StoreLogs(e) }
func (l *hangingLog) SetUint64(k []byte, v uint64) error { l.wait(); return l.Disk.SetUint64(k, v) }
func (l *hangingLog) Set(k, v []byte) error              { l.wait(); return l.Disk.Set(k, v) }

// formWithHangingLogs forms a cluster of three nodes whose logs can be made to hang. aborted receives the errors passed
// to Config.Abort.
func formWithHangingLogs(t testing.TB) (nodes []*testNode, logs map[string]*hangingLog, aborted map[string]chan error) {
	t.Helper()
	logs, aborted = map[string]*hangingLog{}, map[string]chan error{}
	byIndex := make([]*hangingLog, 3)
	ends := make([]chan error, 3)
	nodes, _ = formWith(t, 3, &testMark{}, func(i int, c *Config) {
		c.LogDisk = func(l raftlog.Disk) raftlog.Disk {
			byIndex[i] = &hangingLog{Disk: l, released: make(chan struct{})}
			return byIndex[i]
		}
		ends[i] = make(chan error, 1)
		c.Abort = func(err error) { ends[i] <- err }
	}, func(*Node) {})
	for i, n := range nodes {
		logs[n.id], aborted[n.id] = byIndex[i], ends[i]
	}
	return nodes, logs, aborted
}

// TestAHungDiskOfTheLeaderDoesNotHangTheCluster verifies that the other nodes elect a leader and keep writing, and that the hung
// process eventually aborts.
//
//test:race
func TestAHungDiskOfTheLeaderDoesNotHangTheCluster(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		var writes sync.WaitGroup
		nodes, logs, aborted := formWithHangingLogs(t)
		leader, followers := leaderOf(t, nodes)
		log := logs[leader.id]
		log.hung.Store(true)
		release := sync.OnceFunc(func() { log.hung.Store(false); close(log.released) })
		t.Cleanup(release)
		// A hung disk is detected only by a write. This write may be retried on another node, or its outcome may
		// remain unknown.
		writes.Go(func() {
			stuck, cancel := context.WithTimeout(t.Context(), 40*time.Second)
			defer cancel()
			_, _ = leader.Propose(stuck, putNode("hung", "a:1"))
		})
		eventually(t, "others elect", func() error {
			for _, f := range followers {
				if f.term.opened.Load() != nil {
					return nil
				}
			}
			return errors.New("not yet")
		})
		if len(aborted[leader.id]) > 0 {
			t.Error("the others elected a leader only after the hung process had ended")
		}
		for i, f := range followers {
			if _, err := f.Propose(t.Context(), putNode(fmt.Sprintf("after-%d", i), "a:1")); err != nil {
				t.Errorf("a write beside the hung leader: %v", err)
			}
			if at, err := addressOf(t.Context(), f, "after-0"); err != nil || at != "a:1" {
				t.Errorf("a read beside the hung leader: %q, %v", at, err)
			}
		}
		eventually(t, "the hung node is unready and says why", func() error {
			if err := leader.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "the disk of "+leader.Node.cfg.DataDir+" is not responding: the attempt to store") {
				return fmt.Errorf("it says %w", err)
			}
			return nil
		})
		select {
		case err := <-aborted[leader.id]:
			if !strings.Contains(err.Error(), "is not responding: the attempt to store") || !strings.Contains(err.Error(), "restart it") {
				t.Errorf("the process ended with %v", err)
			}
		case <-time.After(time.Minute):
			t.Error("the process with the hung disk does not end")
		}
		release()
		writes.Wait()
	})
}

// TestAHungDiskOfAFollowerFailsNoRequest verifies that requests on the other nodes succeed and that the hung node aborts.
func TestAHungDiskOfAFollowerFailsNoRequest(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, logs, aborted := formWithHangingLogs(t)
		leader, followers := leaderOf(t, nodes)
		hung, other := followers[0], followers[1]
		logs[hung.id].hung.Store(true)
		release := sync.OnceFunc(func() { logs[hung.id].hung.Store(false); close(logs[hung.id].released) })
		t.Cleanup(release)
		stop := load(t, []*testNode{leader, other})
		select {
		case err := <-aborted[hung.id]:
			if !strings.Contains(err.Error(), "the disk of "+hung.Node.cfg.DataDir+" is not responding") {
				t.Errorf("the process ended with %v", err)
			}
		case <-time.After(time.Minute):
			t.Error("the process with the hung disk does not end")
		}
		stop()
		release()
	})
}

// TestHungDiskAbortsEvenIfLoggingBlocks verifies that the process aborts even if its log output blocks. The final message gets
// only a short timeout.
func TestHungDiskAbortsEvenIfLoggingBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		read := make(chan struct{})
		defer close(read)
		began, after := time.Now(), time.Duration(0)
		g := &diskGate{log: slog.New(slog.NewTextHandler(blockedWriter(read), nil)), disk: &disk.Watch{},
			cfg: &Config{Abort: func(error) { after = time.Since(began) }}}
		defer g.disk.Begin("store")()
		if err := g.watch(t.Context()); err == nil || after < abortAfter || after > abortAfter+2*disk.TickEvery+abortStepTimeout {
			t.Errorf("it ended after %v with %v", after, err)
		}
	})
}

// blockedWriter blocks every write until the channel is closed.
type blockedWriter chan struct{}

func (u blockedWriter) Write(p []byte) (int, error) { <-u; return len(p), nil }

// TestHungStateCommitIsDetected verifies that a hung state commit is detected like a hung log write.
func TestHungStateCommitIsDetected(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		memory := kv.NewMemory()
		cfg := testConfig(t, nil)
		cfg.Listen, cfg.GossipListen, cfg.stateMemory = "", "", memory
		cfg.Abort = func(error) {}
		n := start(t, cfg)
		eventually(t, "ready", func() error { return n.Ready(t.Context()) })
		release := memory.Hang()
		t.Cleanup(release)
		ctx, cancel := context.WithCancel(t.Context())
		var writes sync.WaitGroup
		for w := range 4 { // Pebble buffers several MiB before a commit blocks
			writes.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					c := putNode(fmt.Sprintf("n%d-%d", w, i), "a:1")
					c.GetPutNode().GetNode().Release = strings.Repeat("x", 7000)
					_, _ = n.Propose(ctx, c)
				}
			})
		}
		eventually(t, "the hung commit closes the gate", func() error {
			if err := n.gate.checkWritable(); err == nil || !strings.Contains(err.Error(), "is not responding: the attempt to commit to the state") {
				return fmt.Errorf("the gate says %w", err)
			}
			return nil
		})
		cancel()
		release()
		writes.Wait()
	})
}

func TestSavesOfTheIdentityAreWatched(t *testing.T) {
	dir := t.TempDir()
	d, err := openDirectory(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	d.watch = &disk.Watch{}
	fifo := filepath.Join(dir, "node.json.tmp") // opening a FIFO for writing blocks until it has a reader
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = d.updateIdentity(func(i *identity) bool { i.Incarnation++; return true })
	}()
	eventually(t, "the save is seen", func() error {
		if what, took := d.watch.Oldest(); what != "save the node's identity" || took == 0 {
			return fmt.Errorf("%q %v", what, took)
		}
		return nil
	})
	f, err := os.Open(fifo)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	<-done
}

const mib = 1 << 20

// TestLowSpaceLeaderStepsDownAndRecovers verifies that a node that is low on space gives up leadership and recovers later,
// without failing requests on the other nodes.
func TestLowSpaceLeaderStepsDownAndRecovers(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		free := make([]atomic.Int64, 3)
		nodes, _ := formWith(t, 3, &testMark{}, func(i int, c *Config) {
			c.MinFree = 100 * mib
			free[i].Store(500 * mib)
			c.FreeSpace = func(string) (int64, error) { return free[i].Load(), nil }
		}, func(*Node) {})
		indexOf := func(n *testNode) int {
			for i := range nodes {
				if nodes[i] == n {
					return i
				}
			}
			return -1
		}
		leader, followers := leaderOf(t, nodes)
		stop := load(t, nodes)
		for _, mibs := range []int64{80, 10} { // low, full
			free[indexOf(leader)].Store(mibs * mib)
			if mibs == 10 {
				stop() // its own clients must fail over; requests to the other nodes continue
				stop = load(t, followers)
			}
			eventually(t, "another leads", func() error {
				for _, f := range followers {
					if f.term.opened.Load() != nil {
						return nil
					}
				}
				return errors.New("none of the others")
			})
			eventually(t, "the full one is unready and says why", func() error {
				if err := leader.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "disk full: "+leader.Node.cfg.DataDir) {
					return fmt.Errorf("it says %w", err)
				}
				return nil
			})
		}
		eventually(t, "the full one keeps out of Raft", func() error {
			if leader.gate.checkWritable() == nil {
				return errors.New("it takes part")
			}
			return nil
		})
		stop()
		free[indexOf(leader)].Store(500 * mib)
		eventually(t, "ready again", func() error { return leader.Ready(t.Context()) })
		eventually(t, "the states are the same", func() error {
			a, hash := leader.State()
			b, other := followers[0].State()
			if a != b || string(hash) != string(other) {
				return fmt.Errorf("%d %x, %d %x", a, hash, b, other)
			}
			return nil
		})
	})
}

// TestReadsWorkWhenAllDisksAreLow verifies that reads work and writes are rejected when all disks are low. The leader has no node
// to transfer to, and if it fails, a node with low space is eventually elected.
func TestReadsWorkWhenAllDisksAreLow(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		var free atomic.Int64
		free.Store(500 * mib)
		nodes, wires := formWith(t, 3, &testMark{}, func(_ int, c *Config) {
			c.MinFree, c.Hold = 100*mib, 500*time.Millisecond
			c.FreeSpace = func(string) (int64, error) { return free.Load(), nil }
		}, func(*Node) {})
		mustWrite(t, nodes[0], putNode("y", "a:1"))
		free.Store(80 * mib)
		for _, n := range nodes {
			eventually(t, "low", func() error {
				if n.space.Low() == nil {
					return errors.New("not yet")
				}
				return nil
			})
		}
		refusesAndReads := func(nodes []*testNode) {
			t.Helper()
			eventually(t, "write", func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				_, err := nodes[0].Propose(ctx, ordinaryWrite())
				if err == nil {
					t.Fatal("a cluster whose disks are all low takes a write")
				}
				if !refusal.IsUnavailable(err) {
					return err
				}
				return nil
			})
			for _, n := range nodes {
				if at, err := addressOf(t.Context(), n, "y"); err != nil || at != "a:1" {
					t.Fatalf("a cluster whose disks are all low reads %q, %v", at, err)
				}
			}
		}
		refusesAndReads(nodes)
		timeout := lowSpaceCampaignDelay * nodes[0].Node.cfg.scaleTimeout(raftTimeout)
		leader, _ := leaderOf(t, nodes)
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		if err := leader.StepDown(ctx); err != nil {
			t.Errorf("hand over among low nodes: %v", err)
		}
		eventually(t, "another one leads", func() error {
			if l, _ := leaderOf(t, nodes); l == leader && time.Since(began) < timeout {
				return errors.New("still the same")
			}
			return nil
		})
		if took := time.Since(began); took > timeout*9/10 {
			t.Fatalf("handing over took %v, as long as it takes a low node to stand by itself", took)
		}
		leader, followers := leaderOf(t, nodes)
		wires.isolate(leader.advertise)
		leaderOf(t, followers) // Their campaign delay is longer than Hold.
		refusesAndReads(followers)
		wires.heal()
		free.Store(500 * mib)
		eventually(t, "writes go on", func() error {
			_, err := nodes[0].Propose(t.Context(), putNode("x", "a:1"))
			return err
		})
	})
}

// TestLowSpaceNodeIsNotElected verifies that a node with low space is passed over, even if it has all entries and the leader is
// gone.
func TestLowSpaceNodeIsNotElected(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		var free [3]atomic.Int64
		nodes, wires := formWith(t, 3, &testMark{}, func(i int, c *Config) {
			c.MinFree = 100 * mib
			free[i].Store(500 * mib)
			c.FreeSpace = func(string) (int64, error) { return free[i].Load(), nil }
		}, func(*Node) {})
		_, followers := leaderOf(t, nodes)
		low := followers[0]
		for i, n := range nodes {
			if n == low {
				free[i].Store(80 * mib)
			}
		}
		eventually(t, "low", func() error {
			if low.space.Low() == nil {
				return errors.New("not yet")
			}
			return nil
		})
		var leader *testNode
		eventually(t, "one with space leads", func() error {
			if leader, _ = leaderOf(t, nodes); leader == low {
				return errors.New("the low one does")
			}
			return nil
		})
		wires.isolate(leader.advertise)
		defer wires.heal()
		next, _ := leaderOf(t, slices.DeleteFunc(slices.Clone(nodes), func(n *testNode) bool { return n == leader }))
		if next == low {
			t.Error("the node with little space was elected")
		}
	})
}

func TestSingleLowSpaceNodeIsReadOnly(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		var free atomic.Int64
		free.Store(500 * mib)
		cfg := testConfig(t, nil)
		cfg.Listen, cfg.GossipListen, cfg.MinFree, cfg.Hold = "", "", 100*mib, 200*time.Millisecond
		cfg.FreeSpace = func(string) (int64, error) { return free.Load(), nil }
		n := start(t, cfg)
		eventually(t, "ready", func() error { return n.Ready(t.Context()) })
		mustWrite(t, n, putNode("x", "a:1"))
		for _, low := range []int64{80, 1} {
			free.Store(low * mib)
			<-time.After(2 * spaceInterval)
			if err := n.Ready(t.Context()); (err == nil) != (low == 80) {
				t.Errorf("%d MiB free: Ready returns %v", low, err)
			}
			if _, err := n.Propose(t.Context(), ordinaryWrite()); !refusal.IsUnavailable(err) || !strings.Contains(err.Error(), "disk full") {
				t.Errorf("%d MiB free: a write gives %v", low, err)
			}
			if at, err := addressOf(t.Context(), n, "x"); err != nil || at != "a:1" {
				t.Fatalf("%d MiB free: a read returns %q, %v", low, at, err)
			}
		}
		free.Store(500 * mib)
		eventually(t, "ready again", func() error { return n.Ready(t.Context()) })
		mustWrite(t, n, putNode("x", "b:1"))
	})
}

// TestStallErrorNamesCause verifies that the error blames the disk only if the state's store reports no other cause.
func TestStallErrorNamesCause(t *testing.T) {
	for _, c := range []struct {
		trouble error
		want    string
	}{
		{nil, "the disk of /data is not responding: the attempt to commit has taken 3s"},
		{fmt.Errorf("open 000123.sst: %w", syscall.EMFILE), "too few file descriptors for the metadata in /data: the attempt to commit has taken 3s: open 000123.sst: too many open files; raise"},
		{syscall.EROFS, "cannot write the metadata in /data: the attempt to commit has taken 3s: read-only file system"},
	} {
		err := stallError("/data", "commit", 3*time.Second, c.trouble)
		if !strings.Contains(err.Error(), c.want) || c.trouble != nil && !errors.Is(err, c.trouble) {
			t.Errorf("%v: got %v", c.trouble, err)
		}
	}
}
