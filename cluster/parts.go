package cluster

import (
	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/pulse"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// assemble makes the parts and ties them together; nothing runs yet, and Raft is not there.
func (n *Node) assemble() {
	cfg := &n.cfg
	n.integrity = &integrity{id: n.id}
	n.term = &leaderTerm{id: n.id, cfg: cfg, raft: n.raft, state: n.state, logs: n.logs, space: n.space,
		trusted: n.integrity.trusted}
	n.handover = &handover{id: n.id, cfg: cfg, log: n.log, raft: n.raft, roster: n.roster, leaders: n.leaders,
		peers: n.peers, term: n.term, host: n.host}
	n.assembleLedger(cfg)
	n.assembleMembers(cfg)
	n.assembleDisk(cfg)
	n.assembleLeading(cfg)
	if n.host == nil {
		return
	}
	clusterv1.RegisterNodeServiceServer(n.host.Registrar(), &service{cfg: cfg, began: n.began, dir: n.dir,
		raft: n.raft, applied: n.applied, state: n.state, space: n.space, leaders: n.leaders, peers: n.peers,
		entry: n.entry, health: n.health, ledger: n.ledger, term: n.term, upgrade: n.upgrade,
		handover: n.handover, admission: n.admission, removal: n.removal, membership: n.membership,
		reports: n.reports})
}

// assembleLedger makes what takes commands to the log, and what proves reads fresh.
func (n *Node) assembleLedger(cfg *Config) {
	n.upgrade = &upgrade{id: n.id, cfg: cfg, log: n.log, raft: n.raft, roster: n.roster, term: n.term,
		ledger: n}
	n.learner = &learner{applied: n.applied, logs: n.logs, host: n.host,
		lessons: make(chan transport.Commit, lessonsMost)}
	n.ledger = ledger.New(ledger.Config{NodeID: n.id, BootID: n.boot, Leaders: n.leaders, Peer: n.peers.service,
		Apply: n.raft.apply, Stamp: n.term.stamp, Permit: n.upgrade.permit, Wait: n.state.Wait,
		OwnIndex: n.term.readIndex, Term: func() uint64 { return n.raft.now().CurrentTerm() },
		Learn: n.learner.learn, Hold: cfg.Hold, Metrics: cfg.Metrics})
	n.reading = &reading{cfg: cfg, state: n.state, applied: n.applied, index: n.ledger.Index, fresh: n.fresh,
		trusted: n.integrity.trusted}
}

// assembleMembers makes what knows and changes who belongs to the cluster.
func (n *Node) assembleMembers(cfg *Config) {
	n.calls = &leaderCalls{self: n.id, leaders: n.leaders, peers: n.peers}
	n.health = &health{id: n.id, raft: n.raft, applied: n.applied, roster: n.roster, elections: n.elections,
		space: n.Space, peers: n.peers}
	n.removal = &removal{id: n.id, log: n.log, raft: n.raft, applied: n.applied, roster: n.roster,
		health: n.health, calls: n.calls, term: n.term, handover: n.handover, ledger: n,
		changing: make(chan struct{}, 1)}
	n.admission = &admission{id: n.id, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft, roster: n.roster,
		leaders: n.leaders, peers: n.peers, health: n.health, term: n.term, upgrade: n.upgrade, ledger: n}
	n.entry = &ownEntry{id: n.id, boot: n.boot, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft,
		roster: n.roster, trust: n.trust, gossip: n.gossip, advertise: n.advertise, addresses: n.Addresses,
		admission: n.admission, reading: n.reading, ledger: n}
	n.forming = &forming{id: n.id, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft, peers: n.peers,
		gossip: n.gossip, advertise: n.advertise, entry: n.entry, phase: n.phase}
	n.arrival = &arrival{id: n.id, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft, roster: n.roster,
		leaders: n.leaders, health: n.health, fresh: n.fresh, phase: n.phase}
	n.membership = &membership{id: n.id, cfg: cfg, dir: n.dir, raft: n.raft, roster: n.roster,
		leaders: n.leaders, host: n.host, gossip: n.gossip, peers: n.peers, term: n.term, reading: n.reading,
		removal: n.removal}
	n.twins = &twins{id: n.id, boot: n.boot, began: n.began, log: n.log, dir: n.dir, roster: n.roster,
		peers: n.peers, host: n.host, gossip: n.gossip, advertise: n.advertise, addresses: n.Addresses}
	n.reports = &trustReports{id: n.id, log: n.log, raft: n.raft, roster: n.roster, peers: n.peers,
		host: n.host, trust: n.trust, state: n.state, tokens: cfg.Tokens, began: n.began}
	if n.trust != nil {
		n.reports.first = n.trust.SecretIDs()
	}
}

// assembleDisk makes what looks after the disk, and what replaces the state on it.
func (n *Node) assembleDisk(cfg *Config) {
	n.taken = &takenWatch{id: n.id, cfg: cfg, log: n.log, dir: n.dir, stores: n.stores, disk: n.disk,
		space: n.space, raft: n.raft, roster: n.roster, handover: n.handover}
	n.spaceWatch = &spaceWatch{cfg: cfg, log: n.log, raft: n.raft, disk: n.disk, space: n.space,
		taken: n.taken, handover: n.handover}
	applying := make(chan struct{}, 1)
	n.engine = &engine{id: n.id, cfg: cfg, log: n.log, raft: n.raft, state: n.state, logs: n.logs,
		outgoing: n.outgoing, space: n.space, fatal: n.fatal, host: n.host, applying: applying}
	n.pulse = pulse.New(pulse.Config{Timeout: cfg.scaled(raftTimeout), Raft: n.raft.now, Reload: n.raft.reload,
		Stands: n.engine.stands, Gone: n.peers.gone})
	n.engine.pulse = n.pulse
	n.teller = &teller{id: n.id, cfg: cfg, log: n.log, raft: n.raft, logs: n.logs, host: n.host,
		applying: applying}
	n.installer = &installer{id: n.id, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft, applied: n.applied,
		state: n.state, stores: n.stores, logs: n.logs, space: n.space, host: n.host, engine: n.engine,
		fatal: n.fatal}
	n.healing = &healing{id: n.id, cfg: cfg, log: n.log, raft: n.raft, applied: n.applied, state: n.state,
		logs: n.logs, outgoing: n.outgoing, leaders: n.leaders, peers: n.peers, host: n.host,
		handover: n.handover, installer: n.installer, integrity: n.integrity}
}

// assembleLeading makes what leads, with the built-in duties.
func (n *Node) assembleLeading(cfg *Config) {
	n.voting = &voting{id: n.id, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft, roster: n.roster,
		health: n.health, removal: n.removal, handover: n.handover, host: n.host}
	book := &bookkeeper{cfg: cfg, log: n.log, raft: n.raft, roster: n.roster, removal: n.removal}
	tidy := &tidier{id: n.id, cfg: cfg, ledger: n}
	clock := &clockDuty{id: n.id, cfg: cfg, state: n.state, term: n.term, ledger: n}
	n.leading = &leading{id: n.id, cfg: cfg, log: n.log, dir: n.dir, raft: n.raft, state: n.state, turns: n.turns, pulse: n.pulse,
		elections: n.elections, term: n.term, duties: []Duty{
			{Name: "voters", Run: n.voting.run}, {Name: "book", Run: book.run}, {Name: "upgrade", Run: n.upgrade.run},
			{Name: "tidy", Run: tidy.run}, {Name: "clock", Run: clock.run},
		}}
}
