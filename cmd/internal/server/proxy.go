package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/api/proxy"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/remotes"
)

// openProxy creates the pull-through proxy and adds it to ociConfig. It needs r.cache and r.remotes.
func (r *registry) openProxy(ociConfig *oci.Config) (err error) {
	c := proxy.Config{
		Ledger: ociConfig.Ledger, Locks: r.node, Push: ociConfig.ForPush(), Cache: r.cache,
		Configured: r.cfg.ForProxy(), ReadOnly: ociConfig.ReadOnly, Memory: ociConfig.Memory, Log: r.log,
	}
	c.Source = func(name string) (blobs.Source, error) {
		if name == ociConfig.StoreName {
			return ociConfig.Store, nil
		}
		return importedStores{r}.Source(name)
	}
	if c.Upstream, err = r.upstreamClients(); err != nil {
		return err
	}
	c.Push.Metrics = nil // these metrics count only pushes by clients
	if r.proxy, err = proxy.New(c); err != nil {
		return err
	}
	ociConfig.Proxy, ociConfig.OnRename = r.proxy, api.NoteRepository
	addLeaderJob(r.node, "proxy-eviction", r.proxy.Lead)
	return r.metrics.WatchProxy(r.proxy.Figures)
}

// upstreamClients returns a function that looks up the client of a remote by name. The empty name selects
// proxy.remoteurl.
func (r *registry) upstreamClients() (_ func(context.Context, string) (*remote.Client, error), err error) {
	var configured *remote.Client
	if p := r.cfg.Proxy; p.RemoteURL != "" {
		configured, err = r.remotes.FromSettings(remotes.Settings{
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
			return r.remotes.Client(ctx, name)
		case configured == nil:
			return nil, errors.New("proxy.remoteurl is set on the leader, but not on this node")
		}
		return configured, nil
	}, nil
}
