package doctor

import (
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/config"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// regionChecks returns a check for the store of each other region, because a node writes to all of them.
func (t target) regionChecks() (all []check) {
	for _, r := range t.config.OtherRegions() {
		all = append(all, check{"regions", "the store of region " + r.Name, func(ctx context.Context) findings {
			out := t.probeRegion(ctx, r)
			for _, f := range out {
				f.Text = r.Name + ": " + f.GetText()
			}
			return out
		}})
	}
	return all
}

func (t target) probeRegion(ctx context.Context, r config.RegionConfig) findings {
	if r.Storage.IsBucket() {
		return probeBucket(ctx, "regions", t.region(r))
	}
	return t.asNodeUser(func() findings { return probeDirectory("regions", r.Storage.Filesystem.RootDirectory) })
}

// diagnoseRegions reports stores that are only configured. The jobs report the problems of the others.
func diagnoseRegions(s *adminv1.GetStatusResponse) (out findings) {
	for _, store := range s.GetRegions().GetStores() {
		if store.GetState() == "not added" {
			out = append(out, warning("regions", "the store of region %s is configured, but not added: "+
				"run `pontoon region add %[1]s`, or remove it from the regions setting", store.GetRegion())...)
		}
	}
	return out
}

// NodesLackingRegions returns the names of the members whose settings lack one of the regions, or name another bucket for it than
// this node's. It omits members that do not respond, because a region may be added during an outage.
func (n *Node) NodesLackingRegions(ctx context.Context, members []*adminv1.Member, regions []string) []string {
	var names []string
	for _, result := range n.collectSettings(ctx, members) {
		isOther := result.member.GetId() != n.Cluster.ID()
		if isOther && result.checkup != nil && !n.InUse.AgreesOnRegions(result.checkup.GetShared(), regions) {
			names = append(names, memberName(result.member))
		}
	}
	slices.Sort(names)
	return names
}
