package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/pulse"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Node is one member of a cluster, or one about to become it. It is a
// meta.Ledger. All methods are safe for concurrent use, except Lead.
//
// It owns what follows and ties it together (assemble); each part has one job and the fields that it needs for it.
type Node struct {
	cfg Config
	log *slog.Logger
	id  string
	// boot is this start of the process, began is when that was.
	boot  string
	began time.Time

	// The disk: what is on it, and who looks after it.
	storage
	disk       *disk.Watch
	space      *disk.Space
	gate       *diskGate
	spaceWatch *spaceWatch
	taken      *takenWatch

	// The network. trust is nil without Secrets, listener and host without Listen, gossip without GossipListen.
	trust     *trust.Trust
	listener  net.Listener
	host      *transport.Host
	gossip    *gossip.Gossip
	advertise string
	// misplaced is what Placed answers.
	misplaced error

	// Raft, and who leads. raft is how all code reaches it, since an install makes it anew: never keep what now answers.
	raft    *handle
	engine  *engine
	pulse   *pulse.Pulse
	leaders *ledger.Leaders
	turns   *turns

	// The ledger: how commands come to the log, and how reads are proven fresh.
	ledger  *ledger.Ledger
	reading *reading
	fresh   *freshness
	learner *learner
	locks   holdings

	// What this node does as the leader.
	term      *leaderTerm
	leading   *leading
	voting    *voting
	elections *elections
	handover  *handover
	teller    *teller

	// Who belongs to the cluster, this node among them.
	roster     *roster
	peers      *peers
	health     *health
	calls      *leaderCalls
	entry      *ownEntry
	forming    *forming
	arrival    *arrival
	membership *membership
	admission  *admission
	removal    *removal
	upgrade    *upgrade
	twins      *twins
	reports    *trustReports

	// States that are installed.
	installer *installer
	healing   *healing
	integrity *integrity

	fatal *firstError
	// ending is closed when Run begins to end.
	ending chan struct{}
	phase  *phase
}

var _ meta.Ledger = (*Node)(nil)

// Open reads the data directory, compares log and state, opens the listeners
// and starts Raft. It pairs with Close; nothing is served before Run.
func Open(ctx context.Context, cfg Config) (_ *Node, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, boot: randomID(), began: time.Now(), fatal: newFirstError(), ending: make(chan struct{}), phase: newPhase(),
		elections: &elections{}, leaders: ledger.NewLeaders(), turns: newTurns(), raft: newHandle(), fresh: &freshness{start: time.Now()},
		disk: &disk.Watch{}, space: disk.NewSpace(cfg.DataDir, cfg.MinFree, cfg.Ballast)}
	if cfg.FreeSpace != nil {
		n.space.Ask(cfg.FreeSpace)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	if n.dir, err = openDirectory(cfg.DataDir); err != nil {
		return nil, err
	}
	n.dir.watch = n.disk
	n.id = n.dir.who().NodeID
	n.log = cfg.Log.With("node", n.id)
	end := &storeEnd{cfg: &n.cfg, log: n.log}
	if err := n.openStorage(&n.cfg, n.log, n.disk, n.fatal.fail, end.fatal); err != nil {
		return nil, err
	}
	n.roster = &roster{log: n.log, raft: n.raft, state: n.state}
	n.peers = &peers{id: n.id, cfg: &n.cfg, log: n.log, dir: n.dir, raft: n.raft, roster: n.roster}
	n.gate = &diskGate{cfg: &n.cfg, log: n.log, disk: n.disk, space: n.space, stores: n.stores}
	if err := n.openNetwork(ctx); err != nil {
		return nil, err
	}
	n.assemble()
	end.taken.Store(n.taken)
	if err := n.twins.refuse(ctx); err != nil {
		return nil, err
	}
	if err := n.engine.start(); err != nil {
		return nil, err
	}
	return n, nil
}

// openNetwork opens listener, trust, transport and gossip, if there is to be a network.
func (n *Node) openNetwork(ctx context.Context) (err error) {
	if len(n.cfg.Secrets) > 0 {
		if n.trust, err = openTrust(&n.cfg, n.id, n.roster); err != nil {
			return err
		}
	}
	if n.cfg.Listen == "" {
		return nil
	}
	listener, err := n.cfg.listen(ctx, n.cfg.Listen)
	if err != nil {
		return fmt.Errorf("listen for nodes: %w", err)
	}
	n.listener = listener
	reach, err := awaitReach(ctx, &n.cfg, n.log, n.dir, listener.Addr())
	if err != nil {
		return err
	}
	for _, w := range reach.Warnings {
		n.misplaced = errors.Join(n.misplaced, errors.New(w))
	}
	n.advertise = reach.Node
	n.host, err = transport.New(transport.Config{
		NodeID: n.id, Listener: listener, Credentials: n.trust, Resolve: n.peers.resolve, Identity: n.peers.identity, Gate: n.gate.closed, Dial: n.cfg.Dial, Log: n.log,
		MaxConns: n.cfg.Share.Accepted,
		Open: []string{
			clusterv1.NodeService_Describe_FullMethodName,
			clusterv1.NodeService_Pledge_FullMethodName,
			clusterv1.NodeService_Join_FullMethodName,
		},
		Install: func(ctx context.Context, r *raft.InstallSnapshotRequest, data io.Reader) (*raft.InstallSnapshotResponse, error) {
			return n.installer.install(ctx, r, data) // there by the time that anybody calls
		},
		Snapshot:         func() (*raft.InstallSnapshotRequest, io.ReadCloser, error) { return n.healing.give() },
		HeartbeatTimeout: 2 * n.cfg.scaled(raftTimeout), VoteTimeout: 4 * n.cfg.scaled(raftTimeout), HandTimeout: n.cfg.scaled(raftTimeout) / 2, RecheckEvery: n.cfg.brisk(recheckEvery),
	})
	if err != nil {
		return err
	}
	n.peers.host = n.host
	if n.cfg.GossipListen == "" {
		return nil
	}
	n.gossip, err = gossip.Open(gossip.Config{
		NodeID: n.id, Label: n.cfg.ClusterName, Listen: n.cfg.GossipListen, Advertise: reach.Gossip,
		Keys: n.trust.GossipKeys(), IsNodeID: trust.IsNodeID, Meta: gossipMeta(&n.cfg, n.advertise, n.dir.who()), Log: n.log, Packets: n.cfg.packets,
	})
	n.peers.gossip = n.gossip
	return err
}

// raftTimeout is Raft's for heartbeats, elections and its lease: pulse says what follows from it.
const raftTimeout = 800 * time.Millisecond

// Propose is meta.Ledger's.
func (n *Node) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if err := n.integrity.trusted(); err != nil {
		return nil, err
	}
	return n.ledger.Propose(ctx, c)
}

// View is meta.Ledger's.
func (n *Node) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	return n.reading.view(ctx, read, fn)
}

// Wait returns once this node's own state has an index. It asks nobody.
func (n *Node) Wait(ctx context.Context, index uint64) error { return n.state.Wait(ctx, index) }

// ID is the node's id: random, made with the data directory.
func (n *Node) ID() string { return n.id }

// ClusterID is the id of the cluster that this node belongs to, from its
// directory; empty before it has founded or joined one.
func (n *Node) ClusterID() string { return n.dir.who().ClusterID }

// Trust is what the node shows and accepts; nil without Secrets.
func (n *Node) Trust() *trust.Trust { return n.trust }

// Transport is where cmd registers further services before Run; nil without a listener.
func (n *Node) Transport() *transport.Host { return n.host }

// Gossip knows which nodes are in sight; nil where the node takes no part in it.
func (n *Node) Gossip() *gossip.Gossip { return n.gossip }

// Addresses are those that other nodes are told; empty without a listener or gossip.
func (n *Node) Addresses() (node, gossip string) {
	if n.gossip != nil {
		gossip = n.gossip.Addr().String()
	}
	return n.advertise, gossip
}

// System is the row about the cluster in this node's own state.
func (n *Node) System() (*metav1.System, error) {
	return systemOf(n.state)
}

// State answers the index that the state has reached and its hash there (META-9).
func (n *Node) State() (applied uint64, hash []byte) {
	index, sum := n.state.Hash()
	return index, sum
}
