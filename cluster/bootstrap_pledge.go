package cluster

import (
	"maps"
	"slices"
)

// choosePledge returns the pledge that a node without a cluster should hold. It takes the node's current pledge and those
// of the other discovered nodes without a cluster. A nil pledge means that the node has not pledged yet.
//
//   - A node without a pledge follows the discovered founder with the lowest ID. If there is none, it waits until expect
//     nodes are known, and pledges to the expect lowest IDs if its own is among them.
//   - A follower always adopts its founder's pledge, even if the founder has yielded to another founder.
//   - A founder that has not begun to bootstrap yields to a founder with a lower ID.
//
// Of overlapping sets, only one can bootstrap. A founder bootstraps when all its members have pledged to it, and never
// changes its pledge afterwards (identity.Founding). A member leaves a founder only after that founder has yielded, and
// founders yield only to lower IDs, so a pledge never moves back.
func choosePledge(self string, expect int, mine *pledge, seen map[string]*pledge) *pledge {
	founder := lowestFounder(seen, expect)
	switch {
	case mine == nil && founder != nil:
		return founder
	case mine == nil:
		return initialPledge(self, expect, seen)
	case mine.Founder == self:
		if founder != nil && founder.Founder < self {
			return founder
		}
		return mine
	default:
		if theirs := seen[mine.Founder]; theirs != nil && len(theirs.Members) == expect {
			return theirs
		}
		return mine
	}
}

// lowestFounder returns the pledge of the lowest node that has pledged to itself.
func lowestFounder(seen map[string]*pledge, expect int) *pledge {
	for _, id := range slices.Sorted(maps.Keys(seen)) {
		if p := seen[id]; p != nil && p.Founder == id && len(p.Members) == expect {
			return p
		}
	}
	return nil
}

func initialPledge(self string, expect int, seen map[string]*pledge) *pledge {
	ids := append(slices.Collect(maps.Keys(seen)), self)
	slices.Sort(ids)
	if len(ids) < expect {
		return nil
	}
	members := ids[:expect:expect]
	if !slices.Contains(members, self) {
		return nil // there are more nodes than expected, and this one joins later
	}
	return &pledge{Members: members, Founder: members[0]}
}
