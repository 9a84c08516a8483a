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

// openProxy lets the registry pull through. It needs r.cache and r.remotes.
func (r *registry) openProxy(registry *oci.Config) (err error) {
	c := proxy.Config{
		Ledger: registry.Ledger, Locks: r.node, Push: registry.ForPush(), Cache: r.cache,
		Configured: r.cfg.ForProxy(), ReadOnly: registry.ReadOnly, Log: r.log,
	}
	c.Source = func(name string) (blobs.Source, error) {
		if name == registry.StoreName {
			return registry.Store, nil
		}
		return r.stores.Source(name)
	}
	if c.Upstream, err = r.upstreams(); err != nil {
		return err
	}
	c.Push.Metrics = nil // they count what clients push
	if r.proxy, err = proxy.New(c); err != nil {
		return err
	}
	registry.Proxy, registry.OnRename = r.proxy, api.NoteRepository
	addLeaderJob(r.node, "proxies", r.proxy.Lead)
	return r.metrics.WatchProxy(r.proxy.Figures)
}

// upstreams answers the clients of remotes by name, and that of the settings for none.
func (r *registry) upstreams() (_ func(context.Context, string) (*remote.Client, error), err error) {
	var configured *remote.Client
	if p := r.cfg.Proxy; p.RemoteURL != "" {
		configured, err = r.remotes.FromSettings(remotes.Settings{URL: p.RemoteURL, User: p.Username, Password: p.Password, Command: p.Command, Lifetime: p.Lifetime})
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
