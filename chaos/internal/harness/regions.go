package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// RegionCount is the number of regions of a regional cluster.
const RegionCount = 3

// Round trips between regions: NearTrip between regions 0 and 1, and FarTrip between those and region 2.
const (
	NearTrip = 80 * time.Millisecond
	FarTrip  = 150 * time.Millisecond
)

// RegionName returns the name of a region. It is also the name of the region's store in a mesh.
func RegionName(region int) string { return "region" + strconv.Itoa(region) }

// Region returns the node's region in a regional cluster.
func (n *Node) Region() int { return n.Slot % RegionCount }

// InRegion returns the nodes of a region.
func (d *Cluster) InRegion(region int) []*Node {
	return slices.DeleteFunc(slices.Clone(d.Nodes), func(n *Node) bool { return n.Region() != region })
}

// Regions delays and cuts the connections between regions: those between nodes, and those from nodes to the stores of other
// regions. Clients, gossip and a shared store are not affected. It is not safe for concurrent use.
type Regions struct {
	Mesh    *proxy.Mesh
	Buckets []*Bucket // by region; empty if all regions share one store

	t        testing.TB
	regionOf map[string]int // by name in the mesh
}

// NewRegions returns regions without nodes. It takes a bucket for each region, or none.
func NewRegions(t testing.TB, mesh *proxy.Mesh, buckets []*Bucket) *Regions {
	r := &Regions{Mesh: mesh, Buckets: buckets, t: t, regionOf: map[string]int{}}
	for region := range buckets {
		r.regionOf[RegionName(region)] = region
	}
	return r
}

// Place delays the connections of nodes that have joined the mesh.
func (r *Regions) Place(nodes ...*Node) {
	for _, n := range nodes {
		r.regionOf[n.Name] = n.Region()
	}
	for region, trip := range []time.Duration{NearTrip, NearTrip, FarTrip} {
		for _, pair := range r.border(region) {
			if max(r.regionOf[pair.From], r.regionOf[pair.To]) == region {
				r.Mesh.Line(pair.From, pair.To).SetRoundTrip(trip)
			}
		}
	}
}

// border returns the pairs that connect a region with another one.
func (r *Regions) border(region int) (pairs []proxy.Pair) {
	for _, pair := range r.Mesh.Pairs() {
		from, fromPlaced := r.regionOf[pair.From]
		to, toPlaced := r.regionOf[pair.To]
		if fromPlaced && toPlaced && (from == region) != (to == region) {
			pairs = append(pairs, pair)
		}
	}
	return pairs
}

// CutOff drops the traffic between a region and the others until heal is called.
func (r *Regions) CutOff(region int) (heal func()) { return r.cut(r.border(region)) }

// CutOffNodes is like CutOff, but the other regions still reach the region's store, as they may with a cloud's object store.
func (r *Regions) CutOffNodes(region int) (heal func()) {
	return r.cut(slices.DeleteFunc(r.border(region), func(p proxy.Pair) bool { return p.To == RegionName(region) }))
}

func (r *Regions) cut(pairs []proxy.Pair) (heal func()) {
	heal, err := r.Mesh.Set(pairs, proxy.Hole())
	Must(r.t, err)
	return heal
}

// BytesInto returns the bytes that have entered each region from the others, including Raft's traffic and protocol overhead.
func (r *Regions) BytesInto() (bytes [RegionCount]int64) {
	for region := range bytes {
		for _, pair := range r.border(region) {
			counts := r.Mesh.Line(pair.From, pair.To).Counts()
			if r.regionOf[pair.To] == region {
				bytes[region] += counts.Up
			} else {
				bytes[region] += counts.Down
			}
		}
	}
	return bytes
}

// Destroy kills a region's nodes and S3 server, and erases their data. The other regions get no response, not even a reset.
// The function rebuild reconnects the region and starts the S3 server with an empty bucket, but not the nodes.
func (r *Regions) Destroy(d *Cluster, region int) (rebuild func()) {
	r.t.Helper()
	reconnect, bucket := r.CutOff(region), r.Buckets[region]
	for _, n := range d.InRegion(region) {
		n.Proc.Kill()
	}
	bucket.Server.Kill()
	for _, n := range d.InRegion(region) {
		d.Wipe(n)
	}
	dir := filepath.Join(bucket.Root, bucket.Name)
	Must(r.t, os.RemoveAll(dir))
	return func() {
		Must(r.t, os.Mkdir(dir, 0o755))
		bucket.Restart()
		reconnect()
	}
}

// StorageYAML returns the value of Options.Storage for a node that reaches each region's store at the given host and port.
func (r *Regions) StorageYAML(addr func(region int) string) string {
	var yaml strings.Builder
	for region, b := range r.Buckets {
		driver := strings.ReplaceAll(b.YAML(), b.Endpoint, "http://"+addr(region))
		if region == 0 {
			fmt.Fprintf(&yaml, "%sregions:\n- name: %s\n", driver, RegionName(region))
		} else {
			fmt.Fprintf(&yaml, "- name: %s\n%s", RegionName(region), driver)
		}
	}
	return yaml.String()
}

// AddRegions adds the stores of all regions to a cluster that is starting, and waits until they are filled.
func AddRegions(d *Cluster) {
	d.T.Helper()
	n := d.Leader(time.Minute)
	Eventually(d.T, time.Minute, "the stores to be added", func() error {
		_, err := n.CLI("region", "add", RegionName(0), RegionName(1), RegionName(2))
		if err != nil {
			time.Sleep(500 * time.Millisecond) // nodes are still joining
		}
		return err
	})
	n.WaitFilled()
}

// fillTimeout limits a fill. After half an hour of chaos, that includes more than 3,000 audit files.
const fillTimeout = 6 * time.Minute

// WaitFilled waits until every region's store has the layers, backups and audit records from before it was added. Later layers may be pending.
func (n *Node) WaitFilled() {
	n.T.Helper()
	Eventually(n.T, fillTimeout, "the stores to be filled", func() error {
		_, err := n.CLI("region", "list", "--wait", "110s") // CLI has a limit of two minutes.
		return err
	})
}

// pendingCell matches a nonempty PENDING cell of `pontoon region list`.
var pendingCell = regexp.MustCompile(`\d layers? \(`)

// WaitNonePending waits until every region's store has a recorded copy of every layer.
func (n *Node) WaitNonePending() {
	n.T.Helper()
	n.WaitFilled()
	Eventually(n.T, SettleTimeout, "the pending copies", func() error {
		out, err := n.CLI("region", "list")
		if pendingCell.MatchString(out) {
			return fmt.Errorf("copies are pending:\n%s", out)
		}
		return err
	})
}

// AwaitPlacement waits up to SettleTimeout until each region has exactly one voter.
func (d *Cluster) AwaitPlacement() error {
	for deadline := time.Now().Add(SettleTimeout); ; time.Sleep(500 * time.Millisecond) {
		m, err := d.Nodes[0].Members()
		var voters [RegionCount]int
		for _, n := range d.Nodes {
			if slices.ContainsFunc(m.Members, func(member Member) bool { return member.Name == n.Name && member.Voter }) {
				voters[n.Region()]++
			}
		}
		if err == nil && voters != [RegionCount]int{1, 1, 1} {
			err = fmt.Errorf("the regions have %v voters", voters)
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
