// Package gossip discovers nodes and their addresses with memberlist (SWIM), using packets encrypted with keys derived
// from the cluster secret. It also determines the address at which other nodes can reach this host.
//
// # Guarantees
//
//   - A running, reachable node is eventually discovered.
//   - All information comes from a holder of the cluster secret.
//   - A report (Config.Report) comes directly from the node that created it. It is never cached or relayed.
//
// # Non-guarantees
//
//   - The list of peers is only a hint. A listed node may be down, may not be the node that it claims to be, and may not
//     be a cluster member. The TLS connection proves a node's identity, and the Raft configuration defines membership.
package gossip

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// Gossip is this node's membership in the gossip pool. Its information about peers is self-reported, and is used only to
// find addresses to dial.
type Gossip struct {
	cfg        Config
	list       *memberlist.Memberlist
	keyring    *memberlist.Keyring
	self       netip.AddrPort // as advertised
	changed    chan struct{}
	duplicates chan string
	moves      chan Peer
	// network is the result of Config.Packets, or nil.
	network memberlist.Transport

	// reporting is held for reading during Config.Report, because memberlist does not wait for its streams. It guards closed.
	reporting sync.RWMutex
	closed    bool

	mu   sync.Mutex // guards the fields below
	meta []byte     // this node's encoded PeerMeta
	// peers holds the live nodes other than this one, by ID.
	peers map[string]Peer
	// overrides holds the addresses set by Follow.
	overrides map[string]Move
	// absent lists the join addresses that could not be joined. It is replaced as a whole.
	absent []Absence
	// logged holds the warnings that have been logged, because gossip repeats a conflict for as long as it lasts.
	logged map[string]bool
}

const (
	// maxLogged limits the size of Gossip.logged.
	maxLogged = 64
	// movesBuffer is the capacity of Gossip.moves. Several nodes may move at once.
	movesBuffer = 16
)

// Config configures a Gossip.
type Config struct {
	// NodeID is this node's ID. Required.
	NodeID string
	// Label is the cluster's name. It separates clusters that share a network.
	Label string
	// Listen is the host:port to bind for TCP and UDP. Port 0 selects a free port.
	Listen string
	// Advertise is the host:port announced to other nodes. Port 0 means the bound port. The default is the bound address,
	// which must then not be a wildcard.
	Advertise string
	// Keys are the encryption keys, of 32 bytes each. The first is used to encrypt. Required.
	Keys [][]byte
	// IsNodeID reports whether a string is a valid node ID. Required.
	IsNodeID func(string) bool
	// Meta is this node's initial metadata; see UpdateMeta.
	Meta PeerMeta
	// Report, if not nil, returns a message for each state exchange: at a join, in Ask, and every 5 s with a random peer. It is not
	// called after Close. Receive, if not nil, gets the other node's message, except a response to Ask, and must not block.
	Report  func() []byte
	Receive func([]byte)
	// Log receives warnings, and memberlist's messages at debug level. Required.
	Log *slog.Logger
	// Packets, if not nil, opens a transport at Listen to use instead of the host's network.
	Packets func(addr string) (memberlist.Transport, error)
}

// PeerMeta is the metadata that a node publishes. Its JSON encoding must fit in 512 bytes.
type PeerMeta struct {
	Name        string `json:"n,omitempty"` // human-readable
	NodeAddr    string `json:"a"`           // host:port of node-to-node calls
	ClusterID   string `json:"c,omitempty"` // empty until the node belongs to a cluster
	Incarnation uint64 `json:"k,omitempty"`
	MinVersion  uint32 `json:"v,omitempty"` // range of supported command versions
	MaxVersion  uint32 `json:"w,omitempty"`
	Release     string `json:"r,omitempty"`
}

// Peer is another node that gossip considers alive.
type Peer struct {
	ID         string
	GossipAddr netip.AddrPort
	PeerMeta
}

// DefaultPort is the gossip port used for addresses without one.
const DefaultPort = 7946

const (
	probeInterval     = 2 * time.Second  // between failure probes, and between gossip rounds
	joinIntervalAlone = time.Second      // between join attempts while no peer is known
	joinInterval      = 15 * time.Second // between join attempts otherwise
	lookupTimeout     = 2 * time.Second  // for resolving one name
	maxJoinAddresses  = 32               // addresses tried in one attempt
	streamTimeout     = 2 * time.Second  // for connecting to and exchanging state with one peer
)

// Open binds the sockets and starts responding to gossip. Run joins other nodes. The caller must call Close.
func Open(cfg Config) (*Gossip, error) {
	meta, err := encodeMeta(cfg.Meta)
	if err != nil {
		return nil, err
	}
	if len(cfg.Keys) == 0 {
		return nil, errors.New("gossip: Keys are required")
	}
	if cfg.IsNodeID == nil {
		return nil, errors.New("gossip: IsNodeID is required")
	}
	keyring, err := memberlist.NewKeyring(cfg.Keys, cfg.Keys[0])
	if err != nil {
		return nil, fmt.Errorf("gossip keys: %w", err)
	}
	g := &Gossip{
		cfg:        cfg,
		keyring:    keyring,
		meta:       meta,
		changed:    make(chan struct{}, 1),
		duplicates: make(chan string, 1),
		moves:      make(chan Peer, movesBuffer),
		peers:      make(map[string]Peer),
		overrides:  make(map[string]Move),
		logged:     make(map[string]bool),
	}
	mc, err := g.memberlistConfig()
	if err != nil {
		return nil, err
	}
	if cfg.Packets != nil {
		if mc.Transport, err = cfg.Packets(cfg.Listen); err != nil {
			return nil, fmt.Errorf("open gossip on %s: %w", cfg.Listen, err)
		}
		g.network = mc.Transport
	}
	if g.list, err = memberlist.Create(mc); err != nil {
		return nil, fmt.Errorf("open gossip on %s: %w", cfg.Listen, err)
	}
	local := g.list.LocalNode()
	if ip, ok := netip.AddrFromSlice(local.Addr); ok {
		g.self = netip.AddrPortFrom(ip.Unmap(), local.Port)
	}
	return g, nil
}

func (g *Gossip) memberlistConfig() (*memberlist.Config, error) {
	mc := memberlist.DefaultLANConfig()
	mc.Name = g.cfg.NodeID
	mc.Label = g.cfg.Label
	mc.Keyring = g.keyring
	mc.Delegate = delegate{g}
	mc.Events = delegate{g}
	mc.Conflict = delegate{g}
	mc.Logger = log.New(debugLog{g.cfg.Log}, "", 0)
	mc.TCPTimeout = streamTimeout
	mc.GossipInterval, mc.ProbeInterval = probeInterval, probeInterval
	mc.EnableCompression = false          // messages are tiny, and compressing needs 64 KiB tables; compressed input is still accepted
	mc.PushPullInterval = 5 * time.Second // clusters are small, and a node that moved must be found quickly
	mc.DeadNodeReclaimTime = time.Second  // a node may come back under another address
	var err error
	if mc.BindAddr, mc.BindPort, err = splitIPPort("gossip listen", g.cfg.Listen); err != nil {
		return nil, err
	}
	mc.AdvertisePort = mc.BindPort
	if g.cfg.Advertise == "" {
		if IsUnspecified(g.cfg.Listen) { // memberlist would guess
			return nil, fmt.Errorf("gossip: Advertise is required when Listen is %s", g.cfg.Listen)
		}
		return mc, nil
	}
	if mc.AdvertiseAddr, mc.AdvertisePort, err = splitIPPort("gossip advertise", g.cfg.Advertise); err != nil {
		return nil, err
	}
	return mc, nil
}

func encodeMeta(m PeerMeta) ([]byte, error) {
	b, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("gossip meta: %w", err)
	}
	if len(b) > memberlist.MetaMaxSize {
		return nil, fmt.Errorf("gossip meta is %d bytes, must be at most %d: "+
			"shorten the name (%d bytes), node address (%d) or release (%d)",
			len(b), memberlist.MetaMaxSize, len(m.Name), len(m.NodeAddr), len(m.Release))
	}
	return b, nil
}

// Addr returns the address that this node advertises.
func (g *Gossip) Addr() netip.AddrPort { return g.self }

// Peers returns the other nodes that are considered alive, sorted by ID.
func (g *Gossip) Peers() []Peer {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.SortedFunc(maps.Values(g.peers), func(a, b Peer) int { return strings.Compare(a.ID, b.ID) })
}

// Resolve returns the address for calls to a node, if the node is considered alive.
func (g *Gossip) Resolve(nodeID string) (addr string, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p, ok := g.peers[nodeID]
	if m, moved := g.overrides[nodeID]; ok && moved && m.From == p.NodeAddr {
		return m.To, true
	}
	return p.NodeAddr, ok
}

// Twins returns a channel of addresses at which another node uses this node's ID. There must be only one receiver.
// Reports may be dropped, but gossip repeats them.
func (g *Gossip) Twins() <-chan string { return g.duplicates }

// Moves returns a channel of peers that were reported at an address other than the known one. It behaves like Twins.
func (g *Gossip) Moves() <-chan Peer { return g.moves }

// Changed returns a channel that is signaled when Peers changes. Signals are coalesced, and there must be only one
// receiver.
func (g *Gossip) Changed() <-chan struct{} { return g.changed }

// UpdateMeta replaces and broadcasts this node's metadata. It waits up to 2 s for the update to be sent to a peer. The
// other peers receive it eventually.
func (g *Gossip) UpdateMeta(m PeerMeta) error {
	b, err := encodeMeta(m)
	if err != nil {
		return err
	}
	g.mu.Lock()
	g.meta = b
	g.mu.Unlock()
	if err := g.list.UpdateNode(streamTimeout); err != nil {
		return fmt.Errorf("gossip meta: %w", err)
	}
	return nil
}

// SetKeys replaces the encryption keys. All keys are accepted and the first is used to encrypt, so the other nodes must
// already accept it.
func (g *Gossip) SetKeys(keys [][]byte) error {
	if len(keys) == 0 {
		return errors.New("gossip: Keys are required")
	}
	for _, k := range keys {
		if err := g.keyring.AddKey(k); err != nil {
			return fmt.Errorf("gossip keys: %w", err)
		}
	}
	if err := g.keyring.UseKey(keys[0]); err != nil {
		return fmt.Errorf("gossip keys: %w", err)
	}
	for _, old := range g.keyring.GetKeys() {
		if !slices.ContainsFunc(keys, func(k []byte) bool { return string(k) == string(old) }) {
			if err := g.keyring.RemoveKey(old); err != nil {
				return fmt.Errorf("gossip keys: %w", err)
			}
		}
	}
	return nil
}

// Keys returns the accepted keys. The first is used to encrypt.
func (g *Gossip) Keys() [][]byte { return g.keyring.GetKeys() }

// Leave announces that this node is shutting down, so that peers need not detect it as a failure. It waits at most
// timeout. It does not remove the node from the cluster.
func (g *Gossip) Leave(timeout time.Duration) error {
	if err := g.list.Leave(timeout); err != nil {
		return fmt.Errorf("leave gossip: %w", err)
	}
	return nil
}

// Close stops gossiping. Call it after Run has returned.
func (g *Gossip) Close() error {
	g.reporting.Lock()
	g.closed = true
	g.reporting.Unlock()
	if err := g.list.Shutdown(); err != nil {
		return fmt.Errorf("close gossip: %w", err)
	}
	return nil
}

// parsePeer validates and decodes a member's name and metadata.
func (g *Gossip) parsePeer(n *memberlist.Node) (Peer, error) {
	p := Peer{ID: n.Name}
	ip, ok := netip.AddrFromSlice(n.Addr)
	if !ok || !g.cfg.IsNodeID(n.Name) {
		return Peer{}, fmt.Errorf("gossip member %q at %v: not a node", n.Name, n.Addr)
	}
	p.GossipAddr = netip.AddrPortFrom(ip.Unmap(), n.Port)
	if err := json.Unmarshal(n.Meta, &p.PeerMeta); err != nil {
		return Peer{}, fmt.Errorf("gossip member %s: meta: %w", n.Name, err)
	}
	host, port, err := net.SplitHostPort(p.NodeAddr)
	if err != nil {
		return Peer{}, fmt.Errorf("gossip member %s: node address: %w", n.Name, err)
	}
	if host == "" { // without a host, use the IP address at which the node gossips
		p.NodeAddr = net.JoinHostPort(p.GossipAddr.Addr().String(), port)
	}
	return p, nil
}

// updatePeer records that a member joined, changed or left, and signals Changed.
func (g *Gossip) updatePeer(n *memberlist.Node, alive bool) {
	if n.Name == g.cfg.NodeID {
		return
	}
	p, err := g.parsePeer(n)
	if alive && err != nil {
		if g.shouldLog(err.Error()) {
			g.cfg.Log.Warn("ignored a gossip member", "error", err)
		}
		return
	}
	g.mu.Lock()
	if alive {
		g.peers[p.ID] = p
	} else {
		delete(g.peers, n.Name)
	}
	delete(g.overrides, n.Name)
	g.mu.Unlock()
	pace.Signal(g.changed)
}

// delegate receives memberlist's callbacks. Some run under memberlist's lock, so it must never call memberlist.
type delegate struct{ g *Gossip }

func (d delegate) NodeMeta(int) []byte {
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	return d.g.meta
}

func (d delegate) NotifyJoin(n *memberlist.Node)   { d.g.updatePeer(n, true) }
func (d delegate) NotifyUpdate(n *memberlist.Node) { d.g.updatePeer(n, true) }
func (d delegate) NotifyLeave(n *memberlist.Node)  { d.g.updatePeer(n, false) }

func (delegate) NotifyMsg([]byte)                {}
func (delegate) GetBroadcasts(int, int) [][]byte { return nil }

func (d delegate) LocalState(bool) []byte {
	d.g.reporting.RLock()
	defer d.g.reporting.RUnlock()
	if d.g.closed || d.g.cfg.Report == nil {
		return nil
	}
	return d.g.cfg.Report()
}

func (d delegate) MergeRemoteState(report []byte, _ bool) {
	if d.g.cfg.Receive != nil {
		d.g.cfg.Receive(report)
	}
}

// debugLog logs memberlist's output at debug level, because memberlist reports every lost packet as an error.
type debugLog struct{ log *slog.Logger }

func (l debugLog) Write(b []byte) (int, error) {
	l.log.Debug("gossip", "says", strings.TrimSpace(string(b)))
	return len(b), nil
}
