package transport

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.uber.org/goleak"
)

// hashFSM is a state machine that keeps a hash chain of all entries.
type hashFSM struct {
	mu   sync.Mutex
	sum  [32]byte
	n    int
	more chan struct{} // closed and replaced with each entry
}

func newHashFSM() *hashFSM { return &hashFSM{more: make(chan struct{})} }

func (m *hashFSM) Apply(l *raft.Log) any {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := sha256.New()
	h.Write(m.sum[:])
	h.Write(l.Data)
	h.Sum(m.sum[:0])
	m.n++
	close(m.more)
	m.more = make(chan struct{})
	return nil
}

func (m *hashFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }
func (m *hashFSM) Restore(io.ReadCloser) error         { return errors.ErrUnsupported }

func (m *hashFSM) state() (n int, sum [32]byte, more chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.n, m.sum, m.more
}

// wait blocks until n entries are applied and returns the hash.
func (m *hashFSM) wait(t testing.TB, n int) [32]byte {
	t.Helper()
	limit := time.After(3 * time.Minute)
	for {
		got, sum, more := m.state()
		if got >= n {
			return sum
		}
		select {
		case <-more:
		case <-limit:
			t.Fatalf("%d of %d entries were applied", got, n)
		}
	}
}

// voter is a node that runs a real Raft.
type voter struct {
	*node
	*raft.Raft
	fsm   *hashFSM
	store *raft.InmemStore
	book  *addressBook
	proxy *proxy // in front of its listener
	gate  atomic.Pointer[error]
}

func (v *voter) start(t testing.TB, servers []raft.Server, bootstrap bool) {
	t.Helper()
	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(v.id)
	// Use twice the production timeouts and a long lease, because tests run on busy machines.
	cfg.HeartbeatTimeout, cfg.ElectionTimeout = time.Second, time.Second
	cfg.LeaderLeaseTimeout, cfg.CommitTimeout = time.Second, 5*time.Millisecond
	cfg.SnapshotThreshold = 1 << 60
	cfg.Logger = hclog.NewNullLogger()
	if bootstrap {
		must(t, raft.BootstrapCluster(cfg, v.store, v.store, raft.NewDiscardSnapshotStore(), v.Host.Raft().Instance(), raft.Configuration{Servers: servers}))
	}
	r, err := raft.NewRaft(cfg, v.fsm, v.store, v.store, raft.NewDiscardSnapshotStore(), v.Host.Raft().Instance())
	must(t, err)
	v.Raft = r
}

// startVoters runs n Rafts, each behind a proxy.
func startVoters(t testing.TB, n int) []*voter {
	t.Helper()
	b := newAddressBook()
	var all []*voter
	var servers []raft.Server
	for i := range n {
		v := &voter{fsm: newHashFSM(), store: raft.NewInmemStore(), book: b}
		v.node = startNode(t, b, fmt.Sprintf("node-%c", 'a'+i), func(c *Config) {
			c.HeartbeatTimeout, c.VoteTimeout = 500*time.Millisecond, time.Second
			c.Gate = func() error {
				if err := v.gate.Load(); err != nil {
					return *err
				}
				return nil
			}
		})
		v.proxy = startProxy(t, v.Addr().String())
		b.set(v.id, v.proxy.ln.Addr().String())
		servers = append(servers, raft.Server{ID: raft.ServerID(v.id), Address: raft.ServerAddress(v.id)})
		all = append(all, v)
	}
	for _, v := range all {
		v.start(t, servers, true)
	}
	t.Cleanup(func() {
		for _, v := range all {
			v.Host.Raft().Detach()
			if err := v.Shutdown().Error(); err != nil {
				t.Error(err)
			}
		}
	})
	return all
}

// leaderOf waits until one of the voters is the leader, and returns it.
func leaderOf(t testing.TB, voters ...*voter) *voter {
	t.Helper()
	limit := time.After(3 * time.Minute)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		for _, v := range voters {
			if v.State() == raft.Leader {
				return v
			}
		}
		select {
		case <-tick.C:
		case <-limit:
			t.Fatal("nobody leads")
		}
	}
}

// commit applies data through the leader, retrying if leadership changes, as it may on a busy machine. It returns the
// leader and the number of entries that it has applied.
func commit(t testing.TB, data []byte, voters ...*voter) (leader *voter, n int) {
	t.Helper()
	for until := time.Now().Add(3 * time.Minute); ; {
		leader = leaderOf(t, voters...)
		err := leader.Apply(data, 5*time.Second).Error()
		if err == nil {
			n, _, _ = leader.fsm.state()
			return leader, n
		}
		if time.Now().After(until) {
			t.Fatal(err)
		}
	}
}

func others(all []*voter, not *voter) []*voter {
	var rest []*voter
	for _, v := range all {
		if v != not {
			rest = append(rest, v)
		}
	}
	return rest
}

func sameState(t testing.TB, voters []*voter, n int) {
	t.Helper()
	want := voters[0].fsm.wait(t, n)
	for _, v := range voters[1:] {
		if got := v.fsm.wait(t, n); got != want {
			t.Errorf("%s has another state", v.id)
		}
	}
}

//test:race
func TestThreeRaftsElectAndReplicate(t *testing.T) {
	voters := startVoters(t, 3)
	var leader *voter
	var n int
	for i := range 300 {
		leader, n = commit(t, fmt.Appendf(nil, "entry %d", i), voters...)
	}
	sameState(t, voters, n)
	retryFor(t, time.Minute, func() error { // on a busy machine the transfer may time out or the leader may change
		leader = leaderOf(t, voters...)
		return leader.LeadershipTransfer().Error() // sends TimeoutNow
	})
	_, n = commit(t, []byte("one more"), others(voters, leader)...)
	sameState(t, voters, n)
}

// TestLargeBacklogReplicatesInLargeBatches lets one follower miss 100 MB and catch up, with appends of 64 entries of 1.5
// MiB each.
func TestLargeBacklogReplicatesInLargeBatches(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	voters := startVoters(t, 3)
	leader := leaderOf(t, voters...)
	behind := others(voters, leader)[0]
	behind.Host.Raft().Detach()
	must(t, behind.Shutdown().Error())
	const entries, size = 70, 3 * mib / 2
	var n int
	for i := range entries {
		_, n = commit(t, bytes.Repeat([]byte{byte(i)}, size), others(voters, behind)...)
	}
	began := time.Now()
	behind.start(t, nil, false) // a new Raft on the same host
	sameState(t, voters, n)
	t.Logf("%d MiB caught up in %s", n*size/mib, time.Since(began))
}

func TestPartitionedLeaderIsReplacedAndCatchesUp(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	voters := startVoters(t, 3)
	leader, n := commit(t, []byte("before"), voters...)
	sameState(t, voters, n)
	rest := others(voters, leader)
	// Partition the leader in both directions.
	leader.proxy.blackhole()
	silent := fmt.Errorf("cut off")
	leader.gate.Store(&silent)
	_, n = commit(t, []byte("after"), rest...)
	sameState(t, rest, n)
	leader.gate.Store(nil)
	leader.proxy.heal()
	took, late := timed(func() { leader.fsm.wait(t, n) })
	t.Logf("caught up %s after healing, the machine was %s late", took, late)
	if took-late > 2*time.Second {
		t.Errorf("catching up took %s after healing", took)
	}
	sameState(t, voters, n)
}

// TestRestartedFollowerCatchesUpPromptly guards against Raft's own backoff, which pauses for up to 10 s after a dozen
// failed appends.
func TestRestartedFollowerCatchesUpPromptly(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	voters := startVoters(t, 3)
	leader, n := commit(t, []byte("before"), voters...)
	down := others(voters, leader)[0]
	down.fsm.wait(t, n)
	down.Host.Raft().Detach()
	must(t, down.Shutdown().Error())
	down.stop()
	down.proxy.close() // connections are refused from now on
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for range 300 { // six seconds of continued traffic
		<-tick.C
		_, n = commit(t, []byte("meanwhile"), others(voters, down)...)
	}

	back := &voter{fsm: newHashFSM(), store: down.store}
	back.node = startNode(t, down.book, down.id) // at another address
	back.start(t, nil, false)
	defer func() {
		back.Host.Raft().Detach()
		must(t, back.Shutdown().Error())
	}()
	took, late := timed(func() { back.fsm.wait(t, n) })
	t.Logf("caught up with %d entries %s after it was back, the machine was %s late", n, took, late)
	if took-late > 2*time.Second {
		t.Errorf("catching up took %s", took)
	}
}

// TestALeaderWhoseGateIsClosedIsReplaced covers TRANSPORT-6: a leader whose gate is closed stops sending Raft RPCs, so
// the other voters elect a new one.
func TestALeaderWhoseGateIsClosedIsReplaced(t *testing.T) {
	voters := startVoters(t, 3)
	leader := leaderOf(t, voters...)
	stuck := fmt.Errorf("disk stuck")
	leader.gate.Store(&stuck)
	commit(t, []byte("on we go"), others(voters, leader)...)
}

//test:race
func TestThreeRaftsLeaveNoGoroutineBehind(t *testing.T) {
	before := goleak.IgnoreCurrent()
	t.Run("", func(t *testing.T) {
		voters := startVoters(t, 3)
		commit(t, []byte("x"), voters...)
	})
	retryFor(t, time.Minute, func() error { return goleak.Find(before) })
}
