// Package tokenserver believes the registry tokens of another server, such as GitLab, Harbor or docker_auth, as
// distribution's auth.token does. It never asks that server, and runs nothing by itself. Package auth judges what a token
// allows, and whether it has expired.
package tokenserver

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/keyset"
	"github.com/pontoon-registry/pontoon/api/reread"
)

const (
	// memoryBytes bounds the tokens that are remembered, by their lengths.
	memoryBytes = 4 << 20
	// memoryTime is how long they are: a certificate may end meanwhile.
	memoryTime = time.Minute
)

// Server is an auth.TokenServer. Safe for concurrent use.
type Server struct {
	cfg          Config
	algorithms   []jose.SignatureAlgorithm
	bundle, jwks *reread.File[*keyset.Set]

	mu    sync.RWMutex // guards seen and bytes
	seen  map[[sha256.Size]byte]proof
	bytes int
}

// keys are those of one moment.
type keys struct{ bundle, jwks *keyset.Set }

type proof struct {
	token *auth.ForeignToken
	by    keys
	at    time.Time
}

// Load checks the config and reads the keys.
func Load(c Config, log *slog.Logger) (_ *Server, err error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	s := &Server{cfg: c, algorithms: c.algorithms(), seen: map[[sha256.Size]byte]proof{}}
	if s.bundle, err = reread.Load(c.RootCertBundle, keyset.ParseBundle, time.Second, log); err != nil {
		return nil, fmt.Errorf("auth.token.rootcertbundle: %w", err)
	}
	if s.jwks, err = reread.Load(c.JWKS, keyset.ParseJWKS, time.Second, log); err != nil {
		return nil, fmt.Errorf("auth.token.jwks: %w", err)
	}
	return s, nil
}

// Verify implements auth.TokenServer.
func (s *Server) Verify(token string) (*auth.ForeignToken, error) {
	sum, now := sha256.Sum256([]byte(token)), keys{s.bundle.Value(), s.jwks.Value()}
	s.mu.RLock()
	p := s.seen[sum]
	s.mu.RUnlock()
	if p.by == now && time.Since(p.at) < memoryTime {
		return p.token, nil
	}
	proven, err := s.prove(token, now)
	if err != nil {
		return nil, fmt.Errorf("the token %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes += len(token); s.bytes > memoryBytes {
		clear(s.seen)
		s.bytes = len(token)
	}
	s.seen[sum] = proof{proven, now, time.Now()}
	return proven, nil
}

func (s *Server) prove(token string, k keys) (*auth.ForeignToken, error) {
	signed, err := keyset.ParseToken(token, s.algorithms)
	if err != nil {
		return nil, err
	}
	if !k.bundle.Certified(signed) && !k.bundle.Signed(signed) && !k.jwks.Signed(signed) {
		return nil, fmt.Errorf("is signed by no key of auth.token.rootcertbundle or auth.token.jwks (its kid is %.80q; a kid that is not a fingerprint needs jwks)",
			signed.Signatures[0].Header.KeyID)
	}
	var c struct {
		jwt.Claims
		Access []auth.Resource `json:"access"`
	}
	switch {
	case json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &c) != nil:
		return nil, errors.New("has claims that cannot be read")
	case c.Issuer != s.cfg.Issuer:
		return nil, fmt.Errorf("has the issuer %.200q, expected that of auth.token.issuer", c.Issuer)
	case !c.Audience.Contains(s.cfg.Service):
		return nil, fmt.Errorf("is for another service, expected %q of auth.token.service as its aud", s.cfg.Service)
	case c.Expiry == nil:
		return nil, errors.New("has no exp, so it would never expire")
	case time.Until(c.NotBefore.Time()) > auth.Leeway:
		return nil, errors.New("is not valid yet: compare the clocks of the registry and the token server")
	}
	return &auth.ForeignToken{Subject: c.Subject, Expires: c.Expiry.Time(), Access: c.Access}, nil
}

// Challenge implements auth.TokenServer. Clients send their passwords to the realm, so no header can make it plain HTTP.
func (s *Server) Challenge(r *http.Request) (realm, service string) {
	if !s.cfg.AutoRedirect {
		return s.cfg.Realm, s.cfg.Service
	}
	u := url.URL{Scheme: "https", Host: r.Host, Path: cmp.Or(s.cfg.AutoRedirectPath, auth.TokenPath)}
	if host, err := url.Parse(s.cfg.Host); err == nil && host.Host != "" {
		u.Scheme, u.Host = host.Scheme, host.Host
	}
	return u.String(), s.cfg.Service
}

// Repositories implements auth.TokenServer.
func (s *Server) Repositories() []string { return s.cfg.Repositories }

// Problem says why a file of keys is not in use as it is now. It is for operators.
func (s *Server) Problem() error { return cmp.Or(s.bundle.Problem(), s.jwks.Problem()) }
