package server

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/ldap"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/oidc"
	"github.com/pontoon-registry/pontoon/api/tokenserver"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// identityProviders holds the external identity providers: OIDC issuers, a token server and an LDAP directory. Their
// health checks are advisory, because other users can still log in when a provider fails.
type identityProviders struct {
	auth.Elsewhere
	checks      []api.Check
	issuers     *oidc.Issuers // never nil, but may be empty
	tokenServer *tokenserver.Server
	ldap        *ldap.Directory
}

// openIdentityProviders loads the configured providers. It only reads files, so a provider that is down does not prevent
// the start.
func openIdentityProviders(c *config.Config, m *metrics.Registry, log *slog.Logger) (p *identityProviders, err error) {
	p = &identityProviders{}
	if p.issuers, err = oidc.Load(c.Auth.OIDC, log); err != nil {
		return nil, err
	}
	if c.Auth.Has("oidc") {
		p.Issuers, p.CodeFlow = p.issuers, p.issuers
	}
	if c.Auth.Has("ldap") {
		if p.ldap, err = ldap.Open(c.ForLDAP(log)); err != nil {
			return nil, err
		}
		p.Directory, p.Recheck = p.ldap, c.Auth.LDAP.Recheck
		p.MaxFailures, p.FailureWindow = int(c.Auth.LDAP.MaxFailures), c.Auth.LDAP.FailureWindow
	}
	if c.Auth.Has("token") {
		if p.tokenServer, err = tokenserver.Load(c.ForTokenServer(), log); err != nil {
			return nil, err
		}
		p.TokenServer = p.tokenServer
	}
	if p.Issuers != nil || p.TokenServer != nil {
		p.checks = append(p.checks, api.Check{Name: "issuers", Advisory: true, Run: p.checkKeys})
	}
	return p, m.WatchIssuers(p.keyProblems)
}

// runIssuers fetches the keys of token issuers and reports those that cannot be loaded, until ctx is done.
func (p *identityProviders) runIssuers(ctx context.Context) error {
	if p.Issuers == nil && p.TokenServer == nil {
		return nil
	}
	health.Watch(ctx, p.checkKeys)
	health.Schedule(ctx, time.Time{}, time.Time{})
	err := p.issuers.Run(ctx)
	<-ctx.Done() // Run returns early if all keys come from files.
	return err
}

// watchLDAP registers the health check and the metrics of the LDAP servers.
func (p *identityProviders) watchLDAP(a *auth.Authenticator, m *metrics.Registry) error {
	if p.ldap == nil {
		return nil
	}
	p.checks = append(p.checks, api.Check{Name: "ldap", Advisory: true, Run: p.ldap.Check})
	return m.WatchLDAP(p.ldap.Failing, a.Rechecked)
}

// keyProblems returns the current error in loading each issuer's signing keys, or nil for an issuer that has no error.
func (p *identityProviders) keyProblems() map[string]error {
	problems := p.issuers.Problems()
	if p.tokenServer != nil {
		problems["token server"] = p.tokenServer.Problem() // cannot collide: issuer names have no spaces
	}
	return problems
}

func (p *identityProviders) checkKeys(context.Context) error {
	var messages []string
	problems := p.keyProblems()
	for _, name := range slices.Sorted(maps.Keys(problems)) {
		if err := problems[name]; err != nil {
			messages = append(messages, "keys of "+name+": "+err.Error())
		}
	}
	if messages == nil {
		return nil
	}
	return errors.New(strings.Join(messages, "; "))
}
