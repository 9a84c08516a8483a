package config

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/api/oidc"
)

const oidcPath = "auth.oidc"

func oidcKeys() []key {
	blank := func(section string) []key { return entryKeys(section, &oidc.Entry{}, &oidc.People{}) }
	return []key{{
		path: oidcPath,
		into: &sections{noun: "issuers", blank: blank},
		doc: "OpenID Connect (OIDC) issuers, SPIFFE trust domains and CAs whose ID tokens or client certificates can log in, " +
			"for single sign-on and workloads.",
	}}
}

// entryKeys returns the keys of one auth.oidc entry, under section.
func entryKeys(section string, e *oidc.Entry, p *oidc.People) []key {
	keys := []key{
		{
			path: "name",
			into: text{&e.Name, nil},
			doc:  "Name of the issuer in mappings and access rules. Required. It cannot be htpasswd or ldap.",
		},
		{
			path: "audience",
			into: text{&e.Audience, nil},
			doc: "Value that the token's aud claim must contain. For single sign-on, this is the client ID. " +
				"Required, unless the entry accepts only certificates.",
		},
		{
			path: "profile",
			into: text{&e.Profile, oneOf(oidc.Profiles()...)},
			doc: "Type of issuer, which determines the ID claims that a mapping must specify: " +
				"buildkite, circleci, github, gitlab, google or kubernetes. Default: detected for well-known issuers.",
		},
		{path: "issuer", into: text{&e.Issuer, noLogin}, restricts: true,
			doc: "Exact value of the token's iss claim. Default: the public issuer of the profile."},
		{path: "jwks", into: text{&e.JWKS, noLogin},
			doc: "URL of the signing keys, or a file that is reloaded when it changes. Default: found by OIDC discovery."},
		{
			path: "ca",
			into: text{&e.CA, nil},
			file: fileCA,
			doc:  "PEM file with the CA certificate for fetching the keys. Default: the system's CAs.",
		},
		{
			path: "bearerfile",
			into: text{&e.BearerFile, nil},
			file: "put the token there, or correct the path",
			doc: "File with a bearer token for fetching the keys. " +
				"It is sent only to the host and port of jwks, or of issuer if jwks is not set.",
		},
		{
			path:      "trustdomain",
			into:      text{&e.TrustDomain, nil},
			restricts: true,
			doc: "SPIFFE trust domain, such as example.org. " +
				"The entry then accepts its JWT-SVIDs if audience and jwks are set, and its X.509-SVIDs if clientca is set.",
		},
		{
			path: "clientca",
			into: text{&e.ClientCA, nil},
			file: fileCA,
			doc: "PEM file with the CAs whose client certificates can log in. With trustdomain, it can also be a SPIFFE bundle. " +
				"It is reloaded when it changes.",
		},
		{path: "lifetime", into: duration{&e.Lifetime, time.Minute, 90 * day},
			doc: "Maximum lifetime of the secret that an ID token is exchanged for. Default: 6h, or 7d if people is set."},
		{path: "people.allow", into: stringMap{&p.Allow}, doc: "Claims that a user's ID token must have. Required for single sign-on."},
		{
			path: "people.usernameclaim",
			into: text{&p.UsernameClaim, nil},
			doc: "Claim that holds the user name. Default: email, which must be verified. " +
				"Any other claim gives the name VALUE@NAME, where NAME is the name of this issuer.",
		},
		{path: "people.groupsclaim", into: text{&p.GroupsClaim, nil},
			doc: "Claim that holds the user's groups. Write a nested claim as realm_access/roles. Default: groups."},
		{path: "people.groupprefix", into: text{&p.GroupPrefix, nil}, restricts: true, doc: "Prefix that is added to each group name."},
		{
			path: "people.scopes",
			into: list{&p.Scopes, nil},
			doc:  "Scopes that clients request in addition to openid. Default: email and profile.",
		},
		{path: "people.formerissuers", into: list{&p.FormerIssuers, noLogin},
			doc: "Previous issuer URLs of the same provider. Users keep their accounts, but tokens from these URLs are not accepted."},
		{path: "people.publishedsecret", into: text{&p.PublishedSecret, nil}, secret: true,
			doc: "Client secret, if the provider requires one. Warning: anyone can read it from the registry."},
	}
	return keysBelow(section, keys)
}

// issuers is the auth.oidc list.
type issuers struct {
	*sections
	at *oidc.Config
}

func (c *Config) issuerList(p *parser) *issuers {
	return &issuers{p.sectionsAt(oidcPath), &c.Auth.OIDC}
}

func (v *issuers) read(p *parser) {
	if v.node == nil {
		if !p.named(oidcPath) {
			p.problem(oidcPath, "is missing: list the issuers")
		}
		return
	}
	before := len(p.problems)
	for i, n := range v.node.Content {
		v.readEntry(p, join(oidcPath, strconv.Itoa(i)), Resolve(n))
	}
	if len(p.problems) == before {
		p.addKeyedErrors(v.at.Validate())
	}
}

func (v *issuers) readEntry(p *parser, section string, n *yaml.Node) {
	var e oidc.Entry
	var people oidc.People
	item := p.entry(section, entryKeys(section, &e, &people), n)
	e.JWKS = p.expandPath(e.JWKS)
	if item.named(join(section, "people")) {
		e.People = &people
	}
	e = e.Settled()
	if e.People != nil {
		people = *e.People
	}
	for _, key := range item.keys {
		if key.file != "" && slices.Contains(textsOf(key.into), redacted) {
			item.problem(key.path, "%s", ErrMisplaced)
		}
	}
	v.merge(p, section, item)
	*v.at = append(*v.at, e)
}

// addShared adds the issuer settings that should be equal on all nodes. The source of the signing keys may differ between
// nodes.
func (v *issuers) addShared(out map[string]string) {
	var names []string
	for _, entry := range v.shown {
		entry, name := maps.Clone(entry), fmt.Sprint(entry["name"])
		for _, perNode := range []string{"name", "jwks", "ca", "bearerfile", "clientca"} {
			delete(entry, perNode)
		}
		names, out[join(oidcPath, name)] = append(names, name), strings.ReplaceAll(fmt.Sprint(entry), "map[", "[")
	}
	slices.Sort(names)
	out[oidcPath] = fmt.Sprint(names)
}

// TryIssuers reads the files of auth.oidc and fetches the signing keys of each issuer.
func (c *Config) TryIssuers(ctx context.Context) error {
	s, err := oidc.Load(c.Auth.OIDC, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return s.Try(ctx)
}

// checkIssuers reads the files of auth.oidc without contacting an issuer.
func (v *validator) checkIssuers() {
	if v.occasion != Elsewhere {
		_, err := oidc.Load(v.Auth.OIDC, v.log)
		v.keys.addKeyedErrors(err)
	}
}
