package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/cluster/notify"
)

// openWebhooks creates the notifier and registers the leader job that delivers webhooks. It needs r.auth.
func (r *registry) openWebhooks(context.Context) error {
	r.notifier = notify.New(notify.Config{
		Ledger: r.ledger, Keys: r.secrets.trust, Log: r.log, NodeID: r.node.ID(), Dialer: r.outbound.egress,
		HasUser: r.auth.HasUser, Sources: r.auth.Sources,
		Endpoints: r.cfg.Notifications.Endpoints, Patience: r.cfg.Notifications.Patience,
		Host: r.cfg.HTTP.Host, Own: r.listener.registryURL, Proxy: r.outbound.httpProxy,
	})
	addLeaderJob(r.node, "webhooks", r.notifier.Lead)
	return r.metrics.WatchWebhooks(r.notifier.Figures)
}
