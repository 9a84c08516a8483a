package metrics

import "time"

type auditStats struct {
	written, lost, size uint64
	failing             bool
	lag                 time.Duration
}

// WatchAudit registers the metrics of the audit log. Each scrape calls source for the number of written and lost records, the
// size of the closed files in bytes and the failure state. It calls lag for the delay of the copies to syslog and standard output.
func (r *Registry) WatchAudit(source func() (written, lost, size uint64, failing bool), lag func() time.Duration) error {
	return watch(r, func() auditStats {
		written, lost, size, failing := source()
		return auditStats{written, lost, size, failing, lag()}
	}, func(out Samples, s auditStats) {
		out.Counter("pontoon_audit_records_total", "Records that this node wrote to its audit log.", float64(s.written))
		out.Counter("pontoon_audit_lost_total",
			"Audit records that were not written, or were deleted early without a copy.", float64(s.lost))
		out.Gauge("pontoon_audit_failing",
			"1 while the audit log cannot be written, sent or archived; `pontoon status` shows why.", Bool(s.failing))
		out.Gauge("pontoon_audit_bytes", "Size of the closed files of the audit log, which audit.maxsize limits.", float64(s.size))
		out.Gauge("pontoon_audit_lag_seconds",
			"Time since syslog and standard output were last up to date with this node's audit log; 0 if neither is used.", s.lag.Seconds())
	})
}
