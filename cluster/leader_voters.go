package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"
)

// minTolerantVoters is the smallest number of voters that tolerates a failure.
const minTolerantVoters = 3

// candidate describes a member for chooseVoters.
type candidate struct {
	id            string
	voter, leader bool
	// region is empty if the address book has none for the member.
	region string
	// healthy is true if the member responds, has disk space and contact with the leader, and keeps up with the log.
	healthy bool
	// ready is true if the member has been healthy long enough to be promoted, and is not leaving.
	ready bool
	// dead is true if the member has been unreachable or low on disk space long enough to be replaced as a voter.
	dead bool
	// responds is true if the member has responded to the last query.
	responds bool
	// expired is true if the member is dead, and has been unreachable for Config.DeadForget.
	expired bool
	// superseded is true if a node with the same name has replaced the member, which will never return.
	superseded bool
	// since is when healthy last changed.
	since time.Time
}

// chooseVoters returns the members to promote and to demote, for at most limit voters.
//
//   - The number of voters is odd: a fourth voter tolerates no more failures than three, and makes commits more
//     expensive. Two voters are the exception, because their acknowledged writes survive the loss of either disk.
//   - The order of preference is the leader, live voters, ready non-voters, and dead voters. Until it expires, a dead voter is
//     therefore demoted only in favor of a ready node, or to make the number odd.
//   - An expired or superseded voter is not counted if there are three other candidates. Otherwise it would keep its vote
//     forever, and a cluster that was scaled in would need all its remaining nodes.
//   - At most a minority of the voters is demoted in one pass.
//   - If the votes can be placed so that no region has a majority, that placement takes precedence (see placeVoters). It is
//     postponed while a voter is unhealthy but not dead.
//
// A demoted node remains a member. If it returns, it replicates the log and may be promoted again.
func chooseVoters(members []candidate, limit int) (promote, demote []string) {
	eligible := slices.DeleteFunc(slices.Clone(members), func(c candidate) bool { return !c.voter && !c.ready })
	slices.SortFunc(eligible, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), a.since.Compare(b.since), cmp.Compare(a.id, b.id))
	})
	placed := placeVoters(eligible, limit)
	voting, gone := 0, 0
	for _, c := range eligible {
		if c.voter {
			voting++
		}
		// Shrinking could demote the healthy voters that a postponed placement needs.
		if c.superseded || (c.expired && placed == nil) {
			gone++
		}
	}
	if placed != nil {
		if !slices.ContainsFunc(eligible, func(c candidate) bool { return !c.healthy && !c.dead }) {
			return stepToPlacement(eligible, placed)
		}
		limit = min(limit, max(voting, len(placed))) // further voters would give a region the majority
	}
	if len(eligible)-gone < minTolerantVoters {
		gone = 0
	}
	seats := usefulVoters(min(limit, len(eligible)-gone))
	for _, c := range eligible[:seats] {
		if !c.voter {
			promote = append(promote, c.id)
		}
	}
	for _, c := range slices.Backward(eligible[seats:]) { // worst first, because demotions per pass are limited
		if c.voter && len(demote) < max(1, (voting-1)/2) {
			demote = append(demote, c.id)
		}
	}
	return promote, demote
}

// usefulVoters returns n, rounded down to an odd number if it is above two.
func usefulVoters(n int) int {
	if n > 2 && n%2 == 0 {
		return n - 1
	}
	return n
}

// rank orders candidates for voting. Lower is better.
func (c candidate) rank() int {
	switch {
	case c.leader:
		return 0
	case c.voter && c.healthy:
		return 1
	case c.voter && !c.dead:
		return 2 // it may only be restarting
	case !c.voter:
		return 3
	case c.responds:
		return 4 // it is low on space, but may still be part of the quorum
	case !c.expired:
		return 5
	default:
		return 6
	}
}

// promoter adapts chooseVoters to autopilot.
type promoter struct{ delegate *autopilotDelegate }

func (promoter) GetServerExt(*autopilot.Config, *autopilot.ServerState) any { return nil }

// GetStateExt labels a state with the index that the configuration had before the members were queried.
func (promoter) GetStateExt(c *autopilot.Config, _ *autopilot.State) any { return c.Ext }

// GetNodeTypes marks every member as a potential voter.
func (promoter) GetNodeTypes(_ *autopilot.Config, s *autopilot.State) map[raft.ServerID]autopilot.NodeType {
	types := make(map[raft.ServerID]autopilot.NodeType, len(s.Servers))
	for id := range s.Servers {
		types[id] = autopilot.NodeVoter
	}
	return types
}

func (promoter) IsPotentialVoter(t autopilot.NodeType) bool { return t == autopilot.NodeVoter }

func (p promoter) CalculatePromotionsAndDemotions(_ *autopilot.Config, s *autopilot.State) autopilot.RaftChanges {
	p.delegate.report()
	index, _ := s.Ext.(uint64)
	p.delegate.plannedAt.Store(index)
	var changes autopilot.RaftChanges
	promote, demote := chooseVoters(p.delegate.candidates(s), p.delegate.cfg.Voters)
	for _, id := range promote {
		changes.Promotions = append(changes.Promotions, raft.ServerID(id))
	}
	for _, id := range demote {
		changes.Demotions = append(changes.Demotions, raft.ServerID(id))
	}
	return changes
}

// FilterFailedServerRemovals prevents the removal of voters. A dead voter is first demoted, and is removed only after
// Config.DeadForget or when it is superseded.
func (p promoter) FilterFailedServerRemovals(_ *autopilot.Config, _ *autopilot.State, f *autopilot.FailedServers) *autopilot.FailedServers {
	removable := slices.DeleteFunc(slices.Clone(f.FailedNonVoters), func(s *autopilot.Server) bool {
		return !p.delegate.isRemovable(string(s.ID))
	})
	return &autopilot.FailedServers{FailedNonVoters: removable}
}

// autopilotRaft is autopilot's access to Raft. It fetches the current instance for each call, because a snapshot install
// replaces Raft, and adds timeouts where autopilot would wait forever.
type autopilotRaft struct{ *voterJob }

// AddNonvoter does nothing. Members are added by admission, and autopilot does not call this method.
func (r autopilotRaft) AddNonvoter(raft.ServerID, raft.ServerAddress, uint64, time.Duration) raft.IndexFuture {
	return noopFuture{}
}

// AddVoter promotes a node only if it is currently a non-voter. Autopilot's view may predate its own last change or a
// removal, which the promotion would undo.
func (r autopilotRaft) AddVoter(id raft.ServerID, a raft.ServerAddress, _ uint64, _ time.Duration) raft.IndexFuture {
	return r.changeSuffrage(id, raft.Nonvoter, "promoted a node to voter", func(index uint64) raft.IndexFuture {
		return r.raft.current().AddVoter(id, a, index, configChangeTimeout)
	})
}

// DemoteVoter demotes a node only if it is currently a voter.
func (r autopilotRaft) DemoteVoter(id raft.ServerID, _ uint64, _ time.Duration) raft.IndexFuture {
	return r.changeSuffrage(id, raft.Voter, "demoted a node to non-voter", func(index uint64) raft.IndexFuture {
		return r.raft.current().DemoteVoter(id, index, configChangeTimeout)
	})
}

// changeSuffrage promotes or demotes a member, excluding other membership changes, and waits for the result. It does nothing
// if another component has changed the configuration since autopilot queried the members. After a leave, an outdated plan could
// promote the leaving node, or demote one of the last three voters.
func (r autopilotRaft) changeSuffrage(
	id raft.ServerID, from raft.ServerSuffrage, message string, submit func(index uint64) raft.IndexFuture,
) raft.IndexFuture {
	defer r.removal.lockChanges()()
	config, index := r.roster.committedConfiguration()
	if s, member := suffrageOf(config, string(id)); !member || s != from || index != r.plannedAt.Load() {
		return noopFuture{}
	}
	r.log.Info(message, "member", id)
	f := submit(index)
	if err := f.Error(); err != nil { // autopilot reads the error again
		r.changeErr.Store(new(fmt.Errorf("change the vote of member %s: %w", id, err)))
		return f
	}
	r.plannedAt.Store(f.Index())
	return f
}

func (r autopilotRaft) RemoveServer(id raft.ServerID, prev uint64, _ time.Duration) raft.IndexFuture {
	return r.raft.current().RemoveServer(id, prev, configChangeTimeout)
}

func (r autopilotRaft) LeadershipTransferToServer(id raft.ServerID, _ raft.ServerAddress) raft.Future {
	return r.transfer.startTo(id)
}

func (r autopilotRaft) LastIndex() uint64          { return r.raft.current().LastIndex() }
func (r autopilotRaft) Leader() raft.ServerAddress { a, _ := r.raft.current().LeaderWithID(); return a }

func (r autopilotRaft) GetConfiguration() raft.ConfigurationFuture {
	return r.raft.current().GetConfiguration()
}

func (r autopilotRaft) Stats() map[string]string { return r.raft.current().Stats() }
func (r autopilotRaft) State() raft.RaftState    { return r.raft.current().State() }

// noopFuture is the result of a change that is no longer needed.
type noopFuture struct{}

func (noopFuture) Error() error  { return nil }
func (noopFuture) Index() uint64 { return 0 }
