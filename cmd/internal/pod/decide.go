package pod

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	// minMembers is the number of pods that stay members even if the StatefulSet has fewer replicas, because a smaller
	// cluster tolerates no failure.
	minMembers = 3
	// unknownReplicas means that the replica count could not be read.
	unknownReplicas = -1
	// maxLeaderSilence is how long a voter may go without contact with the leader and still count toward failure
	// tolerance.
	maxLeaderSilence = 5 * time.Second
)

type action int

const (
	hold action = iota
	stop
	leave
	remove
)

// step is what the hook does next.
type step struct {
	action action
	// member is the ID of the member to remove.
	member string
	// reason explains the step in the hook's output.
	reason string
	// uncertain marks a step that follows from a missing response, which an election or a busy machine can also cause.
	// The hook takes the step only after it has persisted for confirmDelay.
	uncertain bool
}

// scale holds the name and replica count of a StatefulSet.
type scale struct {
	set      string
	replicas int
}

// surplusOrdinal returns the pod ordinal of the named node if a scale-down removes its pod, and 0 otherwise.
func (s scale) surplusOrdinal(name string) int {
	number, inSet := strings.CutPrefix(name, s.set+"-")
	ordinal, err := strconv.Atoi(number)
	if !inSet || err != nil || strconv.Itoa(ordinal) != number || s.replicas <= 0 || ordinal < max(s.replicas, minMembers) {
		return 0
	}
	return ordinal
}

// mayHaveToLeave reports whether a scale-down could make the node leave, because it is not one of the first minMembers.
func mayHaveToLeave(set string, status *adminv1.GetStatusResponse) bool {
	return scale{set, minMembers}.surplusOrdinal(status.GetNode().GetName()) > 0
}

// decide returns the next step of the hook. status is nil if the node does not respond.
//
// Members that are being scaled down leave before other nodes stop, and one at a time, so that no node relies on a vote
// that is about to disappear.
func decide(s scale, status *adminv1.GetStatusResponse) step {
	selfOrdinal := s.surplusOrdinal(status.GetNode().GetName())
	var self, leavesFirst, unreachable *adminv1.Member
	for _, m := range status.GetMembers() {
		switch ordinal := s.surplusOrdinal(m.GetName()); {
		case m.GetId() == status.GetNode().GetId():
			self = m
		case ordinal > 0 && !m.GetReachable():
			unreachable = m
		case ordinal > selfOrdinal:
			leavesFirst = m
		}
	}
	switch tolerance := status.GetCluster().GetFailureTolerance(); {
	case s.replicas == 0:
		return step{action: stop, reason: "all pods are stopping, and all nodes stay members"}
	case self == nil:
		return step{action: stop, reason: "the node does not respond, or is not in a cluster", uncertain: true}
	case tolerance < 0 || self.GetLastContact() == nil || self.GetLastContact().AsDuration() > maxLeaderSilence:
		if selfOrdinal > 0 {
			return step{reason: "the node is being scaled down, but cannot leave without a leader"}
		}
		return step{action: stop, reason: "the node is not part of a quorum", uncertain: true}
	case unreachable != nil:
		return step{
			action:    remove,
			member:    unreachable.GetId(),
			reason:    unreachable.GetName() + " is being scaled down and does not respond",
			uncertain: true,
		}
	case leavesFirst != nil:
		return step{reason: leavesFirst.GetName() + " is being scaled down and must leave first"}
	case selfOrdinal > 0:
		return step{action: leave, reason: fmt.Sprintf("the node leaves: %s has %d replicas", s.set, s.replicas)}
	case self.GetVoter() && tolerance == 0 && !isDispensable(self, status):
		return step{reason: "the other nodes have no quorum without this node"}
	}
	// If the node may have to leave, keep trying to read the replica count for a while.
	uncertain := s.replicas == unknownReplicas && mayHaveToLeave(s.set, status)
	return step{action: stop, reason: "the other nodes have a quorum without this node", uncertain: uncertain}
}

// isDispensable reports whether self cannot accept writes, and the other voters have a quorum. Waiting would then only delay its repair.
func isDispensable(self *adminv1.Member, status *adminv1.GetStatusResponse) bool {
	// A node that only has a broken link may be the last one that serves layers.
	needsRepair := verification.LacksOnlyStore(self) || self.GetDisk().GetLow()
	var others int32
	for _, m := range status.GetMembers() {
		follows := m.GetReachable() && m.GetLastContact() != nil && m.GetLastContact().AsDuration() <= maxLeaderSilence
		// Store problems on several nodes are repaired by restarting them, and do not affect their votes. A full disk does.
		sharesProblem := m.GetWriteProblem() == self.GetWriteProblem() && !m.GetDisk().GetLow()
		votes := m.GetVoter() && (m.GetWriteProblem() == "" || sharesProblem || (needsRepair && verification.LacksOnlyStore(m)))
		if m != self && votes && follows {
			others++
		}
	}
	return self.GetWriteProblem() != "" && others > status.GetCluster().GetVoters()/2
}
