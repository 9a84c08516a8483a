package api

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// WatchAudit makes every scrape ask source for the records that were written and lost, and the bytes of their files, and lag
// for how far its copies are behind. Call it once.
func (m *Metrics) WatchAudit(source func() (written, lost, size uint64, failing bool), lag func() time.Duration) error {
	m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "pontoon_audit_lag_seconds", Help: "Time since syslog and standard output were last up to date with this node's audit log; 0 if neither is used.",
	}, func() float64 { return lag().Seconds() }))
	figures := func(written, lost, size uint64, failing bool) []figure {
		return []figure{
			{"pontoon_audit_records_total", "Records that this node wrote to its audit log.", float64(written), prometheus.CounterValue},
			{"pontoon_audit_lost_total", "Audit records that were not written, or were deleted early without a copy.", float64(lost), prometheus.CounterValue},
			{"pontoon_audit_failing", "1 while the audit log cannot be written, sent or archived; `pontoon status` shows why.", truth(failing), prometheus.GaugeValue},
			{"pontoon_audit_bytes", "Size of the closed files of the audit log, which audit.maxsize limits.", float64(size), prometheus.GaugeValue},
		}
	}
	return m.registry.Register(&figureCollector{
		figures: func(time.Time) []figure { return figures(source()) },
		all:     figures(0, 0, 0, false),
		descs:   map[string]*prometheus.Desc{},
	})
}
