package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// autopilotInterval is how often the leader checks the members' health and acts on it.
	autopilotInterval = time.Second
	// healthTimeout limits one Health request.
	healthTimeout = time.Second
	// stabilizationTime is how long a node must be healthy before it becomes a voter.
	stabilizationTime = 10 * time.Second
	// maxHealthyLag is the number of entries by which a healthy member may lag.
	maxHealthyLag = 256
	// nameReuseDelay is how long a member must be unreachable before a node with the same name replaces it.
	nameReuseDelay = 3 * time.Second
	// configChangeTimeout limits the wait to enqueue a configuration change, and the related address book update.
	configChangeTimeout = 5 * time.Second
)

// voterJob is the leader job that promotes, demotes and removes members, using raft-autopilot.
type voterJob struct {
	id       string
	cfg      *Config
	log      *slog.Logger
	dir      *directory
	raft     *raftHandle
	roster   *roster
	health   *memberHealth
	removal  *removal
	transfer *leadershipTransfer
	// host is nil without a listener.
	host *transport.Host
	// changeErr is the error of a membership change since the last report, or nil.
	changeErr atomic.Pointer[error]
	// plannedAt is the index of the configuration to which autopilot's next promotion or demotion applies.
	plannedAt atomic.Uint64
}

// autopilotDelegate connects autopilot to the leader for one term. The next leader starts without its observations.
// Membership comes from the Raft configuration, never from gossip.
type autopilotDelegate struct {
	*voterJob
	term uint64
	// report reports the job's health. It is called once in each of autopilot's rounds.
	report func()

	// mu guards the fields below.
	mu sync.Mutex
	// lastContact is when each member last responded, or was first seen.
	lastContact map[string]time.Time
	// lastOutage is when each member's whole region was last unreachable.
	lastOutage map[string]time.Time
	// lastStats holds each member's last response.
	lastStats map[string]autopilot.ServerStats
	// leaving holds whether each member reported in its last response that it is leaving.
	leaving map[string]bool
	// lacksStore holds whether each member reported in its last response that it cannot use the layer store.
	lacksStore map[string]bool
	// lowSince has the members that were low on disk space in their last response, and when they first reported that.
	lowSince map[string]time.Time
	// order lists the members in configuration order, which is the order in which they joined.
	order []string
	// tolerance is the failure tolerance that NotifyState last saw. It is negative at first.
	tolerance int
	// notified is true once NotifyState has seen a state.
	notified bool
}

// run runs autopilot until the term ends.
func (v *voterJob) run(ctx context.Context, l Leadership) error {
	p := &autopilotDelegate{
		voterJob:    v,
		term:        l.Term,
		lastContact: map[string]time.Time{},
		lastOutage:  map[string]time.Time{},
		lastStats:   map[string]autopilot.ServerStats{},
		leaving:     map[string]bool{},
		lacksStore:  map[string]bool{},
		lowSince:    map[string]time.Time{},
		tolerance:   -1,
	}
	p.report = func() {
		var err error
		failed := v.changeErr.Swap(nil)
		if failed != nil {
			err = *failed
		}
		health.Done(ctx, err, time.Now().Add(v.cfg.scaleInterval(autopilotInterval)))
	}
	a := autopilot.New(autopilotRaft{v}, p,
		autopilot.WithLogger(raftlog.NewLogger(v.log)), autopilot.WithPromoter(promoter{p}),
		autopilot.WithUpdateInterval(v.cfg.scaleInterval(autopilotInterval)),
		autopilot.WithReconcileInterval(v.cfg.scaleInterval(autopilotInterval)))
	a.Start(ctx)
	<-ctx.Done()
	<-a.Stop()
	return nil
}

// AutopilotConfig returns autopilot's settings. It is called before every evaluation.
func (d *autopilotDelegate) AutopilotConfig() *autopilot.Config {
	c := d.cfg
	_, index := d.roster.committedConfiguration()
	return &autopilot.Config{
		Ext:                index, // see GetStateExt
		CleanupDeadServers: true,
		// This covers several heartbeats, so that a busy machine is not mistaken for a dead one.
		LastContactThreshold: max(c.scaleTimeout(2*raftTimeout), 2*raftTimeout),
		MaxTrailingLogs:      maxHealthyLag,
		MinQuorum:            1, // autopilot never removes voters, see FilterFailedServerRemovals
	}
}

// KnownServers returns all members, with their names from the address book.
func (d *autopilotDelegate) KnownServers() map[raft.ServerID]*autopilot.Server {
	names := map[string]*metav1.Node{}
	for _, m := range d.roster.nodes() {
		names[m.GetId()] = m
	}
	known := map[raft.ServerID]*autopilot.Server{}
	config := d.raft.configuration()
	d.syncMembers(config)
	d.recordRegionOutages(config.Servers, names)
	for _, s := range config.Servers {
		status := autopilot.NodeAlive
		if d.isDead(string(s.ID)) {
			status = autopilot.NodeFailed
		}
		known[s.ID] = &autopilot.Server{ID: s.ID, Address: s.Address, Name: names[string(s.ID)].GetName(), NodeStatus: status,
			NodeType: autopilot.NodeVoter, IsLeader: string(s.ID) == d.id}
	}
	return known
}

// syncMembers starts tracking new members and drops those that have left the configuration.
func (d *autopilotDelegate) syncMembers(c raft.Configuration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	lastContact := make(map[string]time.Time, len(c.Servers))
	d.order = d.order[:0]
	for _, s := range c.Servers {
		id := string(s.ID)
		at, known := d.lastContact[id]
		if !known {
			at = time.Now()
		}
		lastContact[id], d.order = at, append(d.order, id)
	}
	d.lastContact = lastContact
	maps.DeleteFunc(d.lastOutage, func(id string, _ time.Time) bool { return lastContact[id].IsZero() })
	maps.DeleteFunc(d.lowSince, func(id string, _ time.Time) bool { return lastContact[id].IsZero() })
	maps.DeleteFunc(d.leaving, func(id string, _ bool) bool { return lastContact[id].IsZero() })
	maps.DeleteFunc(d.lacksStore, func(id string, _ bool) bool { return lastContact[id].IsZero() })
	maps.DeleteFunc(d.lastStats, func(id string, _ autopilot.ServerStats) bool { _, member := lastContact[id]; return !member })
}

// FetchServerStats queries all members concurrently. A member that does not respond is reported as unhealthy.
func (d *autopilotDelegate) FetchServerStats(
	ctx context.Context, servers map[raft.ServerID]*autopilot.Server,
) map[raft.ServerID]*autopilot.ServerStats {
	// Autopilot allows half of its interval, which may be too short for a busy node.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), healthTimeout)
	defer cancel()
	stats := make(map[raft.ServerID]*autopilot.ServerStats, len(servers))
	var absent []string
	var mu sync.Mutex
	var wg sync.WaitGroup
	for id := range servers {
		wg.Go(func() {
			s, responded := d.fetchStats(ctx, string(id))
			mu.Lock()
			defer mu.Unlock()
			stats[id] = s
			if !responded {
				absent = append(absent, string(id))
			}
		})
	}
	wg.Wait()
	if d.health.absences.update(absent) {
		d.mu.Lock()
		defer d.mu.Unlock()
		clear(d.lastStats) // the next round must send the change to idle members too
	}
	return stats
}

// fetchStats returns one member's statistics. LastContact is negative if the member does not respond, which autopilot
// treats as unhealthy.
func (d *autopilotDelegate) fetchStats(ctx context.Context, id string) (stats *autopilot.ServerStats, responded bool) {
	if s := d.cachedStats(id); s != nil {
		return s, true
	}
	h, err := d.health.fetch(ctx, id)
	if err != nil {
		return &autopilot.ServerStats{LastContact: -1}, false
	}
	// A voter needs the log, and a node that serves requests must also have applied it.
	s := autopilot.ServerStats{
		LastContact: time.Duration(h.GetLastContact()),
		LastTerm:    h.GetLastLogTerm(),
		LastIndex:   min(h.GetLastLog(), h.GetApplied()),
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastContact[id], d.lastStats[id] = time.Now(), s
	d.leaving[id], d.lacksStore[id] = h.GetLeaving(), h.GetLacksStore()
	if h.GetLowOnSpace() {
		d.lowSince[id] = cmp.Or(d.lowSince[id], time.Now())
		delete(d.lastStats, id) // heartbeats do not show when space is available again
	} else {
		delete(d.lowSince, id)
	}
	return &s, true
}

// cachedStats returns the previous statistics of a member that was fully caught up and responds to heartbeats, if nothing
// was written since. It returns nil if the member must be queried.
func (d *autopilotDelegate) cachedStats(id string) *autopilot.ServerStats {
	if d.host == nil || id == d.id || d.isLeaving(id) {
		return nil
	}
	if suffrage, _ := suffrageOf(d.raft.configuration(), id); suffrage != raft.Voter {
		return nil // a promotion depends on the store, which heartbeats do not show
	}
	lastContact := d.host.Raft().Heard(d.term, id)
	d.mu.Lock()
	defer d.mu.Unlock()
	s, cached := d.lastStats[id]
	if !cached || s.LastIndex < d.raft.current().LastIndex() || time.Since(lastContact) > d.cfg.scaleInterval(autopilotInterval) {
		return nil
	}
	d.lastContact[id], s.LastContact = lastContact, time.Since(lastContact)
	return &s
}

// isLeaving reports whether the member has asked to leave the cluster.
func (d *autopilotDelegate) isLeaving(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.leaving[id]
}

// lacksLeadersStore reports whether the member cannot use the layer store although the leader can.
func (d *autopilotDelegate) lacksLeadersStore(id string) bool {
	d.mu.Lock()
	lacks := d.lacksStore[id] && !d.lacksStore[d.id]
	d.mu.Unlock()
	return lacks && !d.roster.mayAwaitStore(id)
}

// lowOnSpace reports whether the member is low on disk space, and whether that has lasted long enough to replace it as a voter.
// The leader is never replaced: it first transfers leadership.
func (d *autopilotDelegate) lowOnSpace(id string) (low, replaceable bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	since, low := d.lowSince[id]
	return low, low && id != d.id && time.Since(since) >= d.cfg.DeadReplace
}

// sinceContact returns the time since a member last responded.
func (d *autopilotDelegate) sinceContact(id string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	at, known := d.lastContact[id]
	if !known {
		return 0
	}
	return time.Since(at)
}

// isDead reports whether another member may take this member's vote.
func (d *autopilotDelegate) isDead(id string) bool {
	return d.sinceContact(id) >= d.cfg.DeadReplace || d.supersededBy(id) != ""
}

// isRemovable reports whether the member may be removed once it is a non-voter. The timeout restarts after an outage of its
// region, whose members do not all return at the same moment.
func (d *autopilotDelegate) isRemovable(id string) bool {
	return min(d.sinceContact(id), d.sinceRegionOutage(id)) >= d.cfg.DeadForget || d.supersededBy(id) != ""
}

// supersededBy returns the ID of the node that replaces an unreachable member, or "". That is a node with the same name
// that joined later, typically the same host with a wiped disk. This is safe because a join is rejected while a member
// with that name responds (see checkJoin).
func (d *autopilotDelegate) supersededBy(id string) string {
	limit := d.cfg.scaleInterval(nameReuseDelay)
	if d.sinceContact(id) < limit {
		return ""
	}
	names := map[string]string{}
	for _, m := range d.roster.nodes() {
		names[m.GetId()] = m.GetName()
	}
	d.mu.Lock()
	order := slices.Clone(d.order)
	d.mu.Unlock()
	at := slices.Index(order, id)
	if at < 0 || names[id] == "" {
		return ""
	}
	for _, other := range order[at+1:] {
		if names[other] == names[id] && d.sinceContact(other) < limit {
			return other
		}
	}
	return ""
}

// candidates converts autopilot's state to the input of chooseVoters.
func (d *autopilotDelegate) candidates(s *autopilot.State) []candidate {
	now, wait := time.Now(), d.cfg.scaleInterval(d.cfg.stabilizationTime)
	activeVoters := len(slices.DeleteFunc(slices.Clone(s.Voters), func(id raft.ServerID) bool { return d.supersededBy(string(id)) != "" }))
	if len(s.Voters) < d.bootstrapSize() || activeVoters%2 == 0 {
		// The cluster is bootstrapping or a disk was replaced, so promote without delay. A vote that makes the count odd
		// does not increase the quorum size, and until it is given the cluster tolerates one failure less.
		wait = 0
	}
	// Even without the store, a founder or a third voter protects the quorum.
	needsAnyVoter := len(s.Voters) < d.bootstrapSize() || activeVoters == minTolerantVoters-1
	var all []candidate
	regions := d.roster.regions()
	for id, m := range s.Servers {
		low, replaceable := d.lowOnSpace(string(id))
		useful := needsAnyVoter || !d.lacksLeadersStore(string(id))
		all = append(all, candidate{
			id:         string(id),
			region:     regions[string(id)],
			voter:      m.HasVotingRights(),
			leader:     m.State == autopilot.RaftLeader,
			healthy:    m.Health.Healthy && !low,
			ready:      m.Health.IsStable(now, wait) && useful && !low && !d.isLeaving(string(id)),
			dead:       d.isDead(string(id)) || replaceable,
			responds:   m.Stats.LastContact >= 0,
			expired:    d.isDead(string(id)) && d.health.absences.exceeds(string(id), d.cfg.DeadForget),
			superseded: d.supersededBy(string(id)) != "",
			since:      m.Health.StableSince,
		})
	}
	return all
}

// bootstrapSize returns the number of nodes in this node's pledge, or 1 if it has none.
func (v *voterJob) bootstrapSize() int {
	if p := v.dir.currentIdentity().Pledge; p != nil {
		return len(p.Members)
	}
	return 1
}

// RemoveFailedServer removes a non-voter that has been unreachable for too long or was superseded.
func (d *autopilotDelegate) RemoveFailedServer(s *autopilot.Server) {
	reason := fmt.Sprintf("unreachable for %v", d.sinceContact(string(s.ID)).Round(time.Second))
	if other := d.supersededBy(string(s.ID)); other != "" {
		reason = "node " + other + " has the same name and replaced it"
	}
	ctx, cancel := context.WithTimeout(context.Background(), configChangeTimeout)
	defer cancel()
	defer d.removal.lockChanges()()
	if suffrage, member := suffrageOf(d.raft.configuration(), string(s.ID)); !member || suffrage == raft.Voter {
		return // it was removed or promoted after autopilot evaluated it
	}
	if err := d.removal.removeMember(ctx, string(s.ID), job.Envelope("system:voters", "")); err != nil {
		d.changeErr.Store(new(fmt.Errorf("remove the dead member %s: %w", s.Name, err)))
		d.log.Warn("failed to remove a dead member; retrying", "member", s.ID, "name", s.Name, "error", err)
		return
	}
	d.log.Warn("removed a dead member", "member", s.ID, "name", s.Name, "reason", reason)
}

// NotifyState logs changes of the failure tolerance, and the cause of every drop.
func (d *autopilotDelegate) NotifyState(s *autopilot.State) {
	if s.Leader == "" {
		return
	}
	d.mu.Lock()
	before := d.tolerance
	d.tolerance = s.FailureTolerance
	if before < 0 { // a new leader knows which members are up only at the second evaluation
		if d.notified {
			before = (len(s.Voters) - 1) / 2
		} else {
			d.notified, d.tolerance = true, -1
		}
	}
	d.mu.Unlock()
	switch {
	case before < 0 || before == s.FailureTolerance:
	case before > s.FailureTolerance:
		d.log.Warn("failure tolerance dropped",
			"from", before, "to", s.FailureTolerance, "voters", len(s.Voters), "cause", d.describeToleranceDrop(s))
	default:
		d.log.Info("failure tolerance rose", "from", before, "to", s.FailureTolerance, "voters", len(s.Voters))
	}
}

// describeToleranceDrop lists the unhealthy voters or, if there are none, reports the number of voters.
func (d *autopilotDelegate) describeToleranceDrop(s *autopilot.State) string {
	var unhealthy []string
	for _, id := range s.Voters {
		m := s.Servers[id]
		if m.Health.Healthy {
			continue
		}
		problem := "is lagging or cannot reach the leader"
		if m.Stats.LastContact < 0 {
			problem = "has not responded for " + d.sinceContact(string(id)).Round(100*time.Millisecond).String()
		}
		unhealthy = append(unhealthy, fmt.Sprintf("node %s (%s) %s", id, m.Server.Name, problem))
	}
	if len(unhealthy) == 0 {
		return fmt.Sprintf("a voter was removed or demoted, %d are left", len(s.Voters))
	}
	return strings.Join(unhealthy, "; ")
}
