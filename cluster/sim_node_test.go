package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/meta"
)

// simCluster is a cluster of real nodes on a simulated network and clock.
type simCluster struct {
	t     testing.TB
	seed  uint64
	net   *simNetwork
	mark  *testMark
	dir   string
	slots []*slot
	// change, if set, modifies every node before it runs.
	change func(*Node)
	dirs   atomic.Int64
	work   sync.WaitGroup

	mu       sync.Mutex // guards problems
	problems []string
}

// slot is a node's address and data directory, which persist across restarts.
type slot struct {
	sim  *simCluster
	i    int
	ip   string
	data string
	// scale is Config.TimeScale. If one node's is higher, its lease outlasts the others' elections. When isolated, it
	// keeps acting as the leader, as it would after a process pause.
	scale float64
	proc  atomic.Pointer[process]
	// aborted is the last process that called Config.Abort. Unlike a real process, it locks the data directory until it is cleared.
	aborted atomic.Pointer[process]
	// highest is the highest applied index that was observed. Only the driver accesses highest, first and store.
	highest uint64
	// first is the log's first index, and store the state's folder, at the last observation.
	first uint64
	store string
	// busy is true while the node is being started or stopped.
	busy atomic.Bool
}

// process is one run of a node. down is set once it was killed, and its responses are ignored from then on.
type process struct {
	*Node
	slot  *slot
	host  *simHost
	disk  *simDisk
	stop  context.CancelFunc
	ended chan struct{}
	err   error // valid once ended is closed
	// cleared is closed when the process no longer uses the disk.
	cleared chan struct{}
	down    atomic.Bool
	// readied is true once the process has been ready and its index was compared with that before the restart.
	readied bool
}

func (s *simCluster) problem(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.problems) < 20 {
		s.problems = append(s.problems, fmt.Sprintf(format, args...))
	}
}

func (s *simCluster) failed() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problems
}

func newSimCluster(t testing.TB, seed uint64, size int, change func(*Node)) *simCluster {
	// The cluster's certificates are valid from 2020, and the bubble's clock starts in 2000.
	time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
	s := &simCluster{t: t, seed: seed, net: newSimNetwork(seed), mark: &testMark{}, dir: simFolder(t), change: change}
	for i := range size {
		s.slots = append(s.slots, &slot{sim: s, i: i, ip: fmt.Sprintf("10.0.0.%d", i+1), data: s.newDir(), scale: 1})
	}
	return s
}

func (s *simCluster) newAddress() string {
	n := s.dirs.Add(1)
	return fmt.Sprintf("10.1.%d.%d", n/250, 1+n%250)
}

func (s *simCluster) newDir() string {
	return filepath.Join(s.dir, fmt.Sprintf("data%d", s.dirs.Add(1)))
}

func (sl *slot) config(host *simHost, disk *simDisk) Config {
	s := sl.sim
	settings := meta.DefaultSettings()
	settings.EventCount, settings.EventAge = 1<<40, int64(1000*time.Hour) // the checks read all events
	c := Config{
		DataDir: sl.data, Name: fmt.Sprintf("n%d", sl.i), Listen: sl.ip + ":7947", GossipListen: sl.ip + ":7946",
		Secrets: []string{testSecret}, Settings: settings, Mark: s.mark, Expect: len(s.slots), Log: testLog(s.t), TimeScale: sl.scale,
		LogBytes: minLogBytes, stabilizationTime: time.Second,
		compareInterval: 5 * time.Second, packets: host.openPackets,
		listen: func(_ context.Context, addr string) (net.Listener, error) { return host.listen(addr) },
		Seams: Seams{Dial: host.dial, Step: host.step,
			LogDisk: func(b raftlog.Disk) raftlog.Disk { disk.Disk = b; return disk }},
	}
	if sl.scale > 1 {
		c.commitTimeout = 40 * time.Millisecond // its heartbeats are rare, so frequent appends prevent elections while it is connected
	}
	for _, other := range s.slots {
		if other != sl {
			c.Join = append(c.Join, other.ip+":7946")
		}
	}
	return c
}

// start runs a node on the slot's data directory.
func (sl *slot) start() error {
	if p := sl.aborted.Swap(nil); p != nil {
		<-p.cleared
	}
	s, n := sl.sim, uint64(sl.sim.dirs.Add(1))
	host := s.net.boot(sl.ip)
	disk := newSimDisk(s.seed*1000+n, 3*time.Millisecond)
	cfg := sl.config(host, disk)
	p := &process{slot: sl, host: host, disk: disk, ended: make(chan struct{}), cleared: make(chan struct{})}
	cfg.Abort = func(error) {
		sl.aborted.Store(p)
		s.work.Go(func() { p.kill(false) })
	}
	node, err := Open(context.Background(), cfg)
	if err != nil {
		host.end(false)
		return fmt.Errorf("open node %d: %w", sl.i, err)
	}
	p.Node = node
	if s.change != nil {
		s.change(node)
	}
	ctx, stop := context.WithCancel(context.Background())
	p.stop = stop
	s.work.Go(func() {
		defer close(p.ended)
		if p.err = node.Run(ctx); p.err != nil && !p.down.Load() {
			s.problem("node %d ended by itself: %v", sl.i, p.err)
		}
	})
	sl.proc.Store(p)
	return nil
}

// live returns the running process, or nil.
func (sl *slot) live() *process {
	if p := sl.proc.Load(); p != nil && !p.down.Load() {
		return p
	}
	return nil
}

// crash simulates kill -9 or, if power is set, a power cut. In a power cut, the state rolls back to the copy in older,
// which is a valid prefix. A lying disk rolls back the whole directory. Only the driver calls crash.
func (sl *slot) crash(power bool, older string, lying bool) error {
	p := sl.live()
	if p == nil {
		return nil
	}
	synctest.Wait() // all other goroutines are blocked, so the directory is as a crash would leave it
	next := sl.sim.newDir()
	if err := image(sl.data, next); err != nil {
		return err
	}
	switch {
	case older != "" && lying:
		next = older
	case older != "":
		if err := imageState(older, next); err != nil {
			return err
		}
	}
	old := sl.data
	sl.data = next
	p.kill(power)
	sl.sim.work.Go(func() { <-p.cleared; _ = os.RemoveAll(old) }) // only to save space
	return nil
}

// kill disconnects the process from the network and its disk, and cleans it up in the background.
func (p *process) kill(silent bool) {
	if p.down.Swap(true) {
		return
	}
	p.host.end(silent)
	p.disk.free()
	p.slot.proc.CompareAndSwap(p, nil)
	p.slot.sim.work.Go(func() { p.clear() })
}

// halt simulates SIGTERM without stepping down first.
func (p *process) halt() {
	if p.down.Swap(true) {
		return
	}
	p.slot.proc.CompareAndSwap(p, nil)
	if err := p.clear(); err != nil {
		p.slot.sim.problem("node %d: halt: %v", p.slot.i, err)
	}
	p.host.end(false)
}

func (p *process) clear() error {
	defer close(p.cleared)
	p.stop()
	<-p.ended
	time.Sleep(10 * time.Millisecond) // simulated time passes only once no goroutine is using the node
	return errors.Join(p.err, p.Close())
}

// freeze approximates SIGSTOP: the node's network and disk stop, but its goroutines and clocks keep running.
func (p *process) freeze()   { p.host.pause(); p.disk.hang() }
func (p *process) unfreeze() { p.disk.resume(); p.host.resume() }

// form starts all nodes and waits until they form one cluster.
func (s *simCluster) form() error {
	for _, sl := range s.slots {
		if err := sl.start(); err != nil {
			return err
		}
	}
	return s.awaitStable(time.Minute)
}

// awaitStable waits until every node is ready, knows all voters and has no queued commands.
func (s *simCluster) awaitStable(within time.Duration) error {
	deadline := time.Now().Add(within)
	for {
		err := s.checkStable()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (s *simCluster) checkStable() error {
	for _, sl := range s.slots {
		p := sl.live()
		if p == nil {
			return fmt.Errorf("node %d is down", sl.i)
		}
		if err := p.Ready(context.Background()); err != nil {
			return fmt.Errorf("node %d: %w", sl.i, err)
		}
		if v := voters(p.raft.configuration()); len(v) != len(s.slots) {
			return fmt.Errorf("node %d knows %d voters", sl.i, len(v))
		}
		if q := p.ledger.Waiting(); q > 0 {
			return fmt.Errorf("node %d has %d bytes queued", sl.i, q)
		}
	}
	return nil
}

// end stops all nodes and waits for their goroutines.
func (s *simCluster) end() {
	for _, sl := range s.slots {
		for sl.busy.Load() { // a node that is still starting would never be stopped
			time.Sleep(10 * time.Millisecond)
		}
		if p := sl.live(); p != nil {
			p.halt()
		}
	}
	s.work.Wait()
	time.Sleep(2 * time.Minute) // let memberlist's probes and gRPC's connections time out
}

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }
