package metrics

import "time"

// WebhookStats describes the delivery of webhook events. It is identical to the type that cluster/notify returns.
type WebhookStats = struct {
	Lag                        time.Duration
	SetAside, Halted           int
	Delivered, Failed, Dropped uint64
}

// WatchWebhooks registers the metrics of webhooks. Each scrape calls source.
func (r *Registry) WatchWebhooks(source func() WebhookStats) error {
	return watch(r, source, func(out Samples, s WebhookStats) {
		out.Gauge("pontoon_webhook_lag_seconds",
			"On the leader: age of the oldest event that a webhook has yet to deliver.", s.Lag.Seconds())
		out.Gauge("pontoon_webhook_set_aside", "On the leader: dead-lettered webhook events.", float64(s.SetAside))
		out.Gauge("pontoon_webhook_halted", "On the leader: webhooks that are stopped or paused.", float64(s.Halted))
		out.Counter("pontoon_webhook_delivered_total", "Webhook requests of this node that a receiver accepted.", float64(s.Delivered))
		out.Counter("pontoon_webhook_failures_total", "Webhook requests of this node that failed.", float64(s.Failed))
		out.Counter("pontoon_webhook_pulls_dropped_total",
			"Pull events of this node that a webhook subscribes to and that were not delivered.", float64(s.Dropped))
	})
}
