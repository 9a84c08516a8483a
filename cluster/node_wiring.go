package cluster

import (
	"time"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/pulse"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// assemble creates and connects the node's components. It starts nothing, and Raft does not exist yet.
func (n *Node) assemble() {
	cfg := &n.cfg
	n.integrity = &integrity{id: n.id}
	n.term = &leaderTerm{id: n.id, cfg: cfg, raft: n.raft, state: n.state, logs: n.logs, space: n.space,
		checkNotDiverged: n.integrity.checkNotDiverged}
	n.health = &memberHealth{id: n.id, raft: n.raft, applied: n.applied, roster: n.roster, elections: n.elections,
		space: n.Space, peers: n.peers}
	n.transfer = &leadershipTransfer{id: n.id, cfg: cfg, log: n.log, raft: n.raft, roster: n.roster, leaders: n.leaders,
		peers: n.peers, term: n.term, health: n.health, host: n.host}
	n.handover = &handover{leadershipTransfer: n.transfer}
	n.assembleLedger(cfg)
	n.assembleMembers(cfg)
	n.assembleDisk(cfg)
	n.assembleLeader(cfg)
	if n.host == nil {
		return
	}
	clusterv1.RegisterNodeServiceServer(n.host.Registrar(), &service{cfg: cfg, began: n.began, dir: n.dir,
		raft: n.raft, applied: n.applied, state: n.state, space: n.space, leaders: n.leaders, peers: n.peers,
		registration: n.registration, health: n.health, ledger: n.ledger, term: n.term, upgrade: n.upgrade,
		transfer: n.transfer, admission: n.admission, removal: n.removal, membership: n.membership,
		reports: n.reports, handover: n.handover})
}

// assembleLedger creates the components of the write and read paths.
func (n *Node) assembleLedger(cfg *Config) {
	n.upgrade = &upgrade{id: n.id, cfg: cfg, log: n.log, raft: n.raft, roster: n.roster, term: n.term,
		ledger: n, state: n.state}
	n.learner = &commitLearner{applied: n.applied, logs: n.logs, host: n.host,
		pending: make(chan transport.Commit, maxPendingCommits)}
	n.ledger = ledger.New(ledger.Config{NodeID: n.id, BootID: n.boot, Leaders: n.leaders, Peer: n.peers.client,
		Apply: n.raft.apply, Stamp: n.term.stamp, Admit: n.term.checkSpace, Permit: n.upgrade.permit, Wait: n.state.Wait,
		OwnIndex: n.term.readIndex, Term: func() uint64 { return n.raft.current().CurrentTerm() },
		Learn: n.learner.learn, Hold: cfg.Hold, Metrics: cfg.Metrics, Tracer: cfg.Tracer})
	n.reader = &stateReader{cfg: cfg, state: n.state, applied: n.applied, index: n.ledger.Index, fresh: n.fresh,
		roundTime: n.ledger.RoundTime, checkNotDiverged: n.integrity.checkNotDiverged}
	n.saver = &confirmationSaver{cfg: cfg, log: n.log, dir: n.dir, space: n.space, reader: n.reader}
}

// assembleMembers creates the components that track and change membership.
func (n *Node) assembleMembers(cfg *Config) {
	n.leaderCalls = &leaderCalls{self: n.id, leaders: n.leaders, peers: n.peers}
	n.removal = &removal{id: n.id, log: n.log, raft: n.raft, roster: n.roster,
		health: n.health, leaderCalls: n.leaderCalls, term: n.term, transfer: n.transfer, ledger: n,
		changing: make(chan struct{}, 1)}
	n.admission = &admission{id: n.id, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft, roster: n.roster,
		leaders: n.leaders, peers: n.peers, health: n.health, term: n.term, upgrade: n.upgrade, ledger: n}
	n.registration = &registration{id: n.id, boot: n.boot, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft,
		roster: n.roster, trust: n.trust, gossip: n.gossip, advertise: n.advertise, addresses: n.Addresses,
		admission: n.admission, reader: n.reader, ledger: n}
	n.bootstrapper = &bootstrapper{id: n.id, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft, peers: n.peers,
		gossip: n.gossip, advertise: n.advertise, registration: n.registration, phase: n.phase}
	n.joinReadiness = &joinReadiness{id: n.id, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft, roster: n.roster,
		leaders: n.leaders, health: n.health, fresh: n.fresh, phase: n.phase}
	n.membership = &membership{began: time.Now(), id: n.id, cfg: cfg, dir: n.dir, raft: n.raft, roster: n.roster,
		leaders: n.leaders, host: n.host, gossip: n.gossip, peers: n.peers, term: n.term, reader: n.reader,
		removal: n.removal, comparing: &n.reporter.comparing}
	n.peerCheck = &peerCheck{cfg: cfg, log: n.log, dir: n.dir, roster: n.roster, peers: n.peers, reporter: n.reporter,
		membership: n.membership, gossip: n.gossip, boots: n.boots, addresses: n.Addresses}
	n.reports = &trustReports{id: n.id, log: n.log, raft: n.raft, roster: n.roster, peers: n.peers,
		host: n.host, trust: n.trust, state: n.state, tokens: cfg.Tokens, began: n.began}
	if n.trust != nil {
		n.reports.initialSecrets = n.trust.SecretIDs()
	}
}

// assembleDisk creates the components that monitor the disk, run Raft and install snapshots.
func (n *Node) assembleDisk(cfg *Config) {
	n.dirWatch = &dataDirWatch{id: n.id, cfg: cfg, log: n.log, dir: n.dir, stores: n.stores, disk: n.disk,
		space: n.space, raft: n.raft, roster: n.roster, transfer: n.transfer}
	n.spaceWatch = &spaceWatch{cfg: cfg, log: n.log, raft: n.raft, disk: n.disk, space: n.space,
		dirWatch: n.dirWatch, transfer: n.transfer, health: n.health}
	applying := make(chan struct{}, 1)
	n.lifecycle = &raftLifecycle{id: n.id, cfg: cfg, log: n.log, raft: n.raft, state: n.state, logs: n.logs,
		outgoing: n.outgoing, space: n.space, fatal: n.fatal, host: n.host, applying: applying}
	n.pulse = pulse.New(pulse.Config{Timeout: cfg.scaleTimeout(raftTimeout), Raft: n.raft.current, Reload: n.raft.reload,
		Stands: n.lifecycle.checkMayCampaign, Gone: n.peers.hasExited, Log: n.logs})
	n.lifecycle.pulse = n.pulse
	n.commitNotifier = &commitNotifier{id: n.id, cfg: cfg, log: n.log, raft: n.raft, logs: n.logs, host: n.host,
		applying: applying}
	n.installer = &installer{id: n.id, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft, applied: n.applied,
		state: n.state, stores: n.stores, logs: n.logs, space: n.space, host: n.host, lifecycle: n.lifecycle,
		fatal: n.fatal}
	n.repair = &stateRepair{id: n.id, cfg: cfg, log: n.log, raft: n.raft, applied: n.applied, state: n.state,
		logs: n.logs, outgoing: n.outgoing, leaders: n.leaders, peers: n.peers, host: n.host,
		transfer: n.transfer, installer: n.installer, integrity: n.integrity}
}

// assembleLeader creates the leader loop and the built-in leader jobs.
func (n *Node) assembleLeader(cfg *Config) {
	n.voterJob = &voterJob{id: n.id, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft, roster: n.roster,
		health: n.health, removal: n.removal, transfer: n.transfer, host: n.host}
	book := &addressBookJob{cfg: cfg, log: n.log, raft: n.raft, roster: n.roster, removal: n.removal}
	expiry := &expiryJob{id: n.id, cfg: cfg, ledger: n}
	clock := &clockJob{id: n.id, cfg: cfg, state: n.state, term: n.term, ledger: n}
	n.leaderLoop = &leaderLoop{
		id:            n.id,
		cfg:           cfg,
		log:           n.log,
		dir:           n.dir,
		raft:          n.raft,
		state:         n.state,
		leaderChanges: n.leaderChanges,
		pulse:         n.pulse,
		elections:     n.elections,
		term:          n.term,
		jobs: []Duty{
			{Name: "voters", Run: n.voterJob.run}, {Name: "address-book", Run: book.run}, {Name: "upgrade", Run: n.upgrade.run},
			{Name: "expiry", Run: expiry.run}, {Name: "clock", Run: clock.run}, {Name: "upgrade-check", Run: n.upgrade.reportFindings},
		},
	}
}
