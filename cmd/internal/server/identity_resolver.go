package server

import (
	"context"
	"errors"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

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
	if err != nil {
		return nil, resolveError(err)
	}
	return &adminv1.ResolveGroupResponse{Name: name, OtherDns: others}, nil
}
