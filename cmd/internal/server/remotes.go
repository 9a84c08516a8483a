package server

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"slices"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/remotes"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
)

// outboundClients connects to other registries, webhooks and scanners.
type outboundClients struct {
	egress    *egress.Dialer // filters the addresses that admins enter
	httpProxy func(*http.Request) (*url.URL, error)
	remotes   *remotes.Remotes
}

// openRemotes creates the clients of other registries, and the dialer that filters connections to addresses that admins
// enter.
func (r *registry) openRemotes(context.Context) error {
	filter, err := r.cfg.ForEgress()
	if err != nil {
		return err
	}
	filter.Own = func(ctx context.Context) ([]string, error) { return ownHosts(ctx, r.node, r.cfg.HTTP.Host) }
	o := &outboundClients{httpProxy: http.ProxyFromEnvironment}
	if sim := r.process.Simulation; sim != nil {
		filter.Dial, filter.Resolve, o.httpProxy = sim.Dial, sim.Resolve, nil
		filter.Interfaces = func() ([]net.Addr, error) { return nil, nil }
	}
	o.egress = egress.New(filter)
	o.remotes = remotes.New(remotes.Config{
		Ledger: r.ledger, Keys: r.secrets.trust, Log: r.log, Dialer: o.egress, Direct: filter.Dial, Proxy: o.httpProxy,
		Leader: func() grpc.ClientConnInterface { return remoteLeaderConn(r.node) }, UserAgent: "pontoon/" + r.process.Release,
	})
	r.outbound = o
	if host := r.node.Transport(); host != nil {
		o.remotes.Serve(host.Registrar())
	}
	addLeaderJob(r.node, "remotes", o.remotes.Lead)
	return r.metrics.WatchRemotes(r.ledger, o.remotes.Figures)
}

// remoteLeaderConn returns a connection to the leader of the latest term. It returns nil if that is this node or is
// unknown.
func remoteLeaderConn(node *cluster.Node) grpc.ClientConnInterface {
	system, err := node.System()
	if host, id := node.Transport(), system.GetLeader(); err == nil && host != nil && id != "" && id != node.ID() {
		if conn, err := host.Conn(id, transport.Control); err == nil {
			return conn
		}
	}
	return nil
}

// ownHosts returns the host of http.host and the hosts of all members.
func ownHosts(ctx context.Context, node *cluster.Node, publicURL string) (hosts []string, err error) {
	if u, err := url.Parse(publicURL); err == nil && u.Hostname() != "" {
		hosts = append(hosts, u.Hostname())
	}
	err = node.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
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
