// Package oidc proves the ID tokens of the issuers in auth.oidc, and fetches them for browsers.
//
//	OIDC-1  A token counts for exactly one entry, by its iss and aud. Nothing in it says where keys come from.
//	OIDC-2  An issuer is not asked for keys before a token needs them, and then by one fetch at a time, with 10 s between two.
//	OIDC-3  Keys older than 5 minutes are fetched again. A token with such a key waits a second for that, unless the last try failed.
//	OIDC-4  Keys count for 24 hours after they were fetched. An answer without a usable key does not replace them.
//	OIDC-5  A token that names an unknown key waits for the next fetch, since the issuer may have just begun to use it. Strangers can
//	    send such tokens too, so only 64 wait out the 10 s, and the others are judged by the known keys.
//	OIDC-6  Strangers can begin logins too, so an issuer's endpoints are kept as its keys are, and 16 codes are there at once at most.
//	    A code goes to the token endpoint alone, never after a redirect.
//
// It logs nobody out at an issuer, and does not learn that a token was revoked there.
package oidc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/keyset"
	"github.com/pontoon-registry/pontoon/api/reread"
)

// Issuers is auth.Issuers and auth.CodeFlow. Safe for concurrent use. Keys are fetched only while Run runs.
type Issuers struct {
	entries   []*entry
	caches    map[source]*cache
	providers []auth.Provider
	flows     map[string]*codeFlow
}

// entry has its keys in a file or in a cache.
type entry struct {
	Entry
	profile profile
	file    *reread.File[*keyset.Set]
	cache   *cache
}

// Load checks the config and reads the files that it names. It asks no issuer.
func Load(c Config, log *slog.Logger) (*Issuers, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	s := &Issuers{caches: map[source]*cache{}, flows: map[string]*codeFlow{}}
	for i, said := range c {
		e := &entry{Entry: said.Settled()}
		if err := s.findKeys(e, log.With("issuer", e.Name)); err != nil {
			return nil, fmt.Errorf("auth.oidc.%d.%w", i, err)
		}
		e.profile, s.entries = profiles()[e.Profile], append(s.entries, e)
		if p := e.People; p != nil {
			s.providers = append(s.providers, auth.Provider{Name: e.Name, Issuer: e.Issuer, ClientID: e.Audience, ClientSecret: p.PublishedSecret, Scopes: p.Scopes})
			s.flows[e.Name] = &codeFlow{Entry: e.Entry, log: log.With("issuer", e.Name), redeeming: make(chan struct{}, maxRedeeming)}
		}
	}
	return s, nil
}

func (s *Issuers) findKeys(e *entry, log *slog.Logger) (err error) {
	if e.onDisk() {
		if e.file, err = reread.Load(e.JWKS, keyset.ParseJWKS, time.Second, log); err != nil {
			return fmt.Errorf("jwks: %w", err)
		}
		return nil
	}
	from := source{e.Issuer, e.JWKS, e.CA, e.BearerFile}
	if s.caches[from] == nil {
		s.caches[from] = &cache{fetch: from.fetch, log: log, wanted: make(chan struct{}, 1), waiting: make(chan struct{}, maxWaiting)}
	}
	e.cache = s.caches[from]
	_, err = from.transport()
	return err
}

// Run fetches keys when they are wanted, until ctx ends. It has no timer. Its error is nil.
func (s *Issuers) Run(ctx context.Context) error {
	var all sync.WaitGroup
	for _, c := range s.caches {
		all.Go(func() { c.run(ctx) })
	}
	all.Wait()
	return nil
}

// Verify implements auth.Issuers.
func (s *Issuers) Verify(ctx context.Context, token string) (*auth.IDToken, error) {
	proven, err := s.verify(ctx, token)
	if err != nil {
		return nil, fmt.Errorf("the ID token %w", err)
	}
	return proven, nil
}

func (s *Issuers) verify(ctx context.Context, token string) (*auth.IDToken, error) {
	signed, err := keyset.ParseToken(token, keyset.Algorithms())
	if err != nil {
		return nil, err
	}
	var said jwt.Claims
	payload := signed.UnsafePayloadWithoutVerification()
	if json.Unmarshal(payload, &said) != nil {
		return nil, errUnreadable
	}
	e, err := s.entryOf(said)
	if err != nil {
		return nil, err
	}
	if err := checkTimes(said); err != nil {
		return nil, err
	}
	if err := e.prove(ctx, signed); err != nil {
		return nil, err
	}
	proven := &auth.IDToken{Issuer: e.Name, Expires: said.Expiry.Time(), Lifetime: e.Lifetime}
	if proven.Claims, err = flatten(payload); err == nil && e.People != nil {
		proven.Person, err = e.person(proven.Claims)
		for _, former := range e.People.FormerIssuers {
			proven.FormerIDs = append(proven.FormerIDs, claims(proven.Claims).idAt(former))
		}
	}
	return proven, err
}

// entryOf keeps OIDC-1.
func (s *Issuers) entryOf(said jwt.Claims) (found *entry, _ error) {
	var audiences []string
	for _, e := range s.entries {
		switch {
		case e.Issuer != said.Issuer:
		case !said.Audience.Contains(e.Audience):
			audiences = append(audiences, e.Audience)
		case found != nil:
			return nil, fmt.Errorf("has the audiences of both %s and %s: ask for a token with one", found.Name, e.Name)
		default:
			found = e
		}
	}
	switch {
	case found != nil:
		return found, nil
	case audiences != nil:
		return nil, fmt.Errorf("has the audience %.100q, expected one of %q", said.Audience[:min(len(said.Audience), 3)], audiences)
	}
	return nil, fmt.Errorf("has the issuer %.200q, which is not in auth.oidc", said.Issuer)
}

func checkTimes(said jwt.Claims) error {
	switch {
	case said.Expiry == nil:
		return errors.New("has no exp, so it would never expire")
	case time.Since(said.Expiry.Time()) > auth.Leeway:
		return fmt.Errorf("expired at %s: `pontoon login` exchanges a fresh token for a longer-lived secret", said.Expiry.Time().UTC().Format(time.RFC3339))
	case max(time.Until(said.NotBefore.Time()), time.Until(said.IssuedAt.Time())) > auth.Leeway:
		return errors.New("is not valid yet: compare the clocks of the registry and the issuer")
	}
	return nil
}

func (e *entry) prove(ctx context.Context, token *jose.JSONWebSignature) error {
	signed, sure := e.file.Value().Signed(token), true
	if e.cache != nil {
		signed, sure = e.cache.signed(ctx, token)
	}
	switch {
	case signed:
		return nil
	case sure:
		return fmt.Errorf("is signed by no key of the issuer %s", e.Name)
	}
	return fmt.Errorf("needs a key of the issuer %s, which %w: `pontoon status` shows why", e.Name, auth.ErrUnavailable)
}

// CheckTrust implements auth.Issuers.
func (s *Issuers) CheckTrust(issuer string, claims map[string][]string) error {
	var others []string
	for _, e := range s.entries {
		switch {
		case e.People != nil:
		case e.Name != issuer:
			others = append(others, e.Name)
		default:
			if err := e.profile.check(claims); err != nil {
				return fmt.Errorf("issuer %s: a stranger's token could have these claims: %w", issuer, err)
			}
			return nil
		}
	}
	return fmt.Errorf("issuer %s: expected an entry of auth.oidc without `people`; this node has %q", issuer, others)
}

// Providers implements auth.Issuers.
func (s *Issuers) Providers() []auth.Provider { return s.providers }

// Try fetches the keys of all entries at once, and joins the failures, each with its entry's name.
// It is for an operator's question: it knows no pause, keeps no key, and needs no Run.
func (s *Issuers) Try(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fetchTime)
	defer cancel()
	var all sync.WaitGroup
	errs := make([]error, len(s.entries))
	for i, e := range s.entries {
		if e.cache != nil {
			all.Go(func() {
				if _, err := e.cache.fetch(ctx); err != nil {
					errs[i] = fmt.Errorf("keys of %s: %w", e.Name, err)
				}
			})
		}
	}
	all.Wait()
	return errors.Join(errs...)
}

// Problems has for each entry why its keys could not be fetched or read the last time, or nil. They are for operators.
// It waits for no issuer, but has one that failed asked again (OIDC-2), so that an alarm ends without a login.
func (s *Issuers) Problems() map[string]error {
	problems := map[string]error{}
	for _, e := range s.entries {
		if problems[e.Name] = e.file.Problem(); e.cache != nil {
			problems[e.Name] = e.cache.problem()
		}
	}
	return problems
}
