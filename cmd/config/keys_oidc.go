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
	return []key{{path: oidcPath, into: &sections{what: "issuers", blank: blank},
		doc: "issuers whose ID tokens log in: a list, each with name, audience, and profile or issuer; also jwks, ca, bearerfile, lifetime, people"}}
}

// entryKeys are those of one entry, below a section.
func entryKeys(section string, e *oidc.Entry, p *oidc.People) []key {
	keys := []key{
		{path: "name", into: text{&e.Name, nil}},
		{path: "audience", into: text{&e.Audience, nil}},
		{path: "profile", into: text{&e.Profile, oneOf(oidc.Profiles()...)}},
		{path: "issuer", into: text{&e.Issuer, noLogin}, narrows: true},
		{path: "jwks", into: text{&e.JWKS, noLogin}},
		{path: "ca", into: text{&e.CA, nil}, file: fileCA},
		{path: "bearerfile", into: text{&e.BearerFile, nil}, file: "put the token there, or correct the path"},
		{path: "lifetime", into: span{&e.Lifetime, time.Minute, 90 * day}},
		{path: "people.allow", into: table{&p.Allow}},
		{path: "people.usernameclaim", into: text{&p.UsernameClaim, nil}},
		{path: "people.groupsclaim", into: text{&p.GroupsClaim, nil}},
		{path: "people.groupprefix", into: text{&p.GroupPrefix, nil}, narrows: true},
		{path: "people.scopes", into: list{&p.Scopes, nil}},
		{path: "people.formerissuers", into: list{&p.FormerIssuers, noLogin}},
		{path: "people.publishedsecret", into: text{&p.PublishedSecret, nil}, secret: true},
	}
	return keysBelow(section, keys)
}

// issuers is the list of auth.oidc.
type issuers struct {
	*sections
	at *oidc.Config
}

func (c *Config) issuerList(k *keyring) *issuers {
	return &issuers{k.sectionsAt(oidcPath), &c.Auth.OIDC}
}

func (v *issuers) read(k *keyring) {
	if v.said == nil {
		if !k.named(oidcPath) {
			k.problem(oidcPath, "is missing: list the issuers")
		}
		return
	}
	before := len(k.problems)
	for i, n := range v.said.Content {
		v.readEntry(k, join(oidcPath, strconv.Itoa(i)), Resolve(n))
	}
	if len(k.problems) == before {
		k.keyed(v.at.Validate())
	}
}

func (v *issuers) readEntry(k *keyring, section string, n *yaml.Node) {
	var e oidc.Entry
	var people oidc.People
	one := k.entry(section, entryKeys(section, &e, &people), n)
	e.JWKS = k.locate(e.JWKS)
	if one.named(join(section, "people")) {
		e.People = &people
	}
	if e = e.Settled(); e.People != nil {
		people = *e.People
	}
	for _, key := range one.keys {
		if key.file != "" && slices.Contains(textsOf(key.into), redacted) {
			one.problem(key.path, "%s", ErrMisplaced)
		}
	}
	v.keep(k, section, one)
	*v.at = append(*v.at, e)
}

// share adds what should be equal on all nodes. Where each has its keys from may differ.
func (v *issuers) share(out map[string]string) {
	var names []string
	for _, entry := range v.shown {
		entry, name := maps.Clone(entry), fmt.Sprint(entry["name"])
		for _, own := range []string{"name", "jwks", "ca", "bearerfile"} {
			delete(entry, own)
		}
		names, out[join(oidcPath, name)] = append(names, name), strings.ReplaceAll(fmt.Sprint(entry), "map[", "[")
	}
	slices.Sort(names)
	out[oidcPath] = fmt.Sprint(names)
}

// TryIssuers reads the files of auth.oidc, and asks each issuer for its keys.
func (c *Config) TryIssuers(ctx context.Context) error {
	s, err := oidc.Load(c.Auth.OIDC, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return s.Try(ctx)
}

// issuers reads the files of auth.oidc. It asks no issuer.
func (e *examination) issuers() {
	if e.on != Elsewhere {
		_, err := oidc.Load(e.Auth.OIDC, e.log)
		e.keys.keyed(err)
	}
}
