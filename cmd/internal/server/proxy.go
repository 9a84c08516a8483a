package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/api/proxy"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/remotes"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// openProxy creates the pull-through proxy and adds it to ociConfig. It needs the layer cache and r.outbound.
func (r *registry) openProxy(ociConfig *oci.Config) (err error) {
	c := proxy.Config{
		Ledger: ociConfig.Ledger, Locks: r.node, Push: ociConfig.ForPush(), Cache: r.storage.Cache, Source: r.storage.Source,
		Configured: r.cfg.ForProxy(), ReadOnly: ociConfig.ReadOnly, Memory: ociConfig.Memory, Log: r.log,
		TrustedVEX: r.cfg.Scan.HonourCopiedVEX,
	}
	if c.Upstream, err = r.outbound.upstreamClients(r.cfg.Proxy); err != nil {
		return err
	}
	c.Push.Metrics = nil // these metrics count only pushes by clients
	if ociConfig.Proxy, err = proxy.New(c); err != nil {
		return err
	}
	ociConfig.OnRename = api.NoteRepository
	addLeaderJob(r.node, "proxy-eviction", ociConfig.Proxy.Lead)
	return r.metrics.WatchProxy(ociConfig.Proxy.Figures)
}

// upstreamClients returns a function that looks up the client of a remote by name. The empty name selects
// proxy.remoteurl.
func (o *outboundClients) upstreamClients(p config.ProxyConfig) (_ func(context.Context, string) (*remote.Client, error), err error) {
	var configured *remote.Client
	if p.RemoteURL != "" {
		configured, err = o.remotes.FromSettings(remotes.Settings{
			URL:      p.RemoteURL,
			User:     p.Username,
			Password: p.Password,
			Command:  p.Command,
			Lifetime: p.Lifetime,
		})
		if err != nil {
			return nil, fmt.Errorf("open proxy.remoteurl: %w", err)
		}
	}
	return func(ctx context.Context, name string) (*remote.Client, error) {
		switch {
		case name != "":
			return o.remotes.Client(ctx, name)
		case configured == nil:
			return nil, errors.New("proxy.remoteurl is set on the leader, but not on this node")
		}
		return configured, nil
	}, nil
}
