package server

import (
	"net/http"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
)

// newAdminAPI returns the handler of the admin API. If admin.allow lists networks, it also adds the API to mounts, the
// extra paths of the registry's listener.
func (r *registry) newAdminAPI(mounts map[string]http.Handler) (http.Handler, error) {
	c := r.adminConfig
	r.configureStorageAdmin(&c)
	members := membership{r.node, r.shutdown.departure, r.log}
	c.Ledger, c.Applied, c.Draining = r.storage.LedgerForImages(), r.node.Wait, r.shutdown.draining
	c.Membership, c.Trust, c.CurrentUsers = members, members, r.auth.CurrentUsers
	c.Members, c.Protection, c.Doctor = r.status, r.status, r.doctor
	c.NoRules, c.HasTokenServer = r.cfg.NoTokens(), r.cfg.Auth.Has("token")
	c.NoDelete, c.ReadOnly = !r.cfg.Storage.Delete, r.cfg.ReadOnly()
	c.Audit, c.Notifier, c.Remotes = r.audit, r.notifier, r.outbound.remotes
	c.Fetcher, c.Images = r.ociConfig.Proxy, r.ociConfig.Proxy
	c.Pusher, c.Memory = r.oci.Pusher(), r.ociConfig.Memory
	c.Fingerprint, c.NoACME = r.secrets.trust.Fingerprint, !r.acme.On()
	c.Lifecycle = adminLifecycle(r.cfg)
	c.ProjectCreators = r.cfg.Projects.Creators
	c.Preheaters = r.cfg.Agents.Preheat
	if r.cfg.Auth.Login() {
		c.Users, c.HasUser, c.HtpasswdUsers, c.Elsewhere = r.auth.Users, r.auth.HasUser, r.auth.HtpasswdUsers, r.auth
		c.Providers = identityResolver{r.providers, r.ledger, r.auth.HasUser}
		c.Identities, c.LocalLoginsDisabled = r.auth, r.cfg.Auth.LocalDisabled
		c.LocalUsers = localUsers{r.auth, r.secrets.trust, r.cfg.HTTP.TLS.Mode == "issued"}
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
