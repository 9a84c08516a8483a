package cluster

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// directory is the node's data directory: its lock, its identity (node.json) and the last known peer addresses
// (peers.json). Every save syncs the file and its folder before it returns. It is safe for concurrent use.
//
//	LOCK  node.json  boots.json  progress.json  peers.json  elections.json  confirmed.json  raft/log.db  raft/log.tail  state/
type directory struct {
	path string
	lock *os.File
	// watch detects saves that hang. It is nil until Open sets it.
	watch *disk.Watch
	// created is true if this process created the identity.
	created bool
	// firstSeen maps a file name to the os.FileInfo that this process first saw under it (see dataDirWatch).
	firstSeen sync.Map

	// saving serializes saves and is held during disk I/O. mu never is, because every RPC reads the identity.
	saving sync.Mutex
	// mu guards identity and peers. Writers also hold saving, and replace the values as a whole.
	mu       sync.Mutex
	identity identity
	peers    map[string]address
}

// identity is the content of node.json. The node ID is random and belongs to the directory, so a wiped disk is a new
// node.
type identity struct {
	Format      int     `json:"format"`
	NodeID      string  `json:"node_id"`
	ClusterID   string  `json:"cluster_id,omitempty"`
	Incarnation uint64  `json:"incarnation,omitempty"`
	Pledge      *pledge `json:"pledge,omitempty"`
	// Founding is set on the founder once all members have pledged. From then on it does not yield to another founder.
	Founding *founding `json:"founding,omitempty"`
	// Newcomer is set when the node enters a cluster, and cleared permanently when it first becomes ready (see
	// joinReadiness).
	Newcomer bool `json:"newcomer,omitempty"`
	// Restoring is set while a restore fills the directory. No node starts on the directory meanwhile.
	Restoring bool `json:"restoring,omitempty"`
	// Provisional is Restoration.Provisional. It is cleared before Raft first starts.
	Provisional bool `json:"provisional,omitempty"`
	// Source is Restoration.Source. It is cleared together with Provisional.
	Source *RestoreSource `json:"source,omitempty"`
	// YieldedTo is the other cluster that the node found at its join addresses (see peerCheck.checkCluster).
	YieldedTo string `json:"yielded_to,omitempty"`
	// Departed is set once the node is no longer a member. No node starts on the directory again.
	Departed *departure `json:"departed,omitempty"`
}

// departure records how and when the node's membership ended.
type departure struct {
	// How is a phrase for messages, such as "left the cluster".
	How  string    `json:"how"`
	When time.Time `json:"when"`
}

// isCopy reports whether the directory was rejected as a copy. d may be nil.
func (d *departure) isCopy() bool { return d != nil && strings.HasPrefix(d.How, departedRejected) }

// pledge is a node's durable commitment to bootstrap a cluster of exactly Members under Founder.
type pledge struct {
	Members []string `json:"members"`
	Founder string   `json:"founder"`
}

// founding identifies the cluster that this node bootstraps.
type founding struct {
	ClusterID string `json:"cluster_id"`
	Epoch     string `json:"epoch"`
}

// address is the last known address of a peer.
type address struct {
	Node   string `json:"node"`
	Gossip string `json:"gossip,omitempty"`
}

func (p *pledge) proto() *clusterv1.PledgeRow {
	if p == nil {
		return nil
	}
	return &clusterv1.PledgeRow{Members: p.Members, Founder: p.Founder}
}

func pledgeOf(r *clusterv1.PledgeRow) *pledge {
	if r.GetFounder() == "" {
		return nil
	}
	return &pledge{Members: r.GetMembers(), Founder: r.GetFounder()}
}

func (p *pledge) equal(q *pledge) bool {
	return p != nil && q != nil && p.Founder == q.Founder && slices.Equal(p.Members, q.Members)
}

// openDirectory locks the directory against other processes, and loads or creates the identity.
func openDirectory(path string) (*directory, error) {
	d, err := lockDirectory(path)
	if err != nil {
		return nil, err
	}
	if err := d.checkUsable(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// checkUsable returns an error if no node may start on the directory.
func (d *directory) checkUsable() error {
	ident := d.currentIdentity()
	switch {
	case ident.Departed != nil:
		return departedError(ident.NodeID, ident.ClusterID, ident.Departed)
	case ident.Restoring:
		return unfinishedRestoreError(d.path)
	}
	return nil
}

// lockDirectory is like openDirectory, but does not call checkUsable.
func lockDirectory(path string) (*directory, error) {
	for _, sub := range []string{path, filepath.Join(path, "raft")} {
		if err := os.MkdirAll(sub, 0o700); err != nil {
			return nil, fmt.Errorf("create data directory: %w", err)
		}
	}
	lock, err := lockFile(path)
	if err != nil {
		return nil, err
	}
	d := &directory{path: path, lock: lock, peers: map[string]address{}}
	if err := d.load(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return d, nil
}

// lockFile locks a data directory against other processes until the returned file is closed.
func lockFile(path string) (*os.File, error) {
	lock, err := os.OpenFile(filepath.Join(path, "LOCK"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock of the data directory: %w", err)
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("lock data directory %s: another process uses it: %w", path, err), lock.Close())
	}
	return lock, nil
}

func (d *directory) load() error {
	log, err := disk.HasContent(filepath.Join(d.path, logFile))
	if err != nil {
		return fmt.Errorf("check for the Raft log: %w", err)
	}
	switch named, err := disk.HasContent(filepath.Join(d.path, "node.json")); {
	case err != nil:
		return fmt.Errorf("read identity: %w", err)
	case !named && log:
		// A log without an identity means that part of the directory was lost.
		return fmt.Errorf("data directory %s has a Raft log, but node.json is missing or empty: the node's identity was lost; %s",
			d.path, disk.StartAnew)
	case !named:
		// A power cut during the first start can leave empty files. The node had acknowledged nothing by then.
		d.identity, d.created = identity{Format: 1, NodeID: randomID()}, true
		if err := disk.WriteJSON(filepath.Join(d.path, "node.json"), d.identity); err != nil {
			return fmt.Errorf("create identity: %w", err)
		}
	default:
		if err := disk.ReadJSON(filepath.Join(d.path, "node.json"), &d.identity); err != nil {
			return fmt.Errorf("read identity: %w: the file is damaged; %s", err, disk.StartAnew)
		}
	}
	if d.identity.ClusterID != "" && !log {
		// The node may have voted and acknowledged entries, and would not remember them.
		return fmt.Errorf("data directory %s belongs to node %s of cluster %s but its log was lost (%s is absent or empty); %s",
			d.path, d.identity.NodeID, d.identity.ClusterID, logFile, disk.StartAnew)
	}
	if d.identity.Format != 1 || d.identity.NodeID == "" {
		return fmt.Errorf("read identity: node.json has format %d and node id %q; this release supports format 1",
			d.identity.Format, d.identity.NodeID)
	}
	err = disk.ReadJSON(filepath.Join(d.path, "peers.json"), &d.peers)
	var system *fs.PathError
	if errors.As(err, &system) && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read addresses: %w", err)
	}
	if err != nil { // missing, empty or torn: cluster.join and gossip supply the addresses again
		d.peers = map[string]address{}
	}
	return nil
}

// currentIdentity returns a copy of the identity.
func (d *directory) currentIdentity() identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.identity
}

// updateIdentity calls edit on a copy of the identity and saves the result durably. If edit returns false, nothing
// changes.
func (d *directory) updateIdentity(edit func(*identity) bool) (identity, error) {
	d.saving.Lock()
	defer d.saving.Unlock()
	old := d.currentIdentity()
	next := old
	if !edit(&next) {
		return old, nil
	}
	next.Newcomer = next.Newcomer || (old.ClusterID == "" && next.ClusterID != "")
	done := d.watch.Begin("save the node's identity")
	err := disk.WriteJSON(filepath.Join(d.path, "node.json"), next)
	done()
	if err != nil {
		return old, fmt.Errorf("save identity: %w", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.identity = next
	return next, nil
}

// forgetPeer deletes the address of a former member.
func (d *directory) forgetPeer(id string) error {
	d.saving.Lock()
	defer d.saving.Unlock()
	if _, known := d.peers[id]; !known {
		return nil
	}
	next := maps.Clone(d.peers)
	delete(next, id)
	if err := disk.WriteJSON(filepath.Join(d.path, "peers.json"), next); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.peers = next
	return nil
}

// peerIDs returns the IDs of the nodes whose address is known.
func (d *directory) peerIDs() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.peers))
}

// address returns the last known address of a peer, or the zero value.
func (d *directory) address(id string) address {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.peers[id]
}

// gossipAddresses returns the saved gossip addresses of all other nodes.
func (d *directory) gossipAddresses() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var all []string
	for id, a := range d.peers {
		if a.Gossip != "" && id != d.identity.NodeID {
			all = append(all, a.Gossip)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// saveAddresses saves the addresses that have changed.
func (d *directory) saveAddresses(seen map[string]address) error {
	d.saving.Lock()
	defer d.saving.Unlock()
	changed, next := false, maps.Clone(d.peers)
	for id, a := range seen {
		if a.Node != "" && next[id] != a {
			next[id], changed = a, true
		}
	}
	if !changed {
		return nil
	}
	done := d.watch.Begin("save the peers' addresses")
	err := disk.WriteJSON(filepath.Join(d.path, "peers.json"), next)
	done()
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.peers = next
	return nil
}

// Close unlocks the directory.
func (d *directory) Close() error { return d.lock.Close() }

// randomID returns 128 random bits in hexadecimal.
func randomID() string {
	b := make([]byte, 16)
	rand.Read(b) // never fails (crypto/rand)
	return hex.EncodeToString(b)
}
