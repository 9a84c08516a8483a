package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// statusTimeout limits a status request to one member.
const statusTimeout = 500 * time.Millisecond

// distantStatusTimeout replaces statusTimeout for a member in another region. A request on a new connection takes four round trips.
const distantStatusTimeout = 1500 * time.Millisecond

// Status is a node's view of itself and its cluster.
type Status struct {
	NodeID string
	// Phase describes what the node is waiting for. It is empty once the state was confirmed fresh and, on a newly joined
	// node, no voter changes are pending.
	Phase       string
	ClusterID   string
	Epoch       string
	Incarnation uint64
	// Version is the cluster's command version (META-7), or 0 if it is not known yet.
	Version uint32
	// LeaderID is empty while no leader is known.
	LeaderID string
	Term     uint64
	// Applied, Committed and LastLog are this node's applied index, commit index and last log index.
	Applied, Committed, LastLog uint64
	// QueueBytes is the size of the commands on this node that wait to be appended or forwarded.
	QueueBytes int64
	// Panics counts the commands that panicked in this node's state machine since it was opened. Each is a bug (META-2).
	Panics uint64
	// Fresh is the time since the state was last confirmed fresh. It is negative if that has not happened since the
	// start.
	Fresh time.Duration
	// FailureTolerance is how many more voters may fail before writes stop. It is -1 if the quorum is lost.
	FailureTolerance int
	Members          []Member
	// Missing describes, for operators, other nodes that gossip should have discovered but has not.
	Missing []string
	// Elections are the latest elections that the reachable members have won, newest first.
	Elections []Election
}

// Member is one node of the Raft configuration.
type Member struct {
	// Node is the address book row. If there is no row yet, only the ID is set.
	*metav1.Node
	Voter, Leader bool
	// Reachable is true if the member responded. Contact is the duration of that request.
	Reachable bool
	Contact   time.Duration
	// Problem explains, for operators, why the member did not respond.
	Problem string
	// Heard is the time since the member's last contact with a leader. It is negative if it had none or did not respond.
	Heard time.Duration
	// Applied is the member's applied index, and Lag is how far that is behind this node's.
	Applied, Lag uint64
	// DiskSize and DiskFree describe the file system of the member's data directory, in bytes. A size of 0 means unknown.
	DiskSize, DiskFree int64
	LowOnSpace         bool
	elections          []Election
	// leaving is true if the member has asked to leave the cluster.
	leaving bool
	// lacksStore is true if the member cannot use the layer store.
	lacksStore bool
}

// LacksStore reports whether the member has reported that it cannot use the layer store.
func (m Member) LacksStore() bool { return m.lacksStore }

// Status queries every member, for at most half a second. Members that do not respond are listed as unreachable.
func (n *Node) Status(ctx context.Context) Status {
	ident, r := n.dir.currentIdentity(), n.raft.current()
	leader, _ := n.leaders.Now()
	s := Status{NodeID: n.id, ClusterID: ident.ClusterID, Incarnation: ident.Incarnation, LeaderID: leader,
		Term: r.CurrentTerm(), Applied: n.applied(), Committed: r.CommitIndex(), LastLog: r.LastIndex(),
		QueueBytes: n.ledger.Waiting(), Panics: n.state.Panics(), Fresh: -1}
	if system, err := n.System(); err == nil { // a new state has no System row yet
		s.Epoch, s.Version = system.GetEpoch(), system.GetVersion()
	}
	age, confirmed := n.fresh.age()
	if confirmed {
		s.Fresh = age
	}
	if !confirmed || ident.Newcomer {
		s.Phase = n.phase.get()
	}
	s.Members = n.health.members(ctx, leader)
	if n.gossip != nil && ident.ClusterID != "" { // otherwise Phase lists them
		s.Missing = explainAbsences(s.Members, n.gossip.Missing())
	}
	s.Elections = latestElections(s.Members)
	s.FailureTolerance = toleranceOf(s.Members, leader != "")
	return s
}

// toleranceOf returns Status.FailureTolerance. A voter that is low on space is part of the quorum, but cannot replace the leader.
func toleranceOf(members []Member, hasLeader bool) int {
	up, electable, all := 0, 0, 0
	for _, m := range members {
		if !m.Voter {
			continue
		}
		all++
		if m.followsLeader() || (!hasLeader && m.Reachable) {
			up++
		}
		if m.isElectable() {
			electable++
		}
	}
	if failureTolerance(up, all) < 0 {
		return -1
	}
	return max(failureTolerance(electable, all), 0)
}

// followsLeader reports whether the member responds and has recent contact with the leader.
func (m Member) followsLeader() bool { return m.Reachable && m.Heard >= 0 && m.Heard < maxReadyAge }

// isElectable reports whether the member, as a voter, adds to the failure tolerance. Contact with the leader is not enough: a node with
// a full disk still applies entries, but rejects heartbeats and votes.
func (m Member) isElectable() bool { return m.followsLeader() && !m.LowOnSpace }

// isHealthy reports whether a change of the voters or of the leader may rely on the member.
func (m Member) isHealthy() bool { return m.isElectable() && m.Lag <= maxHealthyLag }

// Started reports whether the state was confirmed fresh since the node started. It does not wait for a new node's
// promotion.
func (n *Node) Started() bool {
	_, confirmed := n.fresh.age()
	return confirmed
}

// Ready returns nil if the node can serve requests: its state was recently confirmed fresh and, if it has just joined, no
// voter changes are pending. Otherwise Ready immediately returns the reason.
func (n *Node) Ready(context.Context) error {
	if err := n.gate.checkWritable(); err != nil {
		return fmt.Errorf("not ready: %w", err)
	}
	if err := n.space.Low(); err != nil && !n.spaceWatch.staysReady() {
		return fmt.Errorf("not ready: %w", err)
	}
	if err := n.integrity.checkNotDiverged(); err != nil {
		return fmt.Errorf("not ready: %w", err)
	}
	age, confirmed := n.fresh.age()
	if !confirmed {
		return fmt.Errorf("not ready: %s", n.phase.get())
	}
	if age > maxReadyAge {
		return fmt.Errorf("not ready: no read index for %v: there is no quorum, or this node is disconnected or catching up",
			age.Round(time.Second))
	}
	if n.dir.currentIdentity().Newcomer {
		return fmt.Errorf("not ready: %s", n.phase.get())
	}
	return nil
}

// defectsInterval is how often a node checks for commands that panicked in its state machine.
const defectsInterval = 5 * time.Second

// watchDefects logs the commands that panicked (META-2). The error that each sender received names the log index, which
// the log line repeats.
func watchDefects(ctx context.Context, cfg *Config, log *slog.Logger, state *meta.State) error {
	logged, begun := uint64(0), false
	for ; ctx.Err() == nil; cfg.waitInterval(ctx, defectsInterval) {
		all, err := state.Defects()
		if err != nil {
			log.Warn("failed to read the internal errors recorded in the state", "error", err)
			continue
		}
		if !begun && len(all) > 0 {
			logged = all[len(all)-1].GetIndex() // these were logged before this start
		}
		begun = true
		logged = logDefects(log, all, logged)
	}
	return nil
}

// logDefects logs the defects above index logged, and returns the highest index.
func logDefects(log *slog.Logger, all []*metav1.Defect, logged uint64) uint64 {
	last := logged
	for _, d := range all {
		if d.GetIndex() <= logged {
			continue
		}
		last = max(last, d.GetIndex())
		log.Error("a command hit a bug in Pontoon and was rejected on every node; it changed nothing: please report this line",
			"index", d.GetIndex(), "command", d.GetCommand(), "says", d.GetMessage())
	}
	return last
}
