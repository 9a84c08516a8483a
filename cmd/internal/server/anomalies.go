package server

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster/anomaly"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openAnomalies registers the leader job and the metrics of the alerts on unusual pulls.
func (r *registry) openAnomalies(context.Context) error {
	c, err := r.cfg.ForAnomaly()
	if err != nil {
		return err
	}
	c.Ledger, c.Audit, c.Log = r.ledger, r.audit, r.log
	job := anomaly.New(c)
	r.adminConfig.Anomalies = job
	if c.Enabled {
		addLeaderJob(r.node, "anomaly", job.Run)
	}
	return r.metrics.WatchAnomalies(func() metrics.AnomalyStats { return anomalyStats(job, r.ledger) })
}

func anomalyStats(job *anomaly.Job, ledger meta.Ledger) metrics.AnomalyStats {
	var state *metav1.AnomalyState
	// Without a state, detection is behind.
	_ = ledger.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) (err error) {
		state, err = v.AnomalyState()
		return err
	})
	out := metrics.AnomalyStats{Behind: job.Behind(state)}
	for _, name := range anomaly.RuleNames() {
		rule := metrics.AnomalyRuleStats{Name: name}
		for _, total := range state.GetTotals() {
			if total.GetRule() == name {
				rule.Alerts, rule.Last = total.GetCount(), time.Duration(total.GetLast())
			}
		}
		out.Rules = append(out.Rules, rule)
	}
	return out
}
