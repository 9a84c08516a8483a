package oidc

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// People says who may log in at an issuer, and what they are called.
type People struct {
	// Allow is what a token must have, as for policy.MatchesClaims. Required.
	Allow map[string][]string
	// UsernameClaim is by default email, which must be verified. Any other gives the name VALUE@ENTRY.
	UsernameClaim string
	// GroupsClaim is by default groups. GroupPrefix goes before each.
	GroupsClaim, GroupPrefix string
	// Scopes are what clients ask for, besides openid. Default: email and profile.
	Scopes []string
	// FormerIssuers are the URLs that this very provider had. The same sub is the same person at all of them; their tokens do not count.
	FormerIssuers []string
	// PublishedSecret is the client's secret. Anybody can read it.
	PublishedSecret string
}

const email = "email"

var (
	// address has a dot in its domain, which the ENTRY of VALUE@ENTRY has not: neither can pass for the other.
	address  = regexp.MustCompile(`^[^@]+@[^@]+\.[^@]+$`)
	atDomain = regexp.MustCompile(`@[^*]+$`)
	inGroup  = regexp.MustCompile(`^[^*/]+(/|$)`)
)

func (p People) settled() *People {
	p.UsernameClaim, p.GroupsClaim = cmp.Or(p.UsernameClaim, email), cmp.Or(p.GroupsClaim, "groups")
	if len(p.Scopes) == 0 {
		p.Scopes = []string{email, "profile"}
	}
	if !slices.Contains(p.Scopes, "openid") {
		p.Scopes = append([]string{"openid"}, p.Scopes...)
	}
	return &p
}

func (e Entry) checkPeople() error {
	ours := pin{"sub": literal, "hd": literal, email: atDomain, "groups": inGroup, "groups_direct": inGroup}
	switch p := e.People; {
	case p == nil:
		return nil
	case len(p.Allow) == 0:
		return errors.New(`people.allow: is missing: say who may log in, such as {groups: [staff]}, or {sub: "*"} for all whom your own issuer knows`)
	case recognise(e.Issuer) != "" && !ours.met(p.Allow):
		return errors.New("people.allow: anybody can have an account at this issuer: expected hd, sub, groups or groups_direct without *, or email with a whole domain")
	case p.UsernameClaim != email && strings.Contains(e.Name, "."):
		return fmt.Errorf("name: users would be called VALUE@%s, which looks like somebody's e-mail address: choose a name without a dot", e.Name)
	}
	for name, patterns := range e.People.Allow {
		if len(patterns) == 0 || slices.Contains(patterns, "") {
			return fmt.Errorf("people.allow: %.80q has an empty value, expected one or more patterns", name)
		}
	}
	return nil
}

// person answers whose a proven token is.
func (e Entry) person(c claims) (*auth.Person, error) {
	p := e.People
	switch {
	case (len(c["aud"]) > 1 || c["azp"] != nil) && c.one("azp") != e.Audience: // OpenID Connect Core, section 3.1.3.7
		return nil, fmt.Errorf("was issued to another client: expected %q as its azp", e.Audience)
	case c.one("sub") == "":
		return nil, errors.New("has no sub")
	case c[p.GroupsClaim] == nil && (c["_claim_names/"+p.GroupsClaim] != nil || p.GroupsClaim == "groups" && c.one("hasgroups") == "true"):
		return nil, errors.New("has a pointer in place of its groups (Azure's overage, above 200 groups): have the issuer send only those assigned to the application")
	case p.usesEmail() && (c.one("email_verified") != "true" || !address.MatchString(c.one(email))):
		return nil, errors.New("has no verified e-mail address (email, email_verified): verify it at the issuer, or have people.usernameclaim and people.allow name other claims")
	case e.Profile == "google" && p.usesEmail() && !googleManagesEmail(c):
		return nil, fmt.Errorf("is of a personal Google account (it has no hd claim), which does not prove that its owner still has the address %.100q: "+
			"log in with a Google Workspace account", c.one(email))
	case !policy.MatchesClaims(p.Allow, c):
		return nil, fmt.Errorf("is valid, but people.allow of %s does not admit its owner: %.100q has %s", e.Name, c.one(p.UsernameClaim), c.tell(p.Allow))
	case c.one(p.UsernameClaim) == "":
		return nil, fmt.Errorf("has no single %s, which people.usernameclaim names: people.scopes may lack its scope", p.UsernameClaim)
	}
	person := &auth.Person{Name: c.one(p.UsernameClaim), ID: c.idAt(e.Issuer)}
	if p.UsernameClaim != email {
		person.Name += "@" + e.Name
	}
	for _, group := range c[p.GroupsClaim] {
		if group != "" {
			person.Groups = append(person.Groups, p.GroupPrefix+group)
		}
	}
	return person, nil
}

// usesEmail reports whether the email claim admits, names or groups people.
func (p People) usesEmail() bool {
	return p.UsernameClaim == email || p.GroupsClaim == email || p.Allow[email] != nil
}

// googleManagesEmail reports whether Google is authoritative for the token's address. A personal account can be registered with
// an address of any domain, and keeps email_verified after its owner has lost the mailbox. See
// https://developers.google.com/identity/gsi/web/guides/verify-google-id-token.
func googleManagesEmail(c claims) bool {
	_, domain, _ := strings.Cut(strings.ToLower(c.one(email)), "@")
	return c.one("hd") != "" || domain == "gmail.com" || domain == "googlemail.com"
}

// idAt has the issuer in it, since another one may give the same sub to somebody else.
func (c claims) idAt(issuer string) string { return issuer + "#" + c.one("sub") }
