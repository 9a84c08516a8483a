package harbor

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Harbor's authentication modes. Pontoon has no equivalent of the others.
const (
	AuthDatabase = "db_auth"
	AuthLDAP     = "ldap_auth"
	AuthOIDC     = "oidc_auth"
)

// Resolver calls the ProviderService of a Pontoon node. It must be safe for concurrent use.
type Resolver interface {
	ResolveUser(context.Context, *adminv1.ResolveUserRequest) (*adminv1.ResolveUserResponse, error)
	ResolveGroup(context.Context, *adminv1.ResolveGroupRequest) (*adminv1.ResolveGroupResponse, error)
}

// ErrUnresolved means that Pontoon cannot look up an identity, and that a retry would not help.
var ErrUnresolved = errors.New("cannot be looked up")

// IsExternal reports whether a user logs in through an identity provider.
func (c *Client) IsExternal(u User) bool {
	return c.Settings.AuthMode.Value != AuthDatabase && u.ID != builtInAdmin
}

// ResolveUser looks up an external user by the key that Harbor uses: the LDAP attribute of the login name, or the OIDC subject.
func (c *Client) ResolveUser(ctx context.Context, r Resolver, u User) (*adminv1.ResolveUserResponse, error) {
	switch s := c.Settings; s.AuthMode.Value {
	case AuthLDAP:
		return r.ResolveUser(ctx, &adminv1.ResolveUserRequest{
			Name: u.Name, NameAttribute: s.LDAPUserAttribute.Value, MembershipAttribute: s.LDAPMembershipAttribute.Value,
		})
	case AuthOIDC:
		subiss, err := c.oidcSubject(ctx, u)
		if err != nil {
			return nil, err
		}
		return r.ResolveUser(ctx, &adminv1.ResolveUserRequest{Name: strings.TrimPrefix(u.Subject, policy.KindUser), Subiss: subiss})
	}
	return nil, c.unsupportedMode()
}

// oidcSubject returns a user's subject, directly followed by the issuer's URL.
func (c *Client) oidcSubject(ctx context.Context, u User) (string, error) {
	type details struct {
		OIDC struct {
			Subiss string `json:"subiss"`
		} `json:"oidc_user_meta"`
	}
	user, err := Get[details](ctx, c, fmt.Sprintf("/users/%d", u.ID))
	if err != nil && !errors.Is(err, remote.ErrNotFound) {
		return "", err
	}
	if user.OIDC.Subiss == "" {
		return "", fmt.Errorf("%w: Harbor has no OIDC subject for the user", ErrUnresolved)
	}
	return user.OIDC.Subiss, nil
}

// ResolveGroup looks up a group by the key that Harbor uses: the LDAP DN, or the name in OIDC tokens.
func (c *Client) ResolveGroup(ctx context.Context, r Resolver, g Group) (*adminv1.ResolveGroupResponse, error) {
	switch s := c.Settings; {
	case s.AuthMode.Value == AuthLDAP && g.DN != "":
		return r.ResolveGroup(ctx, &adminv1.ResolveGroupRequest{Dn: g.DN})
	case s.AuthMode.Value == AuthOIDC:
		return r.ResolveGroup(ctx, &adminv1.ResolveGroupRequest{Issuer: s.OIDCEndpoint.Value, Name: g.Name})
	}
	return nil, c.unsupportedMode()
}

func (c *Client) unsupportedMode() error {
	return fmt.Errorf("%w in the mode %s", ErrUnresolved, c.Settings.AuthMode.Value)
}

// FindsLDAPUser reports whether Harbor's own LDAP settings find exactly one user of a name, as a login requires.
func (c *Client) FindsLDAPUser(ctx context.Context, name string) (bool, error) {
	var found []struct{}
	err := c.api.GetJSON(ctx, apiRoot+"/ldap/users/search?username="+url.QueryEscape(name), &found)
	return len(found) == 1, err
}

// FindsLDAPGroup reports whether Harbor's own LDAP settings find a group. Otherwise its members do not get its roles.
func (c *Client) FindsLDAPGroup(ctx context.Context, dn string) (bool, error) {
	if filter := c.Settings.LDAPGroupFilter.Value; filter != nil && *filter == "" { // a login then reads no groups
		return false, nil
	}
	err := c.api.GetJSON(ctx, apiRoot+"/ldap/groups/search?groupdn="+url.QueryEscape(dn), new([]struct{}))
	if errors.Is(err, remote.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
