package ldap

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	goldap "github.com/go-ldap/ldap/v3"
)

const (
	// pageSize is within the default limits of OpenLDAP (500) and Active Directory (1,000).
	pageSize = 250
	// maxGroups limits an account's groups. maxDepth limits the nesting levels that are followed.
	maxGroups, maxDepth = 2000, 16
	// membersPerSearch is the approximate number of members in one search filter.
	membersPerSearch = 50
	// securityGroup matches the Active Directory groups with the flag GROUP_TYPE_SECURITY_ENABLED (MS-ADTS 2.2.12).
	securityGroup = "(&(objectClass=group)(groupType:1.2.840.113556.1.4.803:=2147483648))"
)

// groups returns the sorted names of a person's groups, or errAbsent if the required group is not among them.
func (c *conn) groups(dn string, uids []string) (names []string, err error) {
	g := c.cfg.Groups
	if g.Base == "" {
		return nil, nil
	}
	found, err := c.groupEntries(dn, uids)
	required := parseDNOrEmpty(g.Require)
	isRequired := func(e *goldap.Entry) bool { return required.EqualFold(parseDNOrEmpty(e.DN)) }
	admitted := g.Require == "" || slices.ContainsFunc(found, isRequired)
	if err == nil && (len(found) == 0 || !admitted) {
		err = c.checkHealth()
	}
	if err != nil {
		return nil, err
	}
	if !admitted {
		return nil, errAbsent
	}
	for _, entry := range found[:min(len(found), maxGroups)] {
		name, err := g.name(entry)
		if err != nil {
			return nil, err
		}
		names = append(names, g.Prefix+name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (c *conn) groupEntries(dn string, uids []string) ([]*goldap.Entry, error) {
	member := c.memberFilters(dn)
	if c.cfg.Profile != ActiveDirectory {
		for _, uid := range uids {
			member += equalityFilter("memberUid", uid)
		}
	}
	direct, err := c.groupsWith(c.cfg.Groups.Entries, member)
	switch {
	case err != nil:
		return nil, err
	case c.cfg.Groups.Nested == NestedWalk:
		return c.walk(c.cfg.Groups.Entries, dn, direct)
	case c.cfg.Groups.Nested == ActiveDirectory:
		return c.throughSecurityGroups(dn, direct)
	}
	return direct, nil
}

// throughSecurityGroups adds to the direct groups those that contain dn through a chain of security groups. As in Windows, the
// chain may pass through any security group of the domain, and a distribution list ends it. The server's own
// LDAP_MATCHING_RULE_IN_CHAIN cannot be used, because it follows distribution lists too.
func (c *conn) throughSecurityGroups(dn string, direct []*goldap.Entry) ([]*goldap.Entry, error) {
	links := Entries{Base: domainOf(c.cfg.Groups.Base), Filter: securityGroup, Attribute: c.cfg.Groups.Attribute}
	chain, err := c.groupsWith(links, c.memberFilters(dn))
	if err == nil {
		chain, err = c.walk(links, dn, chain)
	}
	if err != nil {
		return nil, err
	}
	if len(chain) == 0 && len(direct) > 0 {
		return direct, c.checkHasGroupTypes()
	}
	var members []string
	for _, group := range chain {
		members = append(members, c.memberFilters(group.DN))
	}
	nested, err := c.groupsWith(c.cfg.Groups.Entries, members...)
	seen := map[string]bool{}
	return slices.DeleteFunc(append(direct, nested...), func(group *goldap.Entry) bool {
		duplicate := seen[group.DN]
		seen[group.DN] = true
		return duplicate
	}), err
}

// checkHasGroupTypes returns an error if the server is not Active Directory, where a search for security groups finds nothing.
func (c *conn) checkHasGroupTypes() error {
	found, err := c.searchLimited(c.cfg.Groups.request("(groupType=*)", 1))
	if err == nil && len(found) == 0 {
		return errors.New("the server's groups have no groupType, so it is not Active Directory: set auth.ldap.groups.nested to walk")
	}
	return err
}

// domainOf returns the trailing DC components of a DN, or the whole DN if it has none.
func domainOf(base string) string {
	rdns := parseDNOrEmpty(base).RDNs
	first := len(rdns)
	for first > 0 && strings.EqualFold(rdns[first-1].Attributes[0].Type, "dc") {
		first--
	}
	if first == 0 || first == len(rdns) {
		return base
	}
	return (&goldap.DN{RDNs: rdns[first:]}).String()
}

// memberFilters returns filters of which a group matches at least one if it lists dn as a member.
func (c *conn) memberFilters(dn string) string {
	if c.cfg.Profile == ActiveDirectory {
		return equalityFilter("member", dn)
	}
	return equalityFilter("member", dn) + equalityFilter("uniqueMember", dn)
}

// groupsWith returns all groups that match any of the filters (LDAP-3). It does not read member lists, which servers
// truncate.
func (c *conn) groupsWith(in Entries, filters ...string) (all []*goldap.Entry, err error) {
	for batch := range slices.Chunk(filters, membersPerSearch) {
		found, err := c.SearchWithPaging(in.request("(|"+strings.Join(batch, "")+")", 0), pageSize)
		if err != nil {
			return nil, fmt.Errorf("search %s: %w", in.Base, err)
		}
		all = append(all, found.Entries...)
	}
	return all, nil
}

// walk follows nested groups upwards, level by level, starting with the groups that list dn. It tolerates cycles.
func (c *conn) walk(in Entries, dn string, level []*goldap.Entry) (all []*goldap.Entry, err error) {
	seen := map[string]bool{}
	for depth := 1; len(level) > 0; depth++ {
		var members []string
		for _, group := range level {
			if !seen[group.DN] {
				seen[group.DN], all, members = true, append(all, group), append(members, c.memberFilters(group.DN))
			}
		}
		if len(all) > maxGroups || (depth == maxDepth && len(members) > 0) {
			c.warn("a user is in too many groups or levels of groups, so only the nearest are used: narrow auth.ldap.groups.filter",
				"dn", dn)
			break
		}
		if level, err = c.groupsWith(in, members...); err != nil {
			return nil, err
		}
	}
	return all, nil
}
