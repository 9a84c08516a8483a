package oidc

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// People configures which users may log in through an issuer, and how they are named.
type People struct {
	// Allow lists the claims that a token must match, as for policy.MatchesClaims. It is required.
	Allow map[string][]string
	// UsernameClaim is the claim that names the user. The default is email, which must be verified. Any other claim gives
	// the name VALUE@ENTRY.
	UsernameClaim string
	// GroupsClaim is the claim that lists groups; the default is groups. GroupPrefix is prepended to each group.
	GroupsClaim, GroupPrefix string
	// Scopes lists the scopes that clients request besides openid. The default is email and profile.
	Scopes []string
	// FormerIssuers lists earlier URLs of the same provider. A sub identifies the same person under all of them, but
	// tokens with those issuers are not accepted.
	FormerIssuers []string
	// PublishedSecret is the client secret. It is served to unauthenticated clients.
	PublishedSecret string
}

const email, emailVerified = "email", "email_verified"

var (
	// emailPattern requires a dot in the domain. The ENTRY in VALUE@ENTRY has none, so the two kinds of name cannot
	// collide.
	emailPattern = regexp.MustCompile(`^[^@]+@[^@]+\.[^@]+$`)
	atDomain     = regexp.MustCompile(`@[^*]+$`)
	inGroup      = regexp.MustCompile(`^[^*/]+(/|$)`)
)

func (p People) withDefaults() *People {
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
	ownUsers := claimRequirement{"sub": literal, "hd": literal, email: atDomain, "groups": inGroup, "groups_direct": inGroup}
	switch p := e.People; {
	case p == nil:
		return nil
	case len(p.Allow) == 0:
		return field.Errorf("people.allow", `is missing: say who may log in, such as {groups: [staff]}, `+
			`or {sub: "*"} for all whom your own issuer knows`)
	case detectProfile(e.Issuer) != "" && !ownUsers.isMetBy(p.Allow):
		return field.Errorf("people.allow", "anybody can have an account at this issuer: "+
			"expected hd, sub, groups or groups_direct without *, or email with a whole domain")
	case p.UsernameClaim != email && strings.Contains(e.Name, "."):
		return field.Errorf("name",
			"users would be called VALUE@%s, which looks like somebody's e-mail address: choose a name without a dot",
			e.Name)
	}
	for name, patterns := range e.People.Allow {
		if len(patterns) == 0 || slices.Contains(patterns, "") {
			return field.Errorf("people.allow", "%.80q has an empty value, expected one or more patterns", name)
		}
	}
	return nil
}

// person checks a verified token's claims against People and returns the person that they describe.
func (e Entry) person(c claims, hasUserinfo bool) (*auth.Person, error) {
	p := e.People
	switch {
	case (len(c["aud"]) > 1 || c["azp"] != nil) && c.single("azp") != e.Audience: // OpenID Connect Core, section 3.1.3.7
		return nil, fmt.Errorf("was issued to another client: expected %q as its azp", e.Audience)
	case c.single("sub") == "":
		return nil, errors.New("has no sub")
	case c.hasOverage(p.GroupsClaim):
		return nil, errors.New("omits its groups because there are too many (Microsoft Entra ID's group overage, above 200 groups): " +
			"have the issuer send only the groups that are assigned to the application, or use app roles with people.groupsclaim: roles")
	case p.usesEmail() && (c.single(emailVerified) != "true" || !emailPattern.MatchString(c.single(email))):
		return nil, errors.New("has no verified e-mail address (email, email_verified): " +
			"verify it at the issuer, or have people.usernameclaim and people.allow name other claims")
	case e.Profile == "google" && p.usesEmail() && !googleManagesEmail(c):
		return nil, fmt.Errorf("is of a personal Google account (it has no hd claim), "+
			"which does not prove that its owner still has the address %.100q: "+
			"log in with a Google Workspace account", c.single(email))
	case !policy.MatchesClaims(p.Allow, c):
		return nil, e.notAdmitted(c, hasUserinfo)
	case c.single(p.UsernameClaim) == "":
		return nil, fmt.Errorf("has no single %s, which people.usernameclaim names: people.scopes may lack its scope", p.UsernameClaim)
	}
	person := &auth.Person{Name: c.single(p.UsernameClaim), ID: c.idAt(e.Issuer)}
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

// notAdmitted returns the error for claims that people.allow rejects. An auth.NotAdmittedError suspends the account, so it is not
// returned if a claim may be missing only because the userinfo was not read.
func (e Entry) notAdmitted(c claims, hasUserinfo bool) error {
	message := fmt.Sprintf("is valid, but people.allow of %s does not admit its owner: %.100q has %s",
		e.Name, c.single(e.People.UsernameClaim), c.describe(e.People.Allow))
	for name := range e.People.Allow {
		if c[name] == nil && !hasUserinfo {
			return errors.New(message)
		}
	}
	return &auth.NotAdmittedError{Issuer: e.Name, IDs: append(e.formerIDs(c), c.idAt(e.Issuer)), Message: message}
}

// formerIDs returns the person's IDs under the issuer's former URLs.
func (e Entry) formerIDs(c claims) (ids []string) {
	for _, issuer := range e.People.FormerIssuers {
		ids = append(ids, c.idAt(issuer))
	}
	return ids
}

// hasOverage reports whether the issuer has replaced the groups with a reference to another source.
func (c claims) hasOverage(groupsClaim string) bool {
	return c[groupsClaim] == nil && (c["_claim_names/"+groupsClaim] != nil || (groupsClaim == "groups" && c.single("hasgroups") == "true"))
}

// usesEmail reports whether the email claim is used in Allow, as the user name or as the groups.
func (p People) usesEmail() bool {
	return p.UsernameClaim == email || p.GroupsClaim == email || p.Allow[email] != nil
}

// googleManagesEmail reports whether Google is authoritative for the token's address. A personal account can be registered with
// an address of any domain, and keeps email_verified after its owner has lost the mailbox. See
// https://developers.google.com/identity/gsi/web/guides/verify-google-id-token.
func googleManagesEmail(c claims) bool {
	_, domain, _ := strings.Cut(strings.ToLower(c.single(email)), "@")
	return c.single("hd") != "" || domain == "gmail.com" || domain == "googlemail.com"
}

// idAt returns the person's ID. It includes the issuer, because different issuers may use the same sub.
func (c claims) idAt(issuer string) string { return issuer + "#" + c.single("sub") }
