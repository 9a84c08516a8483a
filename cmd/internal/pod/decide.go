package pod

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	// founders are the pods that stay members however few replicas there are: fewer tolerate no failure.
	founders = 3
	// unknown stands for replicas that could not be read.
	unknown = -1
	// leaderSilent is for how long a voter may have heard no leader and still count for the cluster's tolerance.
	leaderSilent = 5 * time.Second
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
	// member is the id of who is removed.
	member string
	// why is for people.
	why string
	// doubtful: it follows from a silence, which an election or a busy machine causes too. It counts once it has lasted.
	doubtful bool
}

// scale is a StatefulSet's name and replicas.
type scale struct {
	set      string
	replicas int
}

// surplus answers the ordinal of a node whose pod is scaled away, and 0 for any other.
func (s scale) surplus(name string) int {
	number, ours := strings.CutPrefix(name, s.set+"-")
	ordinal, err := strconv.Atoi(number)
	if !ours || err != nil || strconv.Itoa(ordinal) != number || s.replicas <= 0 || ordinal < max(s.replicas, founders) {
		return 0
	}
	return ordinal
}

// decide is all rules of the hook. The status is nil if the node does not answer.
//
// Surplus members go before all others and one at a time, so that nobody counts on a vote that is about to go.
func decide(s scale, status *adminv1.GetStatusResponse) step {
	own := s.surplus(status.GetNode().GetName())
	var me, before, silent *adminv1.Member
	for _, m := range status.GetMembers() {
		switch ordinal := s.surplus(m.GetName()); {
		case m.GetId() == status.GetNode().GetId():
			me = m
		case ordinal > 0 && !m.GetReachable():
			silent = m
		case ordinal > own:
			before = m
		}
	}
	switch tolerance := status.GetCluster().GetFailureTolerance(); {
	case s.replicas == 0:
		return step{action: stop, why: "all pods are stopping, and all nodes stay members"}
	case me == nil:
		return step{action: stop, why: "the node does not respond, or is not in a cluster", doubtful: true}
	case tolerance < 0 || me.GetLastContact() == nil || me.GetLastContact().AsDuration() > leaderSilent:
		if own > 0 {
			return step{why: "the node is being scaled down, but cannot leave without a leader"}
		}
		return step{action: stop, why: "the node is not part of a quorum", doubtful: true}
	case silent != nil:
		return step{action: remove, member: silent.GetId(), why: silent.GetName() + " is being scaled down and does not respond", doubtful: true}
	case before != nil:
		return step{why: before.GetName() + " is being scaled down and must leave first"}
	case own > 0:
		return step{action: leave, why: fmt.Sprintf("the node leaves: %s has %d replicas", s.set, s.replicas)}
	case me.GetVoter() && tolerance == 0:
		return step{why: "the other nodes have no quorum without this node"}
	}
	// Whether a pod beyond the founders must leave is worth some more questions to the API server.
	unsure := s.replicas == unknown && scale{s.set, founders}.surplus(status.GetNode().GetName()) > 0
	return step{action: stop, why: "the other nodes have a quorum without this node", doubtful: unsure}
}
