package metrics

import "time"

// AnomalyStats describes the alerts on unusual pulls.
type AnomalyStats struct {
	Rules  []AnomalyRuleStats
	Behind bool
}

// AnomalyRuleStats describes the alerts of one rule in the whole cluster.
type AnomalyRuleStats struct {
	Name   string
	Alerts uint64
	// Last is the Unix time of the last alert, or 0.
	Last time.Duration
}

// WatchAnomalies registers the metrics of anomaly detection. Each scrape calls source.
func (r *Registry) WatchAnomalies(source func() AnomalyStats) error {
	return watch(r, source, func(out Samples, s AnomalyStats) {
		out.Gauge("pontoon_anomaly_behind", "1 if anomaly.enabled is set, but recent pulls have not been evaluated.", Bool(s.Behind))
		for _, rule := range Each(out, s.Rules) {
			of := out.With("rule", rule.Name)
			of.Counter("pontoon_anomaly_alerts_total",
				"Alerts on unusual pulls and on gaps in the audit log. Every node reports the total of the cluster.", float64(rule.Alerts))
			of.Gauge("pontoon_anomaly_last_alert_timestamp_seconds",
				"Unix time at which the rule last raised an alert, or 0.", rule.Last.Seconds())
		}
	})
}
