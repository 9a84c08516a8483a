package words

import (
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// regionStatus returns a line for each regional store, and one about the copies.
func regionStatus(r *adminv1.ListRegionsResponse) (out Lines) {
	for _, s := range r.GetStores() {
		text := RegionState(s)
		if s.GetPendingLayers() > 0 {
			text += ", waiting for " + RegionPending(s)
		}
		out.add("region", "%s: %s", s.GetRegion(), text)
	}
	if len(out) > 0 {
		out.add("copies", "%s", RegionCopies(r))
	}
	return out
}

// RegionState returns the state of a regional store, unless the node cannot use the store.
func RegionState(s *adminv1.RegionStore) string {
	if s.GetProblem() != "" && s.GetState() != "lost" {
		return "UNUSABLE"
	}
	return s.GetState()
}

// RegionPending describes the layers that wait to be copied to a store.
func RegionPending(s *adminv1.RegionStore) string {
	if s.GetPendingLayers() == 0 {
		return "-"
	}
	return fmt.Sprintf("%s (%s)", units.Count(s.GetPendingLayers(), "layer"), units.Bytes(s.GetPendingBytes()))
}

// RegionCopies says when a push is acknowledged, and how many layers lack a second copy.
func RegionCopies(r *adminv1.ListRegionsResponse) string {
	text := "a push waits for one region, until three stores are filled"
	if r.GetTwoCopies() {
		text = "a push waits for two regions"
	}
	single := r.GetSingleCopyLayers() + r.GetImportedLayers()
	switch {
	case r.GetLostLayers() > 0:
		return text + "; no intact copy of " + units.Count(r.GetLostLayers(), "layer")
	case single > 0 && r.GetMoreSingleCopies():
		return text + "; no second copy of at least " + units.Count(single, "layer")
	case single > 0:
		return text + "; no second copy of " + units.Count(single, "layer")
	case r.GetMoreSingleCopies():
		return text + "; layers may have no second copy"
	}
	return text + "; every layer has at least two copies"
}

// HasRegionalStores reports whether a node has the regions setting, which excludes a replica.
func HasRegionalStores(s *adminv1.GetStorageResponse) bool {
	return slices.ContainsFunc(s.GetJobs(), func(j *adminv1.JobHealth) bool { return j.GetName() == "region-stores" })
}
