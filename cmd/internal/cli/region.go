package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type regionClient = adminv1connect.RegionServiceClient

var regionService = newService(adminv1connect.NewRegionServiceClient)

func newRegion(a *app) *cobra.Command {
	return group("region", "Manage a layer store in each region",
		newRegionList(a),
		newRegionAdd(a),
		newRegionRemove(a),
		newRegionDeclareLost(a),
	)
}

// writeRegionImpact prints what depends on a store. fate says what happens to the layers that no other store has.
func writeRegionImpact(w io.Writer, impact *adminv1.RegionImpact, fate string) {
	if impact.GetLayers() == 0 {
		verb.Say(w, "other regions have all of its layers")
	} else {
		verb.Say(w, "no other usable store has %s (%s): %s", verb.Count(impact.GetLayers(), "layer"), units.Bytes(impact.GetBytes()), fate)
	}
	for _, image := range impact.GetImages() {
		verb.Say(w, "  %s", image)
	}
	if impact.GetMoreImages() {
		verb.Say(w, "  and more")
	}
	verb.Warn(w, impact.GetWarnings())
}
