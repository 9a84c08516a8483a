package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// lookEvery is how often the leader asks all members for their health, and acts on it.
	lookEvery = time.Second
	// askHealth ends one question to a member.
	askHealth = time.Second
	// stableFor is for how long a node must have been healthy before it votes.
	stableFor = 10 * time.Second
	// caughtUp is how many entries a member may lack and still be healthy.
	caughtUp = 256
	// silentFor is how long a member may be silent before its name may be taken by another.
	silentFor = 3 * time.Second
	// changeTime ends one change of the configuration: to be queued, and the ledger's part.
	changeTime = 5 * time.Second
)

// voting decides who votes, and who is forgotten, while this node leads.
type voting struct {
	id       string
	cfg      *Config
	log      *slog.Logger
	dir      *directory
	raft     *handle
	roster   *roster
	health   *health
	removal  *removal
	handover *handover
	// host is nil without a listener.
	host *transport.Host
}

// pilot is what autopilot needs of a leader. It lives as long as the term: what
// it has heard is heard anew by the next leader. Raft's configuration says who is
// a member; gossip is not asked.
type pilot struct {
	*voting
	term uint64

	// mu guards what follows.
	mu sync.Mutex
	// heard is when each member last answered, or was first known.
	heard map[string]time.Time
	// said is what each member has answered last.
	said map[string]autopilot.ServerStats
	// order is the members as the configuration lists them: who joined later stands later.
	order []string
	// tolerance is what NotifyState saw last; negative before.
	tolerance int
	// looked: NotifyState has seen a state.
	looked bool
}

// run is the duty: who votes, and who is forgotten.
func (v *voting) run(ctx context.Context, l Leadership) error {
	p := &pilot{voting: v, term: l.Term, heard: map[string]time.Time{}, said: map[string]autopilot.ServerStats{}, tolerance: -1}
	a := autopilot.New(raftNow{v}, p,
		autopilot.WithLogger(raftlog.NewLogger(v.log)), autopilot.WithPromoter(promoter{p}),
		autopilot.WithUpdateInterval(v.cfg.brisk(lookEvery)), autopilot.WithReconcileInterval(v.cfg.brisk(lookEvery)))
	a.Start(ctx)
	<-ctx.Done()
	<-a.Stop()
	return nil
}

// AutopilotConfig is called before every judgement.
func (p *pilot) AutopilotConfig() *autopilot.Config {
	c := p.cfg
	return &autopilot.Config{
		CleanupDeadServers: true,
		// Raft's heartbeats come several times in this; a busy machine must not look like a dead one.
		LastContactThreshold: max(c.scaled(2*raftTimeout), 2*raftTimeout),
		MaxTrailingLogs:      caughtUp,
		MinQuorum:            1, // nobody who votes is removed here, see FilterFailedServerRemovals
	}
}

// KnownServers are all members, with what the address book says of them.
func (p *pilot) KnownServers() map[raft.ServerID]*autopilot.Server {
	names := map[string]*metav1.Node{}
	for _, m := range p.roster.nodes() {
		names[m.GetId()] = m
	}
	known := map[raft.ServerID]*autopilot.Server{}
	config := p.raft.configuration()
	p.meet(config)
	for _, s := range config.Servers {
		status := autopilot.NodeAlive
		if p.dead(string(s.ID)) {
			status = autopilot.NodeFailed
		}
		known[s.ID] = &autopilot.Server{ID: s.ID, Address: s.Address, Name: names[string(s.ID)].GetName(), NodeStatus: status,
			NodeType: autopilot.NodeVoter, IsLeader: string(s.ID) == p.id}
	}
	return known
}

// meet notes members that are new, and forgets those that are gone.
func (p *pilot) meet(c raft.Configuration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	heard := make(map[string]time.Time, len(c.Servers))
	p.order = p.order[:0]
	for _, s := range c.Servers {
		id := string(s.ID)
		at, known := p.heard[id]
		if !known {
			at = time.Now()
		}
		heard[id], p.order = at, append(p.order, id)
	}
	p.heard = heard
	maps.DeleteFunc(p.said, func(id string, _ autopilot.ServerStats) bool { _, member := heard[id]; return !member })
}

// FetchServerStats asks all members at once. Who does not answer keeps its old figures, which age.
func (p *pilot) FetchServerStats(ctx context.Context, servers map[raft.ServerID]*autopilot.Server) map[raft.ServerID]*autopilot.ServerStats {
	// Autopilot gives half of its interval, less than a busy node may need.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), askHealth)
	defer cancel()
	stats := make(map[raft.ServerID]*autopilot.ServerStats, len(servers))
	var mu sync.Mutex
	var asking sync.WaitGroup
	for id := range servers {
		asking.Go(func() {
			s := p.ask(ctx, string(id))
			mu.Lock()
			defer mu.Unlock()
			stats[id] = s
		})
	}
	asking.Wait()
	return stats
}

// ask answers one member's figures; a silent one's contact is negative, which is never healthy.
func (p *pilot) ask(ctx context.Context, id string) *autopilot.ServerStats {
	if s := p.unchanged(id); s != nil {
		return s
	}
	h, err := p.health.of(ctx, id)
	if err != nil {
		return &autopilot.ServerStats{LastContact: -1}
	}
	// A voter must have the log; a node that serves must have applied it too.
	s := autopilot.ServerStats{LastContact: time.Duration(h.GetLastContact()), LastTerm: h.GetLastLogTerm(), LastIndex: min(h.GetLastLog(), h.GetApplied())}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heard[id], p.said[id] = time.Now(), s
	return &s
}

// unchanged answers for a member that need not be asked: it had all there is when it was, nothing was written since, and
// Raft's heartbeats, which it answers, say the rest. Nil: ask it.
func (p *pilot) unchanged(id string) *autopilot.ServerStats {
	if p.host == nil || id == p.id {
		return nil
	}
	heard := p.host.Raft().Heard(p.term, id)
	p.mu.Lock()
	defer p.mu.Unlock()
	s, asked := p.said[id]
	if !asked || s.LastIndex < p.raft.now().LastIndex() || time.Since(heard) > p.cfg.brisk(lookEvery) {
		return nil
	}
	p.heard[id], s.LastContact = heard, time.Since(heard)
	return &s
}

// silent is for how long a member has not answered.
func (p *pilot) silent(id string) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, known := p.heard[id]
	if !known {
		return 0
	}
	return time.Since(at)
}

// dead: its vote may go to another.
func (p *pilot) dead(id string) bool {
	return p.silent(id) >= p.cfg.DeadReplace || p.superseded(id) != ""
}

// forgotten: it may be removed, if it has no vote.
func (p *pilot) forgotten(id string) bool {
	return p.silent(id) >= p.cfg.DeadForget || p.superseded(id) != ""
}

// superseded answers the node that has taken a silent one's place: one with its
// name that joined later, as a node does whose disk was wiped. A join is refused
// while the name's holder answers (admissible), so a name is a place.
func (p *pilot) superseded(id string) string {
	limit := p.cfg.brisk(silentFor)
	if p.silent(id) < limit {
		return ""
	}
	names := map[string]string{}
	for _, m := range p.roster.nodes() {
		names[m.GetId()] = m.GetName()
	}
	p.mu.Lock()
	order := slices.Clone(p.order)
	p.mu.Unlock()
	at := slices.Index(order, id)
	if at < 0 || names[id] == "" {
		return ""
	}
	for _, other := range order[at+1:] {
		if names[other] == names[id] && p.silent(other) < limit {
			return other
		}
	}
	return ""
}

// candidates is autopilot's state as chooseVoters wants it.
func (p *pilot) candidates(s *autopilot.State) []candidate {
	now, wait := time.Now(), p.cfg.brisk(p.cfg.stableFor)
	counting := len(slices.DeleteFunc(slices.Clone(s.Voters), func(id raft.ServerID) bool { return p.superseded(string(id)) != "" }))
	if len(s.Voters) < p.founders() || counting%2 == 0 {
		// The cluster is being formed, or a disk was replaced: a vote that makes the number odd makes no majority larger, so
		// whoever gets it can do no harm, and until then one failure less is tolerated.
		wait = 0
	}
	var all []candidate
	for id, m := range s.Servers {
		all = append(all, candidate{
			id: string(id), voter: m.HasVotingRights(), leader: m.State == autopilot.RaftLeader, healthy: m.Health.Healthy,
			ready: m.Health.IsStable(now, wait), dead: p.dead(string(id)), gone: p.superseded(string(id)) != "", since: m.Health.StableSince,
		})
	}
	return all
}

// founders is how many nodes form the cluster, as far as this one has pledged to.
func (v *voting) founders() int {
	if p := v.dir.who().Pledge; p != nil {
		return len(p.Members)
	}
	return 1
}

// RemoveFailedServer removes a node that nothing has been heard of for long, or whose place is taken.
func (p *pilot) RemoveFailedServer(s *autopilot.Server) {
	why := fmt.Sprintf("unreachable for %v", p.silent(string(s.ID)).Round(time.Second))
	if other := p.superseded(string(s.ID)); other != "" {
		why = "node " + other + " has the same name and replaced it"
	}
	ctx, cancel := context.WithTimeout(context.Background(), changeTime)
	defer cancel()
	defer p.removal.alone()()
	if suffrage, member := memberIn(p.raft.configuration(), string(s.ID)); !member || suffrage == raft.Voter {
		return // it was removed, or promoted, since autopilot looked
	}
	if err := p.removal.expel(ctx, string(s.ID), job.Envelope("system:voters", "")); err != nil {
		p.log.Warn("failed to remove a dead member; retrying", "member", s.ID, "name", s.Name, "error", err)
		return
	}
	p.log.Warn("removed a dead member", "member", s.ID, "name", s.Name, "reason", why)
}

// NotifyState says when the failure tolerance changes, and why: it never drops without a cause.
func (p *pilot) NotifyState(s *autopilot.State) {
	if s.Leader == "" {
		return
	}
	p.mu.Lock()
	before := p.tolerance
	p.tolerance = s.FailureTolerance
	if before < 0 { // this node has just begun to lead; the second look knows who is there
		if p.looked {
			before = (len(s.Voters) - 1) / 2
		} else {
			p.looked, p.tolerance = true, -1
		}
	}
	p.mu.Unlock()
	switch {
	case before < 0 || before == s.FailureTolerance:
	case before > s.FailureTolerance:
		p.log.Warn("failure tolerance dropped", "from", before, "to", s.FailureTolerance, "voters", len(s.Voters), "cause", p.cause(s))
	default:
		p.log.Info("failure tolerance rose", "from", before, "to", s.FailureTolerance, "voters", len(s.Voters))
	}
}

// cause names the voters that are not healthy, else the number of voters.
func (p *pilot) cause(s *autopilot.State) string {
	var sick []string
	for _, id := range s.Voters {
		m := s.Servers[id]
		if m.Health.Healthy {
			continue
		}
		what := "is lagging or cannot reach the leader"
		if m.Stats.LastContact < 0 {
			what = "has not responded for " + p.silent(string(id)).Round(100*time.Millisecond).String()
		}
		sick = append(sick, fmt.Sprintf("node %s (%s) %s", id, m.Server.Name, what))
	}
	if len(sick) == 0 {
		return fmt.Sprintf("a voter was removed or demoted, %d are left", len(s.Voters))
	}
	return strings.Join(sick, "; ")
}
