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

// Node is a member of a cluster, or a node that is about to become one. It implements meta.Ledger. All methods except
// Lead and AfterLook are safe for concurrent use.
//
// Node owns the components below, which assemble creates and connects.
type Node struct {
	cfg Config
	log *slog.Logger
	id  string
	// boot identifies this start of the process, and is the last of boots. began is the start time.
	boot  string
	boots bootHistory
	began time.Time

	// Storage and disk monitoring.
	storage
	disk       *disk.Watch
	space      *disk.Space
	gate       *diskGate
	spaceWatch *spaceWatch
	dirWatch   *dataDirWatch

	// Networking. trust is nil without Secrets, listener and host without Listen, and gossip without GossipListen.
	trust     *trust.Trust
	listener  net.Listener
	host      *transport.Host
	gossip    *gossip.Gossip
	advertise string
	// advertiseErr is the result of Placed.
	advertiseErr error

	// Raft and leader tracking. All code accesses Raft through the handle, because a snapshot install replaces the
	// instance.
	raft          *raftHandle
	lifecycle     *raftLifecycle
	pulse         *pulse.Pulse
	leaders       *ledger.Leaders
	leaderChanges *notifier
	handover      *handover

	// Writes, reads and locks.
	ledger  *ledger.Ledger
	reader  *stateReader
	fresh   *freshness
	saver   *confirmationSaver
	learner *commitLearner
	locks   lockRenewals

	// Leader-only components.
	term           *leaderTerm
	leaderLoop     *leaderLoop
	voterJob       *voterJob
	elections      *elections
	transfer       *leadershipTransfer
	commitNotifier *commitNotifier

	// Membership.
	roster        *roster
	peers         *peers
	health        *memberHealth
	leaderCalls   *leaderCalls
	registration  *registration
	bootstrapper  *bootstrapper
	joinReadiness *joinReadiness
	membership    *membership
	admission     *admission
	removal       *removal
	upgrade       *upgrade
	reporter      *reporter
	peerCheck     *peerCheck
	reports       *trustReports

	// Snapshot installs and divergence repair.
	installer *installer
	repair    *stateRepair
	integrity *integrity

	fatal *firstError
	// ending is closed when Run begins to shut down.
	ending chan struct{}
	phase  *phase

	// wrapJob is set by WrapJobs.
	wrapJob func(Duty) Duty
}

var _ meta.Ledger = (*Node)(nil)

// Open reads the data directory, checks the log against the state, opens the listeners, asks the peers (CLUSTER-5) and starts
// Raft. The node serves nothing until Run is called. The caller must call Close.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	n, err := openNode(ctx, cfg)
	if !errors.Is(err, errJoinInstead) {
		return n, err
	}
	folder, err := moveRestoreAside(cfg.DataDir)
	if err != nil {
		return nil, fmt.Errorf("move the restored state aside, because %w: %w", errJoinInstead, err)
	}
	cfg.Log.Warn("joining the cluster of the nodes in cluster.join; the restored state is not used, and can be deleted", "folder", folder)
	return openNode(ctx, cfg)
}

func openNode(ctx context.Context, cfg Config) (_ *Node, err error) {
	n := &Node{
		cfg:           cfg,
		began:         time.Now(),
		fatal:         newFirstError(),
		ending:        make(chan struct{}),
		phase:         newPhase(),
		elections:     &elections{},
		leaders:       ledger.NewLeaders(),
		leaderChanges: newNotifier(),
		raft:          newRaftHandle(),
		fresh:         &freshness{start: time.Now()},
		disk:          &disk.Watch{},
		space:         disk.NewSpace(cfg.DataDir, cfg.MinFree, cfg.Ballast),
	}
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
	n.id = n.dir.currentIdentity().NodeID
	n.log = cfg.Log.With("node", n.id)
	onFatal := &fatalHandler{cfg: &n.cfg, log: n.log}
	if err := n.openStorage(&n.cfg, n.log, n.disk, n.fatal.fail, onFatal.fatal); err != nil {
		return nil, err
	}
	n.roster = &roster{log: n.log, raft: n.raft, state: n.state}
	n.peers = &peers{id: n.id, cfg: &n.cfg, log: n.log, dir: n.dir, raft: n.raft, roster: n.roster}
	n.gate = &diskGate{cfg: &n.cfg, log: n.log, disk: n.disk, space: n.space, stores: n.stores}
	if err := n.openReporter(); err != nil {
		return nil, err
	}
	if err := n.openNetwork(ctx); err != nil {
		return nil, err
	}
	n.assemble()
	n.saver.restore()
	onFatal.dirWatch.Store(n.dirWatch)
	if err := n.peerCheck.checkAtStart(ctx); err != nil {
		return nil, err
	}
	if err := n.lifecycle.start(); err != nil {
		return nil, err
	}
	return n, nil
}

// openReporter chooses the boot ID, and creates the reporter, which gossip calls as soon as it opens.
func (n *Node) openReporter() error {
	earlier, err := n.dir.loadBoots()
	if err != nil {
		return err
	}
	n.boots = earlier.withNewBoot()
	n.boot = n.boots.latest()
	initial, err := n.summarizeLog()
	if err != nil {
		return err
	}
	n.reporter = &reporter{id: n.id, boot: n.boot, dir: n.dir, raft: n.raft, roster: n.roster, fresh: n.fresh, applied: n.applied,
		initial: initial, saved: n.dir.loadProgress(), received: make(chan peerReport, reportsBuffer), progress: map[string]uint64{}}
	n.reporter.changed, err = n.lastChange(initial.lastIndex)
	return err
}

// openNetwork sets up trust, the listener, the transport and gossip, as far as they are configured.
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
	reach, err := awaitAdvertised(ctx, &n.cfg, n.log, n.dir, listener.Addr())
	if err != nil {
		return err
	}
	for _, w := range reach.Warnings {
		n.advertiseErr = errors.Join(n.advertiseErr, errors.New(w))
	}
	n.advertise, n.reporter.address = reach.Node, reach.Node
	n.host, err = transport.New(transport.Config{
		NodeID:      n.id,
		Listener:    listener,
		Credentials: n.trust,
		Resolve:     n.peers.resolve,
		Identity:    n.peers.identity,
		Gate:        n.gate.checkWritable,
		Accept:      n.peers.checkMayFollow,
		Dial:        n.cfg.Dial,
		Log:         n.log,
		MaxConns:    n.cfg.Share.Accepted,
		Open: []string{
			clusterv1.NodeService_Describe_FullMethodName,
			clusterv1.NodeService_Pledge_FullMethodName,
			clusterv1.NodeService_Join_FullMethodName,
		},
		Install: func(ctx context.Context, r *raft.InstallSnapshotRequest, data io.Reader) (*raft.InstallSnapshotResponse, error) {
			return n.installer.install(ctx, r, data) // installer is set before the transport serves requests
		},
		Snapshot:         func() (*raft.InstallSnapshotRequest, io.ReadCloser, error) { return n.repair.openSnapshot() },
		HeartbeatTimeout: 2 * n.cfg.scaleTimeout(raftTimeout),
		VoteTimeout:      4 * n.cfg.scaleTimeout(raftTimeout),
		HandTimeout:      n.cfg.scaleTimeout(raftTimeout) / 2,
		RecheckEvery:     n.cfg.scaleInterval(recheckInterval),
	})
	if err != nil {
		return err
	}
	n.reporter.transport = n.host.Raft()
	n.peers.host = n.host
	if n.cfg.GossipListen == "" {
		return nil
	}
	n.gossip, err = gossip.Open(gossip.Config{
		NodeID:    n.id,
		Label:     n.cfg.ClusterName,
		Listen:    n.cfg.GossipListen,
		Advertise: reach.Gossip,
		Keys:      n.trust.GossipKeys(),
		IsNodeID:  trust.IsNodeID,
		Meta:      gossipMeta(&n.cfg, n.advertise, n.dir.currentIdentity()),
		Log:       n.log,
		Report:    n.reporter.encode,
		Receive:   n.reporter.receive,
		Packets:   n.cfg.packets,
	})
	n.peers.gossip = n.gossip
	return err
}

// raftTimeout is Raft's heartbeat, election and leader lease timeout. Package pulse describes its effects.
const raftTimeout = 800 * time.Millisecond

// Propose implements meta.Ledger.
func (n *Node) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if err := n.integrity.checkNotDiverged(); err != nil {
		return nil, err
	}
	// The leader cannot check this, because its release may be older.
	if err := meta.CheckOptions(c, n.roster.version()); err != nil {
		return nil, err
	}
	return n.ledger.Propose(ctx, c)
}

// View implements meta.Ledger.
func (n *Node) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	return n.reader.view(ctx, read, fn)
}

// Wait blocks until the local state has reached index. It does not contact other nodes.
func (n *Node) Wait(ctx context.Context, index uint64) error { return n.state.Wait(ctx, index) }

// ID returns the node's ID, which is generated randomly when the data directory is created.
func (n *Node) ID() string { return n.id }

// ClusterID returns the cluster ID from the data directory. It is empty until the node has bootstrapped or joined a
// cluster.
func (n *Node) ClusterID() string { return n.dir.currentIdentity().ClusterID }

// Trust returns the node's certificates and trusted CAs, or nil without Secrets.
func (n *Node) Trust() *trust.Trust { return n.trust }

// Transport returns the node-to-node server, or nil without a listener. Register further services on it before Run.
func (n *Node) Transport() *transport.Host { return n.host }

// Gossip returns the node's peer discovery, or nil if gossip is disabled.
func (n *Node) Gossip() *gossip.Gossip { return n.gossip }

// Addresses returns the advertised node and gossip addresses. Each is empty if its listener is not configured.
func (n *Node) Addresses() (node, gossip string) {
	if n.gossip != nil {
		gossip = n.gossip.Addr().String()
	}
	return n.advertise, gossip
}

// System returns the row of the local state that describes the cluster.
func (n *Node) System() (*metav1.System, error) {
	return systemOf(n.state)
}

// State returns the applied index and the state's hash at that index (META-9).
func (n *Node) State() (applied uint64, hash []byte) {
	index, sum := n.state.Hash()
	return index, sum
}
