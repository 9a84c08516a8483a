package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// statusTimeout ends the question to one member.
const statusTimeout = 500 * time.Millisecond

// Status is where a node stands, as it sees it.
type Status struct {
	NodeID string
	// Phase is what the node waits for; empty once it has proven its state fresh and, as a newcomer, has settled.
	Phase       string
	ClusterID   string
	Epoch       string
	Incarnation uint64
	// Version is the cluster's command version (META-7), 0 before it is known.
	Version uint32
	// LeaderID is empty while no leader is known.
	LeaderID string
	Term     uint64
	// Applied is the index of this node's state, Committed what it knows to be committed, LastLog the end of its log.
	Applied, Committed, LastLog uint64
	// QueueBytes are the commands that wait on this node for the log or for the leader.
	QueueBytes int64
	// Panics counts the commands that panicked in this node's state since it was opened: each is a defect (META-2).
	Panics uint64
	// Fresh is how long ago the state was last proven to be fresh; negative: never since the start.
	Fresh time.Duration
	// FailureTolerance is how many more voters may fail before writes stop; -1: they have stopped.
	FailureTolerance int
	Members          []Member
	// Missing is who else should be in sight and is not, and why, for people.
	Missing []string
	// Elections are the latest, as the members remember them that won them and answer now; the last one first.
	Elections []Election
}

// Member is one node of the Raft configuration.
type Member struct {
	// Node is from the address book; of a node that is not there yet only the id is set.
	*metav1.Node
	Voter, Leader bool
	// Reachable: it answered now. Contact is how long the answer took.
	Reachable bool
	Contact   time.Duration
	// Problem is why it did not answer, for people.
	Problem string
	// Heard is how long ago it last heard from a leader; negative: never, or it did not answer.
	Heard time.Duration
	// Applied is its state's index, Lag what it lacks of this node's.
	Applied, Lag uint64
	// DiskSize and DiskFree are bytes of the file system of its data directory; a size of 0 is not known.
	DiskSize, DiskFree int64
	LowOnSpace         bool
	elections          []Election
}

// Status asks every member, for at most half a second; members that do not answer are listed as such.
func (n *Node) Status(ctx context.Context) Status {
	who, r := n.dir.who(), n.raft.now()
	leader, _ := n.leaders.Now()
	s := Status{NodeID: n.id, ClusterID: who.ClusterID, Incarnation: who.Incarnation, LeaderID: leader,
		Term: r.CurrentTerm(), Applied: n.applied(), Committed: r.CommitIndex(), LastLog: r.LastIndex(),
		QueueBytes: n.ledger.Waiting(), Panics: n.state.Panics(), Fresh: -1}
	if system, err := n.System(); err == nil { // a state without one is at its beginning
		s.Epoch, s.Version = system.GetEpoch(), system.GetVersion()
	}
	age, ever := n.fresh.age()
	if ever {
		s.Fresh = age
	}
	if !ever || who.Newcomer {
		s.Phase = n.phase.now()
	}
	s.Members = n.health.members(ctx, leader)
	if n.gossip != nil && who.ClusterID != "" { // else Phase says it
		s.Missing = explain(s.Members, n.gossip.Missing())
	}
	s.Elections = latest(s.Members)
	healthy, all := 0, 0
	for _, m := range s.Members {
		if m.Voter {
			all++
			if m.follows() || leader == "" && m.Reachable {
				healthy++
			}
		}
	}
	s.FailureTolerance = max(toleranceOf(healthy, all), -1)
	return s
}

// follows says whether the member answers and hears the leader. A voter that does not, such as one without space on its disk,
// makes up for nobody.
func (m Member) follows() bool { return m.Reachable && m.Heard >= 0 && m.Heard < readyAge }

// Started says whether the node has proven its state fresh since its start. A newcomer that waits for its vote has started.
func (n *Node) Started() bool {
	_, ever := n.fresh.age()
	return ever
}

// Ready is nil when the node may be sent requests: it has proven its state fresh since its start, and not long ago; a
// newcomer has its vote besides, or stands by. Else it says at once what is missing.
func (n *Node) Ready(context.Context) error {
	if err := n.gate.closed(); err != nil {
		return fmt.Errorf("not ready: %w", err)
	}
	if err := n.space.Low(); err != nil {
		return fmt.Errorf("not ready: %w", err)
	}
	if err := n.integrity.trusted(); err != nil {
		return fmt.Errorf("not ready: %w", err)
	}
	age, ever := n.fresh.age()
	if !ever {
		return fmt.Errorf("not ready: %s", n.phase.now())
	}
	if age > readyAge {
		return fmt.Errorf("not ready: no read index for %v: there is no quorum, or this node is disconnected or catching up", age.Round(time.Second))
	}
	if n.dir.who().Newcomer {
		return fmt.Errorf("not ready: %s", n.phase.now())
	}
	return nil
}

// defectsEvery is how often a node looks whether a command has panicked in its state.
const defectsEvery = 5 * time.Second

// watchDefects says in the log which commands panicked (META-2): whoever sent one was told the log index to look for.
func watchDefects(ctx context.Context, cfg *Config, log *slog.Logger, state *meta.State) error {
	told, begun := uint64(0), false
	for ; ctx.Err() == nil; cfg.lookAgain(ctx, defectsEvery) {
		all, err := state.Defects()
		if err != nil {
			log.Warn("failed to read the internal errors recorded in the state", "error", err)
			continue
		}
		if !begun && len(all) > 0 {
			told = all[len(all)-1].GetIndex() // those were told before this start
		}
		begun = true
		told = tellDefects(log, all, told)
	}
	return nil
}

// tellDefects tells those after the index told, and answers the last index.
func tellDefects(log *slog.Logger, all []*metav1.Defect, told uint64) uint64 {
	last := told
	for _, d := range all {
		if d.GetIndex() <= told {
			continue
		}
		last = max(last, d.GetIndex())
		log.Error("a command hit a bug in Pontoon and was rejected on every node; it changed nothing: please report this line",
			"index", d.GetIndex(), "command", d.GetCommand(), "says", d.GetMessage())
	}
	return last
}
