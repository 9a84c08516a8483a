package metrics

// PackageIndexStats describes a node's index of the packages in images.
type PackageIndexStats struct {
	Bytes                         uint64
	Incomplete                    bool
	Documents, Rejected, Rebuilds uint64
}

// WatchPackageIndex registers the metrics of the package index. Each scrape calls source.
func (r *Registry) WatchPackageIndex(source func() PackageIndexStats) error {
	return watch(r, source, func(out Samples, s PackageIndexStats) {
		incomplete := 0.0
		if s.Incomplete {
			incomplete = 1
		}
		out.Gauge("pontoon_package_index_bytes", "Size of the package index on this node's disk.", float64(s.Bytes))
		out.Gauge("pontoon_package_index_incomplete",
			"1 while the package index is being built or checked, or waits for the disk or the store.", incomplete)
		out.Counter("pontoon_package_index_documents_total", "SBOMs and package lists that this node has indexed.", float64(s.Documents))
		out.Counter("pontoon_package_index_rejected_documents_total",
			"SBOMs that were malformed, too large or in an unsupported format.", float64(s.Rejected))
		out.Counter("pontoon_package_index_rebuilds_total", "Times that this node deleted an unusable package index.", float64(s.Rebuilds))
	})
}
