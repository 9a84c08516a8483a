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
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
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

// identityResolver implements the admin API's ProviderService.
type identityResolver struct {
	providers *identityProviders
	ledger    meta.Ledger
	// hasUser reports whether a name belongs to a local user or to the htpasswd file.
	hasUser func(name string) bool
}

var errNoDirectory = errors.New("auth.ldap is not configured")

// resolveError returns KIND_UNAVAILABLE if another attempt may succeed, and otherwise KIND_PRECONDITION.
func resolveError(err error) error {
	kind := metav1.Kind_KIND_PRECONDITION
	if errors.Is(err, auth.ErrUnavailable) {
		kind = metav1.Kind_KIND_UNAVAILABLE
	}
	return meta.Refuse(kind, metav1.Noun_NOUN_UNSPECIFIED, "%v", err)
}

// issuer returns the issuer for people whose URL ends text.
func (r identityResolver) issuer(text string) (auth.Provider, error) {
	for _, p := range r.providers.issuers.Providers() {
		if strings.HasSuffix(text, p.Issuer) {
			return p, nil
		}
	}
	return auth.Provider{}, resolveError(errors.New("auth.oidc has no issuer for people with that URL"))
}

func (r identityResolver) ResolveUser(ctx context.Context, req *adminv1.ResolveUserRequest) (*adminv1.ResolveUserResponse, error) {
	if req.GetSubiss() == "" {
		return r.resolveLDAPUser(ctx, req)
	}
	p, err := r.issuer(req.GetSubiss())
	if err != nil {
		return nil, err
	}
	out := &adminv1.ResolveUserResponse{Name: req.GetName()}
	id := p.Issuer + "#" + strings.TrimSuffix(req.GetSubiss(), p.Issuer)
	return out, r.findAccount(ctx, &metav1.Account{Source: p.Name, Id: id}, out)
}

func (r identityResolver) resolveLDAPUser(ctx context.Context, req *adminv1.ResolveUserRequest) (*adminv1.ResolveUserResponse, error) {
	if r.providers.ldap == nil {
		return nil, resolveError(errNoDirectory)
	}
	p, memberOf, err := r.providers.ldap.ResolveUser(ctx, req.GetNameAttribute(), req.GetName(), req.GetMembershipAttribute())
	if err != nil {
		return nil, resolveError(err)
	}
	out := &adminv1.ResolveUserResponse{Name: p.Name, Groups: p.Groups, MemberOf: memberOf}
	if p.Name == "" {
		return out, nil
	}
	return out, r.findAccount(ctx, &metav1.Account{Source: policy.SourceLDAP, Id: p.ID}, out)
}

// findAccount replaces the name in out with that of the user's account. If there is none, it checks whether the name is free.
func (r identityResolver) findAccount(ctx context.Context, user *metav1.Account, out *adminv1.ResolveUserResponse) error {
	isLocal := r.hasUser(out.GetName())
	return r.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		holder, err := v.Access().Holder(user)
		if holder != "" {
			out.Name, out.HasAccount = strings.TrimPrefix(holder, policy.KindUser), true
			return nil
		}
		subject := policy.KindUser + out.GetName()
		out.NameTaken = isLocal || v.Access().Account(subject) != nil || v.Access().RenamedTo(subject) != ""
		return err
	})
}

func (r identityResolver) ResolveGroup(ctx context.Context, req *adminv1.ResolveGroupRequest) (*adminv1.ResolveGroupResponse, error) {
	if req.GetDn() == "" {
		p, err := r.issuer(req.GetIssuer())
		return &adminv1.ResolveGroupResponse{Name: p.GroupPrefix + req.GetName()}, err
	}
	if r.providers.ldap == nil {
		return nil, resolveError(errNoDirectory)
	}
	name, others, err := r.providers.ldap.ResolveGroup(ctx, req.GetDn())
	var nested []string
	if err == nil && name != "" {
		nested, err = r.providers.ldap.NestedGroups(ctx, req.GetDn())
	}
	if err != nil {
		return nil, resolveError(err)
	}
	return &adminv1.ResolveGroupResponse{Name: name, OtherDns: others, NestedDns: nested}, nil
}
