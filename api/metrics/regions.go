package metrics

import adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"

// RegionStats describes the regional stores, as one node sees them.
type RegionStats struct {
	// Status is nil if the metadata could not be read.
	Status                   *adminv1.ListRegionsResponse
	CopiedBytes, RemoteReads int64
}

// WatchRegions registers the metrics of the regional stores. Each scrape calls source.
func (r *Registry) WatchRegions(source func() RegionStats) error {
	return watch(r, source, func(out Samples, s RegionStats) {
		for _, store := range Each(out, s.Status.GetStores()) {
			// Service discovery often sets the label "region".
			of := out.With("store", store.GetRegion()).If(store.GetState() != "not added")
			of.Gauge("pontoon_region_store_usable", "1 if this node can use the region's store.", Bool(store.GetProblem() == ""))
			of.Gauge("pontoon_region_store_filled", "1 if the store has been filled, and is neither lost nor being removed.",
				Bool(store.GetState() == "filled"))
			of.Gauge("pontoon_region_pending_layers", "Layers that wait to be copied to the store.", float64(store.GetPendingLayers()))
			of.Gauge("pontoon_region_pending_bytes", "Bytes that wait to be copied to the store.", float64(store.GetPendingBytes()))
		}
		known := out.If(s.Status != nil)
		known.Gauge("pontoon_region_two_copies", "1 if a push is acknowledged only when two regions have its layers.",
			Bool(s.Status.GetTwoCopies()))
		known.Gauge("pontoon_region_single_copy_layers",
			"Layers that fewer than two usable stores have. A lower bound unless two usable stores are nearly complete.",
			float64(s.Status.GetSingleCopyLayers()))
		out.Counter("pontoon_region_copied_bytes_total", "Bytes that this node has copied between regional stores.", float64(s.CopiedBytes))
		out.Counter("pontoon_region_remote_reads_total", "Reads that this node has served from another region.", float64(s.RemoteReads))
	})
}
