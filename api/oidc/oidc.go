// Package oidc verifies ID tokens, SPIFFE SVIDs and client certificates from the issuers in auth.oidc, and obtains ID tokens
// for browser logins.
//
// # Guarantees
//
//   - OIDC-1: A token matches exactly one entry, by its aud claim and by iss or, for a JWT-SVID, the trust domain in sub.
//     Its content never determines where keys are fetched from.
//   - OIDC-2: Keys are not fetched until a token needs them. An issuer gets one fetch at a time, at least 10 seconds
//     apart.
//   - OIDC-3: Keys older than 5 minutes are refetched. A token with such a key waits up to a second for that, unless the
//     last fetch failed.
//   - OIDC-4: Keys are valid for 24 hours after they were fetched. A response without a usable key does not replace them,
//     unless it is a valid SPIFFE bundle.
//   - OIDC-5: A token with an unknown key ID waits for the next fetch, because the issuer may have just rotated its keys.
//     Anyone can send such tokens, so at most 64 wait out the 10 seconds, and the rest are checked against the known
//     keys.
//   - OIDC-6: Anyone can start a login, so an issuer's endpoints are cached like its keys, and at most 16 token and
//     userinfo requests run at once. A code is sent only to the token endpoint, an access token only to the userinfo
//     endpoint, and redirects are not followed.
//   - OIDC-7: Claims that a person's ID token lacks are read from userinfo, if its sub is the same. They never replace
//     the token's claims. If that request fails, the login fails.
//   - OIDC-8: A certificate with a SPIFFE ID of a configured trust domain is verified only against that domain's CAs. Any
//     other certificate belongs to the one entry without a trust domain whose CA issued it.
//
// # Non-guarantees
//
//   - The package does not log users out at the issuer.
//   - It does not detect that the issuer has revoked a token or a certificate.
//   - If an ID token has no at_hash and the access token is opaque, the access token may be the same person's token for
//     another client.
package oidc

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/keyset"
	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// Issuers implements auth.Issuers, auth.CodeFlow, auth.Userinfo and auth.Certificates. It is safe for concurrent use. Keys
// are fetched only while Run is running.
type Issuers struct {
	entries   []*entry
	caches    map[source]*keyCache
	providers []auth.Provider
	flows     map[string]*codeFlow

	acceptsCertificates bool
}

var _ auth.Userinfo = (*Issuers)(nil)

// entry is an Entry with its keys, which come from either file or cache.
type entry struct {
	Entry
	profile profile
	file    *reread.File[*keyset.Set]
	cache   *keyCache
	// clientCAs is nil unless the entry accepts certificates.
	clientCAs *reread.File[[]*x509.Certificate]
}

// Load validates c and reads the files that it names. It contacts no issuer.
func Load(c Config, log *slog.Logger) (*Issuers, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	s := &Issuers{caches: map[source]*keyCache{}, flows: map[string]*codeFlow{}, acceptsCertificates: c.AcceptsCertificates()}
	for i, configured := range c {
		e := &entry{Entry: configured.Settled()}
		if err := cmp.Or(s.findKeys(e, log.With("issuer", e.Name)), e.loadClientCA(log.With("issuer", e.Name))); err != nil {
			return nil, entryError(i, err)
		}
		e.profile, s.entries = profiles()[e.Profile], append(s.entries, e)
		if p := e.People; p != nil {
			s.providers = append(s.providers, auth.Provider{
				Name:          e.Name,
				Issuer:        e.Issuer,
				GroupPrefix:   e.People.GroupPrefix,
				ClientID:      e.Audience,
				ClientSecret:  p.PublishedSecret,
				Scopes:        p.Scopes,
				Claims:        p.expectedClaims(),
				SuffixesNames: p.UsernameClaim != email,
			})
			s.flows[e.Name] = &codeFlow{Entry: e.Entry, log: log.With("issuer", e.Name), redeeming: make(chan struct{}, maxRedeeming)}
		}
	}
	return s, nil
}

func (s *Issuers) findKeys(e *entry, log *slog.Logger) (err error) {
	if !e.acceptsTokens() {
		return nil
	}
	if e.onDisk() {
		if e.file, err = reread.Load(e.JWKS, e.parseKeys, time.Second, log); err != nil {
			return field.Errorf("jwks", "%w", err)
		}
		if e.file.Value() == nil {
			return field.Errorf("jwks", `%s has no key with "use": "jwt-svid"`, e.JWKS)
		}
		return nil
	}
	from := source{e.Issuer, e.JWKS, e.CA, e.BearerFile, e.TrustDomain}
	if s.caches[from] == nil {
		s.caches[from] = &keyCache{fetch: from.fetch, log: log, wanted: make(chan struct{}, 1), waiting: make(chan struct{}, maxWaiting)}
	}
	e.cache = s.caches[from]
	_, err = from.transport()
	return err
}

// Run fetches keys on demand until ctx is done. It does not poll, and always returns nil.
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
	return s.VerifyLogin(ctx, token, "")
}

// VerifyLogin implements auth.Userinfo.
func (s *Issuers) VerifyLogin(ctx context.Context, token, accessToken string) (*auth.IDToken, error) {
	idToken, err := s.verify(ctx, token, accessToken)
	if err != nil {
		return nil, fmt.Errorf("the ID token %w", err)
	}
	return idToken, nil
}

func (s *Issuers) verify(ctx context.Context, token, accessToken string) (*auth.IDToken, error) {
	signed, err := keyset.ParseToken(token, keyset.Algorithms())
	if err != nil {
		return nil, err
	}
	var unverified jwt.Claims
	payload := signed.UnsafePayloadWithoutVerification()
	if json.Unmarshal(payload, &unverified) != nil {
		return nil, errUnreadable
	}
	e, err := s.entryOf(unverified)
	if err != nil {
		return nil, err
	}
	if err := checkTimes(unverified); err != nil {
		return nil, err
	}
	if err := e.verifySignature(ctx, signed); err != nil {
		return nil, err
	}
	idToken := &auth.IDToken{Issuer: e.Name, Expires: unverified.Expiry.Time(), Lifetime: e.Lifetime}
	idToken.Claims, err = flatten(payload)
	if err != nil || e.People == nil {
		return idToken, err
	}
	hasUserinfo, err := s.flows[e.Name].addUserinfo(ctx, e, idToken.Claims, accessToken)
	if err != nil {
		return nil, err
	}
	idToken.Person, err = e.person(idToken.Claims, hasUserinfo)
	idToken.FormerIDs = e.formerIDs(idToken.Claims)
	return idToken, err
}

// entryOf returns the only entry that matches the token's issuer and audience (OIDC-1).
func (s *Issuers) entryOf(unverified jwt.Claims) (found *entry, _ error) {
	var audiences []string
	for _, e := range s.entries {
		switch {
		case !e.issued(unverified):
		case !unverified.Audience.Contains(e.Audience):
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
		return nil, fmt.Errorf("has the audience %.100q, expected one of %q",
			unverified.Audience[:min(len(unverified.Audience), 3)], audiences)
	case strings.HasPrefix(unverified.Subject, "spiffe://"):
		return nil, fmt.Errorf("has the SPIFFE ID %.200q and the issuer %.200q, which is not in auth.oidc: check trustdomain and issuer",
			unverified.Subject, unverified.Issuer)
	}
	return nil, fmt.Errorf("has the issuer %.200q, which is not in auth.oidc", unverified.Issuer)
}

// issued reports whether a token claims to be from the entry's issuer and trust domain.
func (e *entry) issued(unverified jwt.Claims) bool {
	if e.TrustDomain == "" {
		return e.acceptsTokens() && e.Issuer == unverified.Issuer
	}
	return e.acceptsTokens() && e.isWorkloadID(unverified.Subject) && (e.Issuer == "" || e.Issuer == unverified.Issuer)
}

func checkTimes(unverified jwt.Claims) error {
	switch {
	case unverified.Expiry == nil:
		return errors.New("has no exp, so it would never expire")
	case time.Since(unverified.Expiry.Time()) > auth.Leeway:
		return fmt.Errorf("expired at %s: `pontoon login` exchanges a fresh token for a longer-lived secret",
			unverified.Expiry.Time().UTC().Format(time.RFC3339))
	case max(time.Until(unverified.NotBefore.Time()), time.Until(unverified.IssuedAt.Time())) > auth.Leeway:
		return errors.New("is not valid yet: compare the clocks of the registry and the issuer")
	}
	return nil
}

func (e *entry) verifySignature(ctx context.Context, token *jose.JSONWebSignature) error {
	signed, conclusive := e.file.Value().Signed(token), true
	if e.cache != nil {
		signed, conclusive = e.cache.verify(ctx, token)
	}
	switch {
	case signed:
		return nil
	case conclusive:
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
			if err := e.checkSPIFFEMapping(claims); err != nil {
				return fmt.Errorf("issuer %s: %w", issuer, err)
			}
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

// Try fetches the keys of all entries concurrently and returns the joined errors, each with its entry's name. It is a
// diagnostic for operators: it ignores the fetch interval, caches nothing, and does not need Run.
func (s *Issuers) Try(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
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

// Problems returns, for each entry, the error of the last attempt to fetch or read its keys, or nil. The errors are meant
// for operators. It does not block, but triggers a new fetch from a failed issuer (OIDC-2), so that an alert resolves
// without a login.
func (s *Issuers) Problems() map[string]error {
	problems := map[string]error{}
	for _, e := range s.entries {
		problem := e.file.Problem()
		if e.cache != nil {
			problem = e.cache.problem()
		}
		problems[e.Name] = cmp.Or(problem, e.clientCAs.Problem())
	}
	return problems
}
