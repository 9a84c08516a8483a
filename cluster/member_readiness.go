package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
)

// joinReadiness decides when a newly joined node first becomes ready.
type joinReadiness struct {
	id      string
	cfg     *Config
	log     *slog.Logger
	dir     *directory
	raft    *raftHandle
	roster  *roster
	leaders *ledger.Leaders
	health  *memberHealth
	fresh   *freshness
	phase   *phase

	// began is the time of the first check. Only watch accesses this field and the following ones.
	began time.Time
	// lastView identifies the leader, term and configuration of the last check, and since is when they last changed.
	lastView string
	since    time.Time
}

const (
	// joinCheckInterval is how often a new node checks for pending voter changes.
	joinCheckInterval = 100 * time.Millisecond
	// joinWaitMargin is how much longer a new node waits for a voter change than the leader should need.
	joinWaitMargin = time.Minute
	// maxDeadVoterWait caps the part of that wait that comes from Config.DeadReplace, so that a long DeadReplace does not
	// keep a standby unready.
	maxDeadVoterWait = 5 * time.Minute
	// pledgedJoinWait is how long a new node waits for nodes that pledged to bootstrap with it but have not joined.
	pledgedJoinWait = 30 * time.Second
)

// memberView describes a member as a new node sees it.
type memberView struct {
	id, name, region string
	// voter is taken from the last committed configuration.
	voter, leader bool
	// healthy is true if the member responds to this node, has contact with the leader and keeps up with the log.
	healthy bool
	// low is true if the member is low on disk space.
	low bool
	// pending is true if the node has pledged to bootstrap the cluster but is not a member yet.
	pending bool
}

// watch keeps a new node unready until no voter changes are pending. Until then, stopping the next node, as a rolling
// replacement does, could lose the quorum.
//
//	joined ─► state confirmed fresh ─► voter or standby, and no superseded node votes ─► ready
//
// The decision uses only information that every node has, so it also works under a leader of an earlier release. The
// result is durable: afterwards the node's readiness no longer depends on voter changes, even across restarts.
func (j *joinReadiness) watch(ctx context.Context) error {
	for {
		if ident := j.dir.currentIdentity(); ident.ClusterID != "" && !ident.Newcomer {
			return nil
		}
		if err := j.check(ctx); err != nil {
			return err
		}
		if !j.cfg.waitInterval(ctx, joinCheckInterval) {
			return nil
		}
	}
}

// check clears the Newcomer flag if nothing is pending, and otherwise records the reason for waiting.
func (j *joinReadiness) check(ctx context.Context) error {
	leader, _ := j.leaders.Now()
	if age, confirmed := j.fresh.age(); !confirmed || age > maxReadyAge || leader == "" || !j.dir.currentIdentity().Newcomer {
		return nil // without a leader and a fresh state, the node cannot decide
	}
	reason := j.waitReason(ctx)
	if ctx.Err() != nil {
		return nil
	}
	if reason != "" {
		if j.phase.get() != reason {
			j.phase.set(reason)
			j.log.Info("not ready yet", "reason", reason)
		}
		return nil
	}
	_, err := j.dir.updateIdentity(func(i *identity) bool { i.Newcomer = false; return true })
	return err
}

// waitReason returns what the new node is waiting for, or "" if it can become ready.
func (j *joinReadiness) waitReason(ctx context.Context) string {
	now := time.Now()
	if j.began.IsZero() {
		j.began = now
	}
	members, index := j.memberViews(ctx)
	leader, _ := j.leaders.Now()
	if view := fmt.Sprint(leader, j.raft.current().CurrentTerm(), index); view != j.lastView {
		j.lastView, j.since = view, now
	}
	if now.Sub(j.began) > j.cfg.scaleInterval(pledgedJoinWait) {
		members = slices.DeleteFunc(members, func(m memberView) bool { return m.pending })
	}
	reason := pendingVoterChange(members, j.id, j.cfg.Voters)
	if reason == "" && awaitsLeaderWithSpace(members) {
		reason = "joined; waiting for a voter with free disk space to become the leader"
	}
	unregistered := slices.ContainsFunc(members, func(m memberView) bool {
		return m.id == j.id && !strings.EqualFold(m.region, j.cfg.Region)
	})
	if unregistered && j.roster.version() >= versionOfRegions {
		reason = "joined; registering this node's region"
	}
	// After this long the leader is not going to act. It may have another cluster.voters, or reach a member that this
	// node cannot.
	timeout := min(j.cfg.DeadReplace, maxDeadVoterWait) + j.cfg.scaleInterval(joinWaitMargin)
	if reason != "" && now.Sub(j.since) > timeout {
		j.log.Warn("reporting ready although the leader did not change the voters in time; "+
			"check that cluster.voters is the same on all nodes",
			"waited", now.Sub(j.since).Round(time.Second), "for", reason)
		return ""
	}
	return reason
}

// memberViews returns the members of the last committed configuration, the pledged nodes, and the configuration's index.
func (j *joinReadiness) memberViews(ctx context.Context) ([]memberView, uint64) {
	config, index := j.roster.committedConfiguration()
	leader, _ := j.leaders.Now()
	byID := map[string]Member{}
	for _, m := range j.health.members(ctx, leader) {
		byID[m.GetId()] = m
	}
	var all []memberView
	for _, s := range config.Servers {
		id := string(s.ID)
		m := byID[id]
		lacksStore := m.lacksStore && id != j.id && !j.roster.mayAwaitStore(id)
		if (m.leaving || lacksStore) && s.Suffrage != raft.Voter {
			continue // it will not be promoted
		}
		all = append(all, memberView{
			id:      id,
			name:    m.GetName(),
			region:  regionOf(m.Node),
			voter:   s.Suffrage == raft.Voter,
			leader:  id == leader,
			healthy: m.isHealthy(),
			low:     m.LowOnSpace,
		})
	}
	if p := j.dir.currentIdentity().Pledge; p != nil {
		for _, id := range p.Members {
			if !slices.ContainsFunc(all, func(m memberView) bool { return m.id == id }) {
				all = append(all, memberView{id: id, healthy: true, pending: true})
			}
		}
	}
	return all, index
}

// awaitsLeaderWithSpace reports whether the leader rejects writes for lack of space, and can transfer leadership to end that.
func awaitsLeaderWithSpace(members []memberView) bool {
	return slices.ContainsFunc(members, func(m memberView) bool { return m.leader && m.low }) &&
		slices.ContainsFunc(members, func(m memberView) bool { return m.voter && m.healthy })
}

// pendingVoterChange describes the voter change that the new node self must wait for, or returns "" if there is none. It
// applies the leader's rule, chooseVoters. members must be in the order in which they joined.
func pendingVoterChange(members []memberView, self string, limit int) string {
	at := slices.IndexFunc(members, func(m memberView) bool { return m.id == self })
	if at < 0 || members[at].pending {
		return "joined; waiting for the member list"
	}
	members = slices.Clone(members)
	members[at].healthy = true // this node is evidently running
	var all []candidate
	for i, m := range members {
		all = append(all, candidate{id: m.id, voter: m.voter, leader: m.leader, healthy: m.healthy, ready: m.healthy, dead: !m.healthy,
			superseded: !m.healthy && successor(members, i) != "", since: time.Unix(int64(i), 0), region: m.region})
	}
	promote, demote := chooseVoters(all, limit)
	// Healthy voters are demoted only to reach an odd number or a lower cluster.voters, or to balance regions. Waiting for that
	// would not increase the failure tolerance.
	demote = slices.DeleteFunc(demote, func(id string) bool {
		return slices.ContainsFunc(members, func(m memberView) bool { return m.id == id && m.healthy })
	})
	unreachable := ""
	if len(demote) > 0 {
		unreachable = " Unreachable or low on space: " + formatMembers(members, demote) + "."
	}
	switch {
	case slices.Contains(promote, self) && unreachable != "":
		return "joined; waiting to become a voter: this node takes the vote of an unreachable node " +
			"after that node is declared dead (cluster.dead.replace) or replaced." + unreachable
	case slices.Contains(promote, self):
		return "joined; waiting to become a voter: the leader promotes this node after it has kept up with the log for a few seconds"
	case len(promote) > 0:
		return "joined; waiting for other nodes to become voters: " + formatMembers(members, promote) + "." + unreachable
	case unreachable != "":
		return "joined; waiting for an unreachable voter to be demoted: one more failure could stop the cluster." + unreachable
	}
	return ""
}

// successor returns the ID of the healthy member that supersedes members[i], or "". It has the same name and joined
// later.
func successor(members []memberView, i int) string {
	for _, m := range members[i+1:] {
		if members[i].name != "" && m.name == members[i].name && m.healthy {
			return m.id
		}
	}
	return ""
}

// formatMembers lists the IDs and names of the given members for a message.
func formatMembers(members []memberView, ids []string) string {
	var all []string
	for _, m := range members {
		if slices.Contains(ids, m.id) {
			all = append(all, strings.TrimSpace(m.id+" "+m.name))
		}
	}
	return strings.Join(all, ", ")
}
