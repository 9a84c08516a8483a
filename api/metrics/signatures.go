package metrics

// SignatureStats describes the leader job that verifies signatures. It has the same fields as the type that cluster/examine
// returns.
type SignatureStats = struct {
	Examined, Failed uint64
	Waiting, Failing int
}

// WatchExaminer registers the metrics of signature verification. Each scrape calls source.
func (r *Registry) WatchExaminer(source func() SignatureStats) error {
	return watch(r, source, func(out Samples, s SignatureStats) {
		out.Counter("pontoon_examinations_total", "Images whose signatures this node has verified as the leader.", float64(s.Examined))
		out.Counter("pontoon_examination_failures_total", "Failed attempts of this node to read signatures.", float64(s.Failed))
		out.Gauge("pontoon_examinations_waiting",
			"On the leader: images whose signatures are waiting for verification.", float64(s.Waiting))
		out.Gauge("pontoon_examinations_failing", "On the leader: images whose signatures cannot be read now.", float64(s.Failing))
	})
}
