package server

import (
	"context"
	"io"
	"net/http"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/anatomy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// configurations opens blobs for the descriptions of images.
func (r *registry) configurations() anatomy.Open {
	read := r.blobReader(&storeFront{r.store.blobs, r.same.Admit, r.store.explain})
	return func(ctx context.Context, blob *metav1.Blob) (io.ReadCloser, error) { return read(ctx, blob, 0) }
}

// operators builds the operators' API, and adds it to the mounts of the registry's listener if admin.allow says so.
func (r *registry) operators(mounts map[string]http.Handler) (http.Handler, error) {
	c := admin.Config{
		Ledger: r.ledger, Members: r, Membership: r, Trust: r, Collector: r.gc, Backups: r.backup, Holds: r.gc.holds, NoRules: r.cfg.NoTokens(),
		NoDelete: !r.cfg.Storage.Delete, ReadOnly: r.cfg.ReadOnly(),
		Doctor: r.doctor, Audit: r.audit, Lifecycle: lifecycleOf(r.cfg), Draining: r.draining, Notifier: r.notifier, Fetcher: r.proxy,
	}
	c.Remotes, c.Store = r.remotes, r.configurations()
	c.Signatures = r.signatures()
	c.Mirrors, c.Sides = r.mirrors, r.mirrors
	c.NoACME, c.Applied = !r.acme.On(), r.node.Wait
	c.Stores, c.Adopter = r.stores, r.adopter()
	if r.cfg.Auth.Login() {
		c.Users, c.Elsewhere = r.auth.Users, r.auth
	}
	handler, err := admin.New(c)
	if err != nil {
		return nil, err
	}
	allowed, err := r.cfg.Admin.Ranges()
	if len(allowed) > 0 {
		mounts[admin.PathPrefix] = api.AllowFrom(allowed, admin.Remote(handler, r.auth))
	}
	return handler, err
}
