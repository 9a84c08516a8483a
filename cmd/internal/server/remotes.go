package server

import (
	"context"
	"net/http"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/remotes"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
)

// openRemotes also makes the one dialer for all addresses that admins name.
func (r *registry) openRemotes(ledger meta.Ledger, metrics *api.Metrics) error {
	guard, err := r.cfg.ForEgress()
	if err != nil {
		return err
	}
	guard.Own = r.ownHosts
	r.egress = egress.New(guard)
	r.remotes = remotes.New(remotes.Config{
		Ledger: ledger, Keys: r.trust, Log: r.log, Dialer: r.egress, Proxy: http.ProxyFromEnvironment, Leader: r.otherLeader,
		UserAgent: "pontoon/" + r.release,
	})
	if host := r.node.Transport(); host != nil {
		r.remotes.Serve(host.Registrar())
	}
	r.node.Lead(cluster.Duty{Name: "remotes", Run: func(ctx context.Context, _ cluster.Leadership) error { return r.remotes.Lead(ctx) }})
	return metrics.WatchRemotes(ledger, r.remotes.Figures)
}

// otherLeader is the connection to the node that has opened the last term, unless that is this one.
func (r *registry) otherLeader() grpc.ClientConnInterface {
	system, err := r.node.System()
	if host, id := r.node.Transport(), system.GetLeader(); err == nil && host != nil && id != "" && id != r.node.ID() {
		if conn, err := host.Conn(id, transport.Control); err == nil {
			return conn
		}
	}
	return nil
}
