package ldap

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/unicode15"
)

// idAttributes returns the attributes that survive a rename, for Active Directory, RFC 4530 and 389 Directory Server.
func idAttributes() []string { return []string{"objectGUID", "entryUUID", "nsUniqueId"} }

func equalityFilter(attribute, value string) string {
	return "(" + attribute + "=" + goldap.EscapeFilter(value) + ")"
}

// request builds a search for the entries that also match filter. A limit of 0 returns all of them.
func (e Entries) request(filter string, limit int, attributes ...string) *goldap.SearchRequest {
	return &goldap.SearchRequest{
		BaseDN: e.Base, Scope: goldap.ScopeWholeSubtree, DerefAliases: goldap.NeverDerefAliases, SizeLimit: limit,
		Filter: "(&" + e.Filter + "(" + e.Attribute + "=*)" + filter + ")", Attributes: append(attributes, e.Attribute),
	}
}

// name returns an entry's name. Of several values it takes the smallest, because servers do not order them.
func (e Entries) name(entry *goldap.Entry) (string, error) {
	values := entry.GetEqualFoldAttributeValues(e.Attribute)
	if len(values) == 0 || entry.DN == "" {
		return "", fmt.Errorf("the entry %q came without %s: let auth.ldap.binddn read it", entry.DN, e.Attribute)
	}
	return slices.Min(values), nil
}

// searchLimited returns the entries that a request finds, up to its size limit.
func (c *conn) searchLimited(r *goldap.SearchRequest) ([]*goldap.Entry, error) {
	found, err := c.Search(r)
	if err == nil || (goldap.IsErrorWithCode(err, goldap.LDAPResultSizeLimitExceeded) && len(found.Entries) >= r.SizeLimit) {
		return found.Entries, nil
	}
	return nil, fmt.Errorf("search %s: %w", r.BaseDN, err)
}

// checkNonEmpty returns an error unless an entry of e matches filter. key is the setting that supplied the base.
func (c *conn) checkNonEmpty(key string, e Entries, filter string) error {
	r := e.request(filter, 1)
	found, err := c.searchLimited(r)
	if goldap.IsErrorWithCode(err, goldap.LDAPResultNoSuchObject) {
		return fmt.Errorf("the server has no entry %s, or hides it: check auth.ldap.%s, and what auth.ldap.binddn may read", r.BaseDN, key)
	}
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return fmt.Errorf("nothing in %s matches %s: check base, filter, and what auth.ldap.binddn may read", r.BaseDN, r.Filter)
	}
	_, err = e.name(found[0])
	return err
}

// checkHealth verifies that the server has users and groups (LDAP-1). It is repeated after an empty search result,
// because the server may have been emptied in the meantime.
func (c *conn) checkHealth() error {
	key, groups := "groups.base", c.cfg.Groups
	if err := c.checkNonEmpty("users.base", c.cfg.Users, ""); err != nil || groups.Base == "" {
		return err
	}
	if groups.Require != "" {
		key, groups.Base = "groups.require", groups.Require
	}
	return c.checkNonEmpty(key, groups.Entries, "(|(member=*)(uniqueMember=*)(memberUid=*))")
}

// user returns the only entry with the given name.
func (c *conn) user(name string) (*goldap.Entry, error) {
	return c.onlyUser(c.cfg.Users, equalityFilter(c.cfg.Users.Attribute, name))
}

// userWithID returns the entry for which idOf returns id.
func (c *conn) userWithID(id string) (*goldap.Entry, error) {
	users := c.cfg.Users
	guid, _ := hex.DecodeString(id) // other IDs match no objectGUID
	filter := "(|" + equalityFilter("entryUUID", id) + equalityFilter("nsUniqueId", id) + equalityFilter("objectGUID", string(guid)) + ")"
	if dn, isDN := strings.CutPrefix(id, auth.ByDN); isDN {
		if !isWithin(dn, users.Base) {
			return nil, errAbsent
		}
		users.Base, filter = dn, ""
	}
	entry, err := c.onlyUser(users, filter)
	if goldap.IsErrorWithCode(err, goldap.LDAPResultNoSuchObject) || (err == nil && idOf(entry) != id) {
		return nil, cmp.Or(c.checkHealth(), errAbsent)
	}
	return entry, err
}

// onlyUser returns the only entry of users that matches filter.
func (c *conn) onlyUser(users Entries, filter string) (*goldap.Entry, error) {
	attributes := append(idAttributes(), "pwdAccountLockedTime", "nsAccountLock", "accountExpires", "pwdEndTime", "krbPrincipalExpiration")
	found, err := c.searchLimited(users.request(filter, 2, attributes...))
	switch {
	case err != nil:
		return nil, err
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		c.warn("two entries of the directory have the same name, so neither can log in", "one", found[0].DN, "other", found[1].DN)
		return nil, errAmbiguous
	}
	if c.cfg.disabledFilter != "" {
		users.Filter = c.cfg.disabledFilter
		found, err = c.searchLimited(users.request(filter, 1))
	}
	if len(found) > 0 {
		return nil, errLocked
	}
	return nil, cmp.Or(err, c.checkHealth(), errAbsent)
}

// hasEnded reports whether an admin has locked an account, or it has expired. A lockout after wrong passwords is ignored, because
// anybody can cause one. So is shadowExpire, which LDAP servers do not enforce.
func hasEnded(entry *goldap.Entry) bool {
	const permanentLock = "000001010000Z"                                // see slapo-ppolicy(5)
	const ticksPerSecond, secondsBefore1970 = 10_000_000, 11_644_473_600 // Active Directory counts from 1601
	value, now := entry.GetEqualFoldAttributeValue, time.Now().Unix()
	ticks, _ := strconv.ParseInt(value("accountExpires"), 10, 64) // 0 means never
	return value("pwdAccountLockedTime") == permanentLock || strings.EqualFold(value("nsAccountLock"), "true") ||
		(ticks > 0 && ticks/ticksPerSecond-secondsBefore1970 < now) ||
		isPast(value("pwdEndTime")) || isPast(value("krbPrincipalExpiration"))
}

// isPast reports whether a Generalized Time (RFC 4517, 3.3.13) has passed. Its minutes and seconds are optional.
func isPast(value string) bool {
	for _, layout := range []string{"20060102150405Z0700", "200601021504Z0700", "2006010215Z0700"} {
		if at, err := time.Parse(layout, value); err == nil {
			return at.Unix() > 0 && at.Before(time.Now()) // MIT Kerberos stores "never" as the start of 1970
		}
	}
	return false
}

// ownNames returns the names of a user's entry that no other entry has. The main name must be among them.
func (c *conn) ownNames(entry *goldap.Entry, main string) (own []string, _ error) {
	names := entry.GetEqualFoldAttributeValues(c.cfg.Users.Attribute)
	if len(names) == 1 {
		return names, nil
	}
	for _, name := range names {
		if _, err := c.user(name); err == nil {
			own = append(own, name)
		} else if name == main || !errors.Is(err, errAmbiguous) {
			return nil, err
		}
	}
	return own, nil
}

func (c *conn) person(entry *goldap.Entry) (auth.Person, error) {
	if hasEnded(entry) {
		return auth.Person{}, errLocked
	}
	name, err := c.cfg.Users.name(entry)
	if err != nil {
		return auth.Person{}, err
	}
	names, err := c.ownNames(entry, name)
	if err != nil {
		return auth.Person{}, err
	}
	groups, err := c.groups(entry.DN, names)
	if err != nil {
		return auth.Person{}, err
	}
	return auth.Person{Name: name, ID: idOf(entry), Groups: groups}, nil
}

func idOf(entry *goldap.Entry) string {
	for _, attribute := range idAttributes() {
		switch id := entry.GetEqualFoldRawAttributeValue(attribute); {
		case len(id) == 0:
		case attribute == "objectGUID":
			return hex.EncodeToString(id)
		default:
			return string(id)
		}
	}
	return auth.ByDN + unicode15.ToLower(entry.DN)
}
