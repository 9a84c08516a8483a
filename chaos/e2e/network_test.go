package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// TestIPNetworkFaults injects faults that a proxy cannot: lost gossip datagrams, dropped packets and changed IP
// addresses. It requires permission to create network namespaces.
func TestIPNetworkFaults(t *testing.T) {
	t.Parallel()
	if !testnet.Supported(t) {
		t.Log("NOT RUN: no network namespaces here, or no iptables in them (root and CAP_NET_ADMIN); loss of gossip and changed addresses are tried on loopback only, by proxies and other ports")
		return
	}
	w := newNetwork(t)
	w.expectWrites("with nothing wrong")
	w.dropGossip()
	w.partitionLeader()
	w.moveANode()
	w.swapTwoNodes()
	w.end()
}

// network is a cluster in network namespaces, with writers that record every acknowledged tag.
type network struct {
	t     *testing.T
	d     *harness.Cluster
	s     *testnet.Network
	acked *ackedTags
}

func newNetwork(t *testing.T) *network {
	t.Helper()
	w := &network{t: t, s: testnet.NewConnected(t)}
	b := harness.NewBucket(t)
	line, err := proxy.OpenLine(w.s.TestAddr()+":0", strings.TrimPrefix(b.Endpoint, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := line.Close(); err != nil {
			t.Error(err)
		}
	})
	w.d = harness.NewCluster(t, b, harness.Options{
		NoAccessLog: true, ExtraYAML: "auth: none", // the network is private to the test
		Storage: func(*harness.Node) string { return strings.ReplaceAll(b.YAML(), b.Endpoint, "http://"+line.Addr()) },
		BeforeStart: func(d *harness.Cluster) {
			w.d = d
			for i, n := range d.Nodes {
				n.Binary = w.s.Add(n.Name, 11+i, harness.Binary(t))
			}
			w.configure()
		},
	})
	w.acked = newAckedTags(t)
	w.acked.setNodes(w.d.Nodes...)
	return w
}

// configure writes every node's configuration for the current addresses of the namespaces.
func (w *network) configure() {
	w.t.Helper()
	for i, n := range w.d.Nodes {
		for j, addr := range []*string{&n.Addr, &n.DebugAddr, &n.PeerAddr, &n.GossipAddr} {
			*addr = w.s.Addrs[n.Name] + ":" + strconv.Itoa(5000+100*j+i)
		}
	}
	for _, n := range w.d.Nodes {
		w.d.WriteConfig(n)
		config, err := os.ReadFile(n.ConfigFile)
		if err != nil {
			w.t.Fatal(err)
		}
		// Outside loopback, a node needs an explicit TLS setting and the subnet in its list of trusted proxies.
		own := strings.NewReplacer("[127.0.0.0/8]", "[127.0.0.0/8, "+w.s.Subnet+".0/24]", "http:\n", "http:\n  tls: none\n").Replace(string(config))
		if err := os.WriteFile(n.ConfigFile, []byte(own), 0o600); err != nil {
			w.t.Fatal(err)
		}
	}
}

// expectWrites verifies that 20 more writes are acknowledged within 45 seconds.
func (w *network) expectWrites(when string) {
	w.t.Helper()
	began, before := time.Now(), w.acked.count.Load()
	harness.Eventually(w.t, 45*time.Second, "writes to go on "+when, func() error {
		if n := w.acked.count.Load() - before; n < 20 {
			return fmt.Errorf("%d were acknowledged; the last that was not: %v", n, w.acked.wrong.Load())
		}
		return nil
	})
	w.t.Logf("%s: 20 writes were acknowledged within %v", when, time.Since(began).Round(time.Millisecond))
}

// waitHealthy waits until every node is ready and the cluster can tolerate a failure.
func (w *network) waitHealthy() {
	w.t.Helper()
	for _, n := range w.d.Nodes {
		n.WaitReady()
	}
	w.d.WaitVoters()
}

// dropGossip drops half of all UDP datagrams, and then all datagrams to one node. No node may lose its vote or
// leadership, because Raft uses TCP and gossip falls back to TCP before it declares a member dead.
func (w *network) dropGossip() {
	w.t.Helper()
	began, leader := time.Now(), w.d.Leader(10*time.Second)
	var heals []func() int
	for _, n := range w.d.Nodes {
		heals = append(heals, w.s.DropIncoming(n.Name, "-p", "udp", "-m", "statistic", "--mode", "random", "--probability", "0.5"))
	}
	harness.Sleep(w.t.Context(), 4*time.Second)
	w.expectWrites("with half of the datagrams lost")
	lost := 0 // summed, because a single node may lose none by chance
	for _, heal := range heals {
		lost += heal()
	}
	if lost == 0 {
		w.t.Error("no datagram to any node was lost, so the test proves nothing")
	}
	deaf := w.d.Others(leader)[0]
	heal := w.s.DropIncoming(deaf.Name, "-p", "udp")
	harness.Sleep(w.t.Context(), 4*time.Second)
	w.expectWrites("with a node that hears no datagram")
	if n := heal(); n == 0 {
		w.t.Error("no datagram was lost, so the test proves nothing")
	}
	w.waitHealthy()
	if leads, err := leader.Metric("pontoon_raft_leader"); (err != nil || leads != 1) && !harness.Stalls.ExcusesElection(w.t, began, "the lead was lost") {
		w.t.Errorf("%s lost leadership because of lost datagrams: %v, %v", leader.Name, leads, err)
	}
}

// partitionLeader drops all packets between the leader and the other nodes in the kernel, so there are no resets, closes or
// ACKs.
func (w *network) partitionLeader() {
	w.t.Helper()
	leader := w.d.Leader(10 * time.Second)
	var heals []func() int
	for _, n := range w.d.Others(leader) {
		heals = append(heals, w.s.DropIncoming(leader.Name, "-s", w.s.Addrs[n.Name]), w.s.DropIncoming(n.Name, "-s", w.s.Addrs[leader.Name]))
	}
	harness.Eventually(w.t, 30*time.Second, "another node to lead", func() error {
		for _, n := range w.d.Others(leader) {
			if leads, err := n.Metric("pontoon_raft_leader"); err == nil && leads == 1 {
				return nil
			}
		}
		return fmt.Errorf("none does")
	})
	w.expectWrites("with the leader cut off")
	for _, heal := range heals {
		if n := heal(); n == 0 {
			w.t.Error("no packet was lost, so the test proves nothing")
		}
	}
	w.waitHealthy()
	w.expectWrites("with the leader back")
}

// moveANode restarts a node at a new address while the others keep running.
func (w *network) moveANode() {
	w.t.Helper()
	n := w.d.Nodes[1]
	was := n.PeerAddr
	n.Proc.Kill()
	w.s.SetAddr(n.Name, 31)
	w.configure()
	if n.PeerAddr == was {
		w.t.Fatalf("%s still has the address %s, so the test proves nothing", n.Name, was)
	}
	n.Start()
	w.acked.setNodes(w.d.Nodes...)
	w.waitHealthy()
	w.expectWrites("with a node at another address")
}

// swapTwoNodes restarts two nodes at each other's addresses. Peers must not mistake one for the other.
func (w *network) swapTwoNodes() {
	w.t.Helper()
	a := w.d.Leader(10 * time.Second)
	b := w.d.Others(a)[0]
	ofA, ofB := a.PeerAddr, b.PeerAddr
	a.Proc.Kill()
	b.Proc.Kill()
	last := func(n *harness.Node) int {
		i, err := strconv.Atoi(strings.TrimPrefix(w.s.Addrs[n.Name], w.s.Subnet+"."))
		if err != nil {
			w.t.Fatal(err)
		}
		return i
	}
	lastA, lastB := last(a), last(b)
	w.s.SetAddr(a.Name, 99) // a temporary address avoids a conflict
	w.s.SetAddr(b.Name, lastA)
	w.s.SetAddr(a.Name, lastB)
	w.swapPorts(a, b)
	if a.PeerAddr != ofB || b.PeerAddr != ofA {
		w.t.Fatalf("%s is at %s and %s at %s, want the swapped addresses %s and %s", a.Name, a.PeerAddr, b.Name, b.PeerAddr, ofB, ofA)
	}
	a.Start()
	b.Start()
	w.acked.setNodes(w.d.Nodes...)
	w.waitHealthy()
	w.expectWrites("with two nodes at each other's addresses")
}

// swapPorts swaps two nodes in the list and reconfigures them, because configure assigns ports by position.
func (w *network) swapPorts(a, b *harness.Node) {
	nodes := w.d.Nodes
	i, j := -1, -1
	for k, n := range nodes {
		switch n {
		case a:
			i = k
		case b:
			j = k
		}
	}
	nodes[i], nodes[j] = nodes[j], nodes[i]
	w.configure()
}

// end verifies that all nodes converge and have every acknowledged tag.
func (w *network) end() {
	w.t.Helper()
	tags := w.acked.end()
	w.d.WaitConverged()
	for _, n := range w.d.Nodes {
		r := harness.NewClient(n.URL())
		for tag, digest := range tags {
			if got, err := r.Resolve(w.t.Context(), pledged, tag); err != nil || got != digest {
				w.t.Errorf("%s: tag %s is %q, %v; acknowledged as %s", n.Name, tag, got, err, digest)
			}
		}
		r.HTTP.CloseIdleConnections()
	}
	w.t.Logf("%d writes were acknowledged and %d were not; every node has all acknowledged writes", len(tags), w.acked.failed.Load())
	if len(tags) == 0 {
		w.t.Error("nothing was acknowledged")
	}
}

// ackedTags are writers that push tags to any node, without retries, and record those that were acknowledged.
type ackedTags struct {
	t      *testing.T
	stop   context.CancelFunc
	group  sync.WaitGroup
	urls   atomic.Pointer[[]string]
	count  atomic.Int64
	failed atomic.Int64
	wrong  atomic.Value // the last error, for messages

	mu   sync.Mutex // guards tags
	tags map[string]string
}

const (
	pledged  = "chaos/pledged"
	pledgers = 3
)

func newAckedTags(t *testing.T) *ackedTags {
	ctx, stop := context.WithCancel(context.Background())
	p := &ackedTags{t: t, stop: stop, tags: map[string]string{}}
	p.urls.Store(&[]string{})
	for id := range pledgers {
		p.group.Go(func() { p.write(ctx, id) })
	}
	t.Cleanup(func() { p.end() })
	return p
}

// setNodes sets the nodes that the writers use.
func (p *ackedTags) setNodes(nodes ...*harness.Node) {
	var urls []string
	for _, n := range nodes {
		urls = append(urls, n.URL())
	}
	p.urls.Store(&urls)
}

func (p *ackedTags) write(ctx context.Context, id int) {
	config := []byte("{}")
	for i := 0; ctx.Err() == nil; i++ {
		urls := *p.urls.Load()
		if len(urls) == 0 {
			harness.Sleep(ctx, 20*time.Millisecond)
			continue
		}
		r := harness.NewClient(urls[rand.IntN(len(urls))])
		r.HTTP.Timeout = 5 * time.Second
		tag := fmt.Sprintf("w%d-%d", id, i)
		body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/pledge", Config: new(harness.Describe(harness.MediaEmpty, config)), Annotations: map[string]string{"tag": tag}}.Encode()
		err := r.PushBlob(ctx, pledged, config)
		if err == nil {
			err = r.PutManifest(ctx, pledged, tag, harness.MediaManifest, body)
		}
		r.HTTP.CloseIdleConnections()
		if err != nil {
			p.failed.Add(1)
			p.wrong.Store(err.Error())
			harness.Sleep(ctx, 50*time.Millisecond)
			continue
		}
		p.mu.Lock()
		p.tags[tag] = harness.DigestOf(body)
		p.mu.Unlock()
		p.count.Add(1)
		harness.Sleep(ctx, harness.FullOrBrief(20*time.Millisecond, 200*time.Millisecond))
	}
}

// end stops the writers and returns the acknowledged tags.
func (p *ackedTags) end() map[string]string {
	p.stop()
	p.group.Wait()
	return p.tags
}
