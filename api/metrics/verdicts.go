package metrics

// CensusStats summarizes the signature verification and vulnerability scan results of all tagged images. It is identical to the
// type that cluster/census returns.
type CensusStats = struct {
	Signatures, Findings            map[string]int
	Scanned, Unscannable, Unscanned int
	Ruled, Unsigned, Gated          int
	Unwatched, Old                  int
}

// WatchCensus registers the metrics of signature and scan results. Each scrape calls source, which returns nil if this node has
// no results to report.
func (r *Registry) WatchCensus(source func() *CensusStats) error {
	return watch(r, source, reportCensus)
}

// reportCensus reports a series for every label value, including those whose count is zero.
func reportCensus(out Samples, s *CensusStats) {
	if s == nil {
		out, s = out.If(false), &CensusStats{}
	}
	for _, state := range []string{"signed", "unsigned", "unverified", "untrusted", "expired", "revoked", "pending"} {
		out.With("signatures", state).Gauge("pontoon_verdict_images",
			"On the leader: tagged images that are signed, unsigned, unverified, untrusted, expired, revoked or pending.",
			float64(s.Signatures[state]))
	}
	for _, severity := range []string{"critical", "high", "medium", "low", "negligible", "unknown"} {
		out.With("severity", severity).Gauge("pontoon_verdict_vulnerable_images",
			"On the leader: tagged images by the highest severity of their vulnerabilities.", float64(s.Findings[severity]))
	}
	for state, n := range map[string]int{"scanned": s.Scanned, "unscannable": s.Unscannable, "unscanned": s.Unscanned} {
		out.With("scan", state).Gauge("pontoon_verdict_platforms",
			"On the leader: platforms of tagged images that have a scanner: scanned, unscannable or unscanned.", float64(n))
	}
	for kind, n := range map[string]int{"require": s.Unsigned, "gate": s.Gated} {
		out.With("kind", kind).Gauge("pontoon_verdict_failing_tags",
			"On the leader: tags whose image violates a rule, by kind: require (signatures) or gate (vulnerabilities).", float64(n))
	}
	out.Gauge("pontoon_verdict_ruled_tags", "On the leader: tags that a signature or vulnerability policy applies to.", float64(s.Ruled))
	out.Gauge("pontoon_verdict_unwatched_gates",
		"On the leader: vulnerability policies that apply to repositories without a scanner.", float64(s.Unwatched))
	out.Gauge("pontoon_verdict_old_databases", "On the leader: scanners whose database is older than their settings allow.", float64(s.Old))
}
