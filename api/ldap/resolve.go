package ldap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/pontoon-registry/pontoon/api/auth"
)

// loginAttributes are the attributes that ResolveUser searches. Others are rejected, because a search reveals whether a value is right.
var loginAttributes = []string{"uid", "cn", "mail", "sAMAccountName", "userPrincipalName"}

// ResolveUser finds the user whose attribute has a value. It also returns the DNs in the user's attribute membership, if they are
// in the users' domain or the groups' base. The Person is empty if no such user can log in, or if there are several.
func (d *Directory) ResolveUser(ctx context.Context, attribute, value, membership string) (_ auth.Person, memberOf []string, _ error) {
	users := d.cfg.Users
	attribute, membership = cmp.Or(attribute, users.Attribute), cmp.Or(membership, "memberOf")
	isAttribute := func(name string) bool { return strings.EqualFold(name, attribute) }
	if !isAttribute(users.Attribute) && !slices.ContainsFunc(loginAttributes, isAttribute) {
		return auth.Person{}, nil, fmt.Errorf("cannot search users by the attribute %.80q: set auth.ldap.users.attribute to it", attribute)
	}
	p, err := d.query(ctx, func(c *conn) (auth.Person, error) {
		found, err := c.searchLimited(users.request(equalityFilter(attribute, value), 2, membership))
		if err != nil {
			return auth.Person{}, err
		}
		if len(found) != 1 {
			return auth.Person{}, c.checkHealth()
		}
		memberOf = found[0].GetEqualFoldAttributeValues(membership)
		name, err := users.name(found[0])
		if err != nil {
			return auth.Person{}, err
		}
		entry, err := c.user(name)
		if err != nil {
			return auth.Person{}, err
		}
		return c.person(entry)
	})
	if errors.Is(err, auth.ErrUnavailable) {
		return auth.Person{}, nil, err
	}
	return p, slices.DeleteFunc(memberOf, func(dn string) bool { return !d.cfg.mayBeGroup(dn) }), nil
}

// mayBeGroup reports whether a DN is in the groups' base or the users' domain. Without dc components, the domain is only the users' base.
func (c Config) mayBeGroup(dn string) bool {
	return isWithin(dn, c.Groups.Base) || isWithin(dn, domainOf(c.Users.Base))
}

// isWithin reports whether dn is base or below it. An empty base contains nothing.
func isWithin(dn, base string) bool {
	parent, entry := parseDNOrEmpty(base), parseDNOrEmpty(dn)
	return base != "" && (parent.AncestorOfFold(entry) || parent.EqualFold(entry))
}

// ResolveGroup returns the name that logins give to the group with a DN, and the DNs of the other groups with that name. The name is
// empty if Config.Groups does not select the entry.
func (d *Directory) ResolveGroup(ctx context.Context, dn string) (name string, others []string, err error) {
	if !isWithin(dn, d.cfg.Groups.Base) {
		return "", nil, nil
	}
	_, err = d.query(ctx, func(c *conn) (_ auth.Person, err error) {
		name, others, err = c.resolveGroup(dn)
		return auth.Person{}, err
	})
	return name, others, err
}

func (c *conn) resolveGroup(dn string) (name string, others []string, _ error) {
	groups := c.cfg.Groups
	request := groups.request("", 1)
	request.BaseDN, request.Scope = dn, goldap.ScopeBaseObject
	found, err := c.searchLimited(request)
	if err != nil && !goldap.IsErrorAnyOf(err, goldap.LDAPResultNoSuchObject, goldap.LDAPResultInvalidDNSyntax) {
		return "", nil, err
	}
	if len(found) == 0 {
		return "", nil, c.checkHealth()
	}
	name, err = groups.name(found[0])
	if err != nil {
		return "", nil, err
	}
	similar, err := c.groupsWith(groups.Entries, equalityFilter(groups.Attribute, name))
	if err != nil {
		return "", nil, err
	}
	for _, entry := range similar {
		otherName, err := groups.name(entry)
		if err != nil {
			return "", nil, err
		}
		if otherName == name && entry.DN != found[0].DN { // the search ignores case, and access rules do not
			others = append(others, entry.DN)
		}
	}
	return groups.Prefix + name, others, nil
}

// NestedGroups returns the sorted DNs of the groups that are direct members of an existing group, if logins follow nested groups.
func (d *Directory) NestedGroups(ctx context.Context, dn string) (nested []string, err error) {
	in := d.cfg.Groups.Entries
	switch d.cfg.Groups.Nested {
	case "", NestedOff:
		return nil, nil
	case ActiveDirectory:
		in.Base, in.Filter = domainOf(in.Base), securityGroup
	}
	_, err = d.query(ctx, func(c *conn) (_ auth.Person, err error) {
		nested, err = c.nestedGroups(in, dn)
		return auth.Person{}, err
	})
	slices.Sort(nested)
	return slices.Compact(nested), err
}

// nestedGroups searches in both directions, because Active Directory truncates member lists, and other servers may lack memberOf.
func (c *conn) nestedGroups(in Entries, dn string) (nested []string, _ error) {
	request := c.cfg.Groups.request("", 1, "member", "uniqueMember")
	request.BaseDN, request.Scope = dn, goldap.ScopeBaseObject
	found, err := c.searchLimited(request)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	var members []*goldap.DN
	var filters []string
	values := found[0].GetEqualFoldAttributeValues
	for _, value := range slices.Concat(values("member"), values("uniqueMember")) {
		if member := parseDNOrEmpty(value); len(member.RDNs) > 0 && isWithin(value, in.Base) {
			name := member.RDNs[0].Attributes[0]
			members, filters = append(members, member), append(filters, equalityFilter(name.Type, name.Value))
		}
	}
	listed, err := c.groupsWith(in, filters...)
	if err != nil {
		return nil, err
	}
	listed = slices.DeleteFunc(listed, func(e *goldap.Entry) bool { return !slices.ContainsFunc(members, parseDNOrEmpty(e.DN).EqualFold) })
	linked, err := c.groupsWith(in, equalityFilter("memberOf", dn))
	for _, entry := range append(listed, linked...) {
		nested = append(nested, entry.DN)
	}
	return nested, err
}
