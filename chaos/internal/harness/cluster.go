package harness

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// Cluster is a cluster of real nodes that share one store, with a load balancer in front of them.
type Cluster struct {
	T               testing.TB
	LogDir          string
	DataDir         string
	SecretFile      string
	store           Store
	Options         Options
	Nodes           []*Node
	AllNodes        *[]*Node           // every node that was ever created, including those of siblings
	BalancerAddr    string             // host:port of HAProxy
	DynamicBalancer *DynamicBalancer   // nil unless Options.MaxNodes is set
	volumes         map[string]*Volume // by node name, including former nodes
}

// Options configures a Cluster. The zero value gives three nodes behind HAProxy.
type Options struct {
	ExtraYAML    string // appended to the top level of every node's configuration
	DrainDelay   string // http.drain.delay; empty: the default
	DrainTimeout string // http.draintimeout; empty: the default
	IdleBody     string // http.idlebody; empty: the default
	TLS          bool   // serve TLS, with a certificate from the cluster's CA
	NoAccessLog  bool   // disable the access log
	NoBalancer   bool   // do not start HAProxy
	Regional     bool   // set cluster.region, from Node.Region
	InitialNodes int    // number of founding nodes; 0: three
	VolumeMiB    int    // size of a loop volume for each node's data, if the machine supports that; 0: a directory
	MaxNodes     int    // number of balancer slots for changing membership; 0: the membership is fixed

	Certificate string // with TLS: path of a certificate and key without .crt and .key; empty: issued by the cluster

	LogDir, DataDir string   // directories that outlive the test; empty: temporary ones
	Env             []string // environment of every node; NODE is replaced by the node's name
	// Storage, if set, returns a node's block under "storage:" in place of the Store's.
	Storage         func(*Node) string
	BeforeNodeStart func(*Node) // if set, called before each start of a node

	ClusterYAML []string // lines added to the section "cluster:"; NODE is replaced by the node's name
	// BeforeStart, if set, is called after the configuration files are written and before any node runs.
	BeforeStart func(*Cluster)
	// BeforeReady, if set, is called once the first nodes run, and before they must be ready.
	BeforeReady func(*Cluster)
}

// NewCluster starts the nodes, waits until all are ready, and starts HAProxy in front of them.
func NewCluster(t testing.TB, store Store, o Options) *Cluster {
	t.Helper()
	d := &Cluster{T: t, LogDir: o.LogDir, DataDir: o.DataDir, store: store, Options: o, AllNodes: new([]*Node), volumes: map[string]*Volume{}}
	if o.VolumeMiB > 0 {
		if err := CheckVolumeSupport(t); err != nil {
			t.Log("NOT RUN: no power is cut and no disk filled here: ", err)
			d.Options.VolumeMiB = 0
		}
	}
	if o.LogDir == "" {
		d.LogDir, d.DataDir = LogDir(t), t.TempDir()
	}
	d.SecretFile = filepath.Join(d.DataDir, "secret")
	if err := os.WriteFile(d.SecretFile, []byte("chaos-"+strings.Repeat("0123456789abcdef", 4)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for i := range cmp.Or(o.InitialNodes, 3) {
		d.Nodes = append(d.Nodes, d.newNode(i))
	}
	d.Readdress()
	if o.BeforeStart != nil {
		o.BeforeStart(d)
	}
	d.Start()
	if o.NoBalancer {
		return d
	}
	if o.MaxNodes == 0 {
		d.BalancerAddr = StartBalancer(t, d.LogDir, d.Addrs(), o.TLS)
		return d
	}
	d.DynamicBalancer = newDynamicBalancer(t, d.LogDir, o.MaxNodes, o.TLS)
	d.BalancerAddr = d.DynamicBalancer.addr
	for _, n := range d.Nodes {
		d.DynamicBalancer.Enable(n.Slot, n.Addr)
	}
	return d
}

// newNode returns a node for a balancer slot. The node has no addresses yet and does not run.
func (d *Cluster) newNode(slot int) *Node {
	n := d.NewNodeWithoutVolume(fmt.Sprintf("node%d", slot+1), slot)
	n.Volume = d.volumeFor(n.Name)
	return n
}

// NewNodeWithoutVolume returns a node that has no addresses or volume and does not run.
func (d *Cluster) NewNodeWithoutVolume(name string, slot int) *Node {
	n := &Node{T: d.T, Name: name, Slot: slot, LogDir: d.LogDir, ConfigFile: filepath.Join(d.LogDir, name+".yml"), beforeStart: d.Options.BeforeNodeStart}
	for _, line := range d.Options.Env {
		n.Env = append(n.Env, strings.ReplaceAll(line, "NODE", name))
	}
	*d.AllNodes = append(*d.AllNodes, n)
	return n
}

// WriteConfig writes a node's configuration file, which lists all current nodes under cluster.join.
func (d *Cluster) WriteConfig(n *Node) {
	d.T.Helper()
	var join []string
	for _, other := range d.Nodes {
		if len(d.Nodes) > 1 { // a node that bootstraps a cluster alone has an empty join list
			join = append(join, other.GossipAddr)
		}
	}
	if err := os.WriteFile(n.ConfigFile, []byte(d.renderConfig(n, join)), 0o600); err != nil {
		d.T.Fatal(err)
	}
}

// Readdress gives every node new addresses and rewrites the configuration files.
func (d *Cluster) Readdress() {
	d.T.Helper()
	for _, n := range d.Nodes {
		n.AssignAddrs()
	}
	for _, n := range d.Nodes {
		d.WriteConfig(n)
	}
}

// renderConfig returns the configuration of a node that joins the given gossip addresses.
func (d *Cluster) renderConfig(n *Node, join []string) string {
	lines := []string{
		"version: 0.1",
		"log:",
		"  level: info",
		"  formatter: json",
		"http:",
		"  addr: " + n.Addr,
		"  debug:",
		"    addr: " + n.DebugAddr,
		"  proxyprotocol:",
		"    trusted: [127.0.0.0/8]",
	}
	if d.Options.NoAccessLog {
		lines = slices.Insert(lines, slices.Index(lines, "http:"), "  accesslog:", "    disabled: true")
	}
	if d.Options.DrainDelay != "" {
		lines = append(lines, "  drain:", "    delay: "+d.Options.DrainDelay)
	}
	if d.Options.DrainTimeout != "" {
		lines = append(lines, "  draintimeout: "+d.Options.DrainTimeout)
	}
	if d.Options.IdleBody != "" {
		lines = append(lines, "  idlebody: "+d.Options.IdleBody)
	}
	if files := d.Options.Certificate; files != "" {
		lines = append(lines, "  tls:", "    certificate: "+files+".crt", "    key: "+files+".key")
	} else if d.Options.TLS {
		lines = append(lines, "  tls:", "    names: [127.0.0.1]")
	}
	storage := d.store.YAML()
	if d.Options.Storage != nil {
		storage = d.Options.Storage(n)
	}
	lines = append(lines, "cluster:")
	if d.Options.Regional {
		lines = append(lines, "  region: "+RegionName(n.Region()))
	}
	for _, line := range d.Options.ClusterYAML {
		lines = append(lines, "  "+strings.ReplaceAll(line, "NODE", n.Name))
	}
	return strings.Join(append(lines,
		"  name: chaos",
		"  node: "+n.Name,
		"  datadir: "+filepath.Join(d.DataDir, n.Name),
		"  secretfile: "+d.SecretFile,
		"  addr: "+n.PeerAddr,
		"  gossip:",
		"    addr: "+n.GossipAddr,
		"  join: ["+strings.Join(join, ", ")+"]",
		"storage:",
		strings.TrimRight(storage, "\n"),
		d.Options.ExtraYAML,
	), "\n")
}

// Addrs returns the registry addresses of the nodes.
func (d *Cluster) Addrs() (addrs []string) {
	for _, n := range d.Nodes {
		addrs = append(addrs, n.Addr)
	}
	return addrs
}

// URL returns the base URL of the load balancer, with the scheme http.
func (d *Cluster) URL() string { return "http://" + d.BalancerAddr }

// CacheDir returns the directory of a node's layer cache.
func (d *Cluster) CacheDir(n *Node) string { return filepath.Join(d.DataDir, n.Name, "cache") }

// Start starts all nodes and waits until the cluster tolerates a failure. Readiness is not enough: the first nodes are
// ready before the last one votes, and a kill at that moment would lose the quorum.
func (d *Cluster) Start() {
	d.T.Helper()
	for _, n := range d.Nodes {
		n.Start()
	}
	if d.Options.BeforeReady != nil {
		d.Options.BeforeReady(d)
		d.Options.BeforeReady = nil
	}
	for _, n := range d.Nodes {
		n.WaitReady()
	}
	d.WaitVoters()
}

// WaitVoters waits until every node reports the failure tolerance that the number of nodes allows.
func (d *Cluster) WaitVoters() {
	d.T.Helper()
	Eventually(d.T, 30*time.Second, "all nodes to vote", func() error {
		for _, n := range d.Nodes {
			tolerance, err := n.Metric("pontoon_failure_tolerance")
			if err != nil {
				return err
			}
			if int(tolerance) < (len(d.Nodes)-1)/2 {
				return fmt.Errorf("%s says that %v more voters may fail", n.Name, tolerance)
			}
		}
		return nil
	})
}

// Leader waits until a node reports that it is the leader, and returns it.
func (d *Cluster) Leader(within time.Duration) *Node {
	d.T.Helper()
	var leader *Node
	Eventually(d.T, within, "a leader", func() error {
		leader = nil
		for _, n := range d.Nodes {
			if leads, err := n.Metric("pontoon_raft_leader"); err == nil && leads == 1 {
				leader = n
				return nil
			}
		}
		return errors.New("no node reports being the leader")
	})
	return leader
}

// Roles returns the leader and the followers.
func (d *Cluster) Roles() (leader *Node, others []*Node) {
	leader = d.Leader(30 * time.Second)
	return leader, d.Others(leader)
}

// Others returns all nodes except the given one.
func (d *Cluster) Others(entry *Node) []*Node {
	var rest []*Node
	for _, n := range d.Nodes {
		if n != entry {
			rest = append(rest, n)
		}
	}
	return rest
}

// WaitConverged waits until all nodes have the same applied index and state hash.
func (d *Cluster) WaitConverged() {
	d.T.Helper()
	Eventually(d.T, 30*time.Second, "all nodes to hold the same state", func() error {
		var first NodeState
		for i, n := range d.Nodes {
			s, err := n.State()
			if err != nil {
				return err
			}
			if i == 0 {
				first = s
			}
			if s.Applied != first.Applied {
				return fmt.Errorf("%s applied %d, %s %d", d.Nodes[0].Name, first.Applied, n.Name, s.Applied)
			}
			if s.Hash != first.Hash {
				return fmt.Errorf("at index %d %s has hash %s, %s %s", s.Applied, d.Nodes[0].Name, first.Hash, n.Name, s.Hash)
			}
		}
		return nil
	})
}

// Sibling returns a separate one-node cluster with its own disk and the same store. It is not started.
func (d *Cluster) Sibling(name, extra string) *Cluster {
	d.T.Helper()
	o := &Cluster{T: d.T, LogDir: d.LogDir, DataDir: filepath.Join(d.DataDir, name), SecretFile: d.SecretFile, store: d.store, Options: d.Options, AllNodes: d.AllNodes, volumes: map[string]*Volume{}}
	o.Options.VolumeMiB, o.Options.Storage, o.Options.BeforeNodeStart = 0, nil, nil // the sibling is not subject to faults
	o.Options.ExtraYAML = extra
	if err := os.Mkdir(o.DataDir, 0o700); err != nil {
		d.T.Fatal(err)
	}
	n := o.newNode(0)
	n.Name, n.ConfigFile = name, filepath.Join(d.LogDir, name+".yml")
	o.Nodes = []*Node{n}
	o.Readdress()
	return o
}

// Restore builds the data directory of the first node from a backup.
func (d *Cluster) Restore(args ...string) {
	d.T.Helper()
	// A restore fails if the old cluster required a login, and the configuration has none.
	auth := slices.DeleteFunc(slices.Clone(d.Nodes[0].Env), func(line string) bool { return !strings.HasPrefix(line, "REGISTRY_AUTH_") })
	out, err := d.Nodes[0].runCLI(auth, append([]string{"snapshot", "restore"}, args...)...)
	if err != nil {
		d.T.Fatal(err)
	}
	d.T.Logf("%s restored %v:\n%s", d.Nodes[0].Name, args, out)
}

// StartFirst starts the first node and waits until it is ready.
func (d *Cluster) StartFirst() {
	d.T.Helper()
	d.Nodes[0].Start()
	d.Nodes[0].WaitReady()
}
