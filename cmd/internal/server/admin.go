package server

import (
	"context"
	"io"
	"net/http"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/anatomy"
	"github.com/pontoon-registry/pontoon/blobs"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// imageConfigOpener returns the function with which the admin API reads image configuration blobs.
func (r *registry) imageConfigOpener() anatomy.Open {
	read := r.blobReader(r.storeForClients(func(s blobs.Store) blobs.Store { return s }))
	return func(ctx context.Context, blob *metav1.Blob) (io.ReadCloser, error) { return read(ctx, blob, 0) }
}

// newAdminAPI returns the handler of the admin API. If admin.allow lists networks, it also adds the API to mounts, the
// extra paths of the registry's listener.
func (r *registry) newAdminAPI(mounts map[string]http.Handler) (http.Handler, error) {
	c := admin.Config{
		Ledger:         r.ledgerForImages(),
		Members:        r,
		Membership:     r,
		Trust:          r,
		Collector:      r.gc,
		Backups:        r.backup,
		Holds:          r.gc.holds,
		NoRules:        r.cfg.NoTokens(),
		NoDelete:       !r.cfg.Storage.Delete,
		ReadOnly:       r.cfg.ReadOnly(),
		HasTokenServer: r.cfg.Auth.Has("token"),
		Doctor:         r.doctor,
		Audit:          r.audit,
		Lifecycle:      adminLifecycle(r.cfg),
		Draining:       r.draining,
		Notifier:       r.notifier,
		Fetcher:        r.proxy,
		Images:         r.proxy,
		Pusher:         r.oci.Pusher(),
		Memory:         r.ociConfig.Memory,
	}
	c.Remotes, c.Store = r.remotes, r.imageConfigOpener()
	c.Denials, c.Fingerprint = r.denials, r.trust.Fingerprint
	c.Protection, c.Regions, c.Inventory = r, r, r
	c.Packages, c.PackageAliases = r.packages, r.packages
	c.Anomalies = r.anomalies
	c.ProjectCreators = r.cfg.Projects.Creators
	c.Signatures = r.adminSignatures()
	c.Mirrors, c.Sides = r.mirrors, r.mirrors
	c.NoACME, c.Applied = !r.acme.On(), r.node.Wait
	c.Stores, c.Adopter, c.Storage, c.Scrub = r.legacyStores, r.newAdopter(), r, r.scrubSchedule()
	c.Preheaters = r.cfg.Agents.Preheat
	if r.acceptsJoins() {
		c.NewJoinToken = r.newJoinToken
	}
	if r.fleet != nil {
		c.Agents = r.fleet
	}
	if r.cfg.Auth.Login() {
		c.Users, c.HasUser, c.HtpasswdUsers, c.Elsewhere = r.auth.Users, r.auth.HasUser, r.auth.HtpasswdUsers, r.auth
		c.Providers = identityResolver{r.providers, r.ledger, r.auth.HasUser}
		c.Identities, c.LocalLoginsDisabled = r.auth, r.cfg.Auth.LocalDisabled
		c.LocalUsers = localUsers{r.auth, r.trust, r.cfg.HTTP.TLS.Mode == "issued"}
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
