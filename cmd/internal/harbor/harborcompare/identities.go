package harborcompare

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// This file finds out who the users and groups of an identity provider are in each registry. For LDAP, each side follows its own
// login: Harbor's search and the DNs in the user's entry, and Pontoon's search and the names of the groups that list the user.

// identify sets the subjects of external users and groups. It adds the LDAP groups that get the roles of a group of the same name.
func (c *comparison) identify(ctx context.Context, accounts []*account) ([]*account, error) {
	var users, groups []*account
	byDN := map[string]*account{}
	for _, a := range accounts {
		switch {
		case a.user != nil && c.Harbor.IsExternal(*a.user):
			users = append(users, a)
		case a.group != nil && len(a.grants) > 0:
			groups = append(groups, a)
			byDN[strings.ToLower(a.group.DN)] = a
		}
	}
	if err := forEach(ctx, c, "looking up groups", groups, c.identifyGroup); err != nil {
		return nil, err
	}
	for _, g := range groups {
		for _, dn := range g.sameName {
			if key := strings.ToLower(dn); byDN[key] == nil {
				byDN[key] = &account{name: dn, subject: g.subject}
				accounts = append(accounts, byDN[key])
			}
		}
	}
	err := forEach(ctx, c, "looking up users", users, func(ctx context.Context, a *account) error { return c.identifyUser(ctx, a, byDN) })
	hasNoRoles := func(a *account) bool { return a.group != nil && len(a.grants) == 0 && a.unverified == "" }
	return slices.DeleteFunc(accounts, hasNoRoles), err
}

func (c *comparison) identifyGroup(ctx context.Context, a *account) error {
	found, err := c.Harbor.ResolveGroup(ctx, c.Pontoon, *a.group)
	switch {
	case errors.Is(err, harbor.ErrUnresolved):
		a.unverified = "the group " + err.Error()
		return nil
	case err != nil:
		return fmt.Errorf("look up the group %s: %w", a.name, err)
	case found.GetName() != "":
		a.subject, a.sameName = policy.KindGroup+found.GetName(), found.GetOtherDns()
	}
	if a.group.DN == "" {
		a.unverified = "only the OIDC provider knows the members"
		return nil
	}
	if nested := found.GetNestedDns(); len(nested) > 0 {
		a.unverified = "auth.ldap.groups.nested also gives the roles to the members of " + strings.Join(nested, "; ")
	}
	if a.admin { // Harbor recognizes its admin group by the DN alone
		return nil
	}
	applies, err := c.Harbor.FindsLDAPGroup(ctx, a.group.DN)
	if err != nil { // Harbor responds with 500 for a deleted group, as for any other problem
		a.unverified = "Harbor cannot look up the group, which may have been deleted"
		applies = found.GetName() != ""
	}
	if !applies {
		clear(a.grants)
	}
	return ctx.Err()
}

func (c *comparison) identifyUser(ctx context.Context, a *account, groupsByDN map[string]*account) error {
	found, err := c.Harbor.ResolveUser(ctx, c.Pontoon, *a.user)
	switch {
	case errors.Is(err, harbor.ErrUnresolved):
		a.unverified = "the user " + err.Error()
		return nil
	case err != nil:
		return fmt.Errorf("look up the user %s: %w", a.name, err)
	case found.GetName() == "":
		a.rejected = "not found with auth.ldap"
	case found.GetNameTaken():
		a.rejected = "the name " + found.GetName() + " belongs to another user"
	default:
		a.subject = policy.KindUser + found.GetName()
	}
	if c.Harbor.Settings.AuthMode.Value == harbor.AuthOIDC {
		if !found.GetHasAccount() {
			a.unverified = "no account has the user's OIDC subject, so the roles go to whoever logs in with this name"
		}
		return nil
	}
	a.inDirectory, a.pontoonGroups = a.rejected == "", found.GetGroups()
	for _, dn := range found.GetMemberOf() {
		if group := groupsByDN[strings.ToLower(dn)]; group != nil {
			maps.Copy(a.grants, group.grants)
		}
	}
	switch admitted, err := c.Harbor.FindsLDAPUser(ctx, a.name); {
	case err != nil:
		a.unverified = "Harbor cannot look up the user: " + err.Error()
	case !admitted:
		a.inactive = "not found with Harbor's LDAP settings"
	}
	return ctx.Err()
}
