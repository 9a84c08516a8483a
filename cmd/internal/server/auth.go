package server

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/meta"
)

// openAuth creates the authenticator and its external identity providers.
func (r *registry) openAuth(context.Context) (err error) {
	if r.providers, err = openIdentityProviders(r.cfg, r.metrics, r.log); err != nil {
		return err
	}
	c := r.cfg.ForAuth(r.metrics, r.log)
	c.Elsewhere, c.IssuerURLs = r.providers.Elsewhere, r.cfg.IssuerURLs()
	c.Ledger, c.Keys, c.Sealer = r.ledger, r.secrets.trust.TokenKeys, r.secrets.trust
	if r.isMember() {
		c.NodeID, c.Provision = r.node.ID(), r.personalProjects()
		c.RemovalsPath, c.WriteFile = filepath.Join(r.cfg.Cluster.DataDir, "htpasswd-removals.json"), disk.WriteFile
	} else {
		c.NodeID, c.Standby = "standby", true
	}
	if r.auth, err = auth.New(c); err != nil {
		return err
	}
	return r.providers.watchLDAP(r.auth, r.metrics)
}

// openAccountUpdates registers the leader jobs for the accounts of identity providers, and the health check of the LDAP job.
func (r *registry) openAccountUpdates(context.Context) error {
	addLeaderJob(r.node, "sso-logins", r.auth.WatchSignOns)
	if p := r.providers; p.ldap != nil {
		addLeaderJob(r.node, "ldap-recheck", r.auth.Recheck)
		p.checks = append(p.checks, api.Check{Name: "ldap-recheck", Advisory: true, Run: r.auth.Rechecked})
	}
	return nil
}

// checkTokens is the health check of a node that cannot issue tokens. It fails only if access rules have been defined.
func (r *registry) checkTokens(ctx context.Context) (problem error) {
	_ = r.localState().View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // other checks report an unreadable state
		if !v.Access().Rules().OnlyInitial() {
			problem = fmt.Errorf("%w. Until then, the node uses Basic authentication: "+
				"access rules apply, but most clients cannot pull anonymously", r.cfg.NoTokens())
		}
		return nil
	})
	return problem
}
