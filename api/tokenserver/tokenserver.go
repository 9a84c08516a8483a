// Package tokenserver verifies registry tokens that an external token server has issued, such as GitLab, Harbor or
// docker_auth. It is compatible with distribution's auth.token.
//
// # Guarantees
//
//   - The package never contacts the token server and starts no goroutine. Key files are read again when they change.
//
// # Non-guarantees
//
//   - The package does not check whether a token has expired or what it allows. Package auth does that.
//   - A successful verification is cached for up to a minute, even if the signing certificate expires in that time.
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
	"github.com/pontoon-registry/pontoon/meta/field"
)

const (
	// cacheBytes limits the total length of the tokens in the verification cache.
	cacheBytes = 4 << 20
	// cacheTTL limits how long a verification is cached, because a certificate may expire in the meantime.
	cacheTTL = time.Minute
)

// Server implements auth.TokenServer. It is safe for concurrent use.
type Server struct {
	cfg          Config
	algorithms   []jose.SignatureAlgorithm
	bundle, jwks *reread.File[*keyset.Set]

	mu          sync.RWMutex // guards cache and cachedBytes
	cache       map[[sha256.Size]byte]cacheEntry
	cachedBytes int
}

// keySets is a snapshot of the configured keys. A cache entry is valid only for the snapshot that verified it.
type keySets struct{ bundle, jwks *keyset.Set }

type cacheEntry struct {
	token      *auth.ForeignToken
	keys       keySets
	verifiedAt time.Time
}

// Load validates c, reads the key files and returns a Server.
func Load(c Config, log *slog.Logger) (_ *Server, err error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	s := &Server{cfg: c, algorithms: c.algorithms(), cache: map[[sha256.Size]byte]cacheEntry{}}
	if s.bundle, err = reread.Load(c.RootCertBundle, keyset.ParseBundle, time.Second, log); err != nil {
		return nil, field.Errorf("auth.token.rootcertbundle", "%w", err)
	}
	if s.jwks, err = reread.Load(c.JWKS, keyset.ParseJWKS, time.Second, log); err != nil {
		return nil, field.Errorf("auth.token.jwks", "%w", err)
	}
	return s, nil
}

// Verify implements auth.TokenServer.
func (s *Server) Verify(token string) (*auth.ForeignToken, error) {
	sum, current := sha256.Sum256([]byte(token)), keySets{s.bundle.Value(), s.jwks.Value()}
	s.mu.RLock()
	entry := s.cache[sum]
	s.mu.RUnlock()
	if entry.keys == current && time.Since(entry.verifiedAt) < cacheTTL {
		return entry.token, nil
	}
	verified, err := s.verify(token, current)
	if err != nil {
		return nil, fmt.Errorf("the token %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cachedBytes += len(token)
	if s.cachedBytes > cacheBytes {
		clear(s.cache)
		s.cachedBytes = len(token)
	}
	s.cache[sum] = cacheEntry{verified, current, time.Now()}
	return verified, nil
}

func (s *Server) verify(token string, k keySets) (*auth.ForeignToken, error) {
	signed, err := keyset.ParseToken(token, s.algorithms)
	if err != nil {
		return nil, err
	}
	if !k.bundle.Certified(signed) && !k.bundle.Signed(signed) && !k.jwks.Signed(signed) {
		return nil, fmt.Errorf("is signed by no key of auth.token.rootcertbundle or auth.token.jwks "+
			"(its kid is %.80q; a kid that is not a fingerprint needs jwks)",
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

// Challenge implements auth.TokenServer. Clients send their passwords to the realm, so no request header can downgrade it
// to plain HTTP.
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

// Problem returns the reason why the current content of a key file is not in use, or nil. The error is meant for
// operators.
func (s *Server) Problem() error { return cmp.Or(s.bundle.Problem(), s.jwks.Problem()) }
