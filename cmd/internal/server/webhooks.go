package server

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"slices"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/notify"
	"github.com/pontoon-registry/pontoon/meta"
)

// openWebhooks needs r.auth.
func (r *registry) openWebhooks(ledger meta.Ledger, metrics *api.Metrics) error {
	r.notifier = notify.New(notify.Config{
		Ledger: ledger, Keys: r.trust, Log: r.log, NodeID: r.node.ID(), Dialer: r.egress, HasUser: r.auth.HasUser,
		Endpoints: r.cfg.Notifications.Endpoints, Patience: r.cfg.Notifications.Patience,
		Host: r.cfg.HTTP.Host, Own: func() string { return *cmp.Or(r.url.Load(), new(string)) },
	})
	r.node.Lead(cluster.Duty{Name: "webhooks", Run: func(ctx context.Context, _ cluster.Leadership) error { return r.notifier.Lead(ctx) }})
	return metrics.WatchWebhooks(r.notifier.Figures)
}

// ownHosts are those of the members, and the one that clients use.
func (r *registry) ownHosts(ctx context.Context) (hosts []string, err error) {
	if u, err := url.Parse(r.cfg.HTTP.Host); err == nil && u.Hostname() != "" {
		hosts = append(hosts, u.Hostname())
	}
	err = r.node.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		nodes, err := v.Nodes()
		for _, n := range nodes {
			for _, address := range []string{n.GetAddress(), n.GetGossipAddress()} {
				if host, _, _ := net.SplitHostPort(address); host != "" && !slices.Contains(hosts, host) {
					hosts = append(hosts, host)
				}
			}
		}
		return err
	})
	return hosts, err
}
