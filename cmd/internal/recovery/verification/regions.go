package verification

import (
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxLeaderSilence is how long a healthy voter may go without contact with the leader.
const maxLeaderSilence = 5 * time.Second

// AddRegionLoss adds the loss of one region's nodes to p, unless all members have the same region or none. Call it after AddNodeLoss.
// The location of the store is unknown, so the result states that it depends on the store.
func AddRegionLoss(p *adminv1.Protection, members []*adminv1.Member, sharedStore bool) {
	if l := regionLoss(members, sharedStore); l != nil {
		p.Losses = slices.Insert(p.GetLosses(), 1, l)
	}
}

func regionLoss(members []*adminv1.Member, sharedStore bool) *adminv1.Loss {
	regions := map[string][]string{}
	for _, m := range members {
		region := strings.ToLower(m.GetRegion())
		regions[region] = append(regions[region], m.GetName())
	}
	if len(regions) < 2 {
		return nil
	}
	needed := slices.DeleteFunc(slices.Sorted(maps.Keys(regions)), func(region string) bool { return hasQuorumWithout(members, region) })
	l := &adminv1.Loss{Kind: lossOfRegion}
	switch {
	case len(regions[""]) > 0:
		l.Detail = "regions are ignored, because some nodes have none"
		l.Advice = "set cluster.region on " + strings.Join(regions[""], ", ")
	case !sharedStore:
		l.Detail, l.Advice = "the layers are in a node's data directory", "use a store that every region can reach"
	case len(needed) > 0:
		l.Detail = "there is no quorum without " + strings.Join(needed, " or without ")
		l.Advice = "keep healthy nodes in at least three regions, with cluster.voters of 3 or more"
	default:
		l.Survivable, l.AtRisk = true, durationpb.New(0)
		l.Detail = "if the shared store is still reachable, the other regions continue"
	}
	return l
}

// hasQuorumWithout reports whether the healthy voters outside a region are a majority of all voters.
func hasQuorumWithout(members []*adminv1.Member, region string) bool {
	voters, left := 0, 0
	for _, m := range members {
		if !m.GetVoter() {
			continue
		}
		voters++
		if isHealthy(m) && !strings.EqualFold(m.GetRegion(), region) {
			left++
		}
	}
	return left > voters/2
}
