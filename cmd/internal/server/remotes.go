package server

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"slices"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/remotes"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
)

// openRemotes creates the clients of other registries, and the dialer that filters connections to addresses that admins
// enter.
func (r *registry) openRemotes(context.Context) error {
	filter, err := r.cfg.ForEgress()
	if err != nil {
		return err
	}
	filter.Own = r.ownHosts
	r.httpProxy = http.ProxyFromEnvironment
	if sim := r.process.Simulation; sim != nil {
		filter.Dial, filter.Resolve, r.httpProxy = sim.Dial, sim.Resolve, nil
		filter.Interfaces = func() ([]net.Addr, error) { return nil, nil }
	}
	r.egress = egress.New(filter)
	r.remotes = remotes.New(remotes.Config{
		Ledger: r.ledger, Keys: r.trust, Log: r.log, Dialer: r.egress, Direct: filter.Dial, Proxy: r.httpProxy, Leader: r.remoteLeaderConn,
		UserAgent: "pontoon/" + r.process.Release,
	})
	if host := r.node.Transport(); host != nil {
		r.remotes.Serve(host.Registrar())
	}
	addLeaderJob(r.node, "remotes", r.remotes.Lead)
	return r.metrics.WatchRemotes(r.ledger, r.remotes.Figures)
}

// remoteLeaderConn returns a connection to the leader of the latest term. It returns nil if that is this node or is
// unknown.
func (r *registry) remoteLeaderConn() grpc.ClientConnInterface {
	system, err := r.node.System()
	if host, id := r.node.Transport(), system.GetLeader(); err == nil && host != nil && id != "" && id != r.node.ID() {
		if conn, err := host.Conn(id, transport.Control); err == nil {
			return conn
		}
	}
	return nil
}

// ownHosts returns the host of http.host and the hosts of all members.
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
