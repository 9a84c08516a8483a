package tokenserver

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/go-jose/go-jose/v4"

	"github.com/pontoon-registry/pontoon/api/keyset"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// Config is section auth.token.
type Config struct {
	// Realm is the URL at which clients fetch tokens. Required without AutoRedirect.
	Realm string
	// Service and Issuer are the aud and iss of tokens. Required.
	Service, Issuer string
	// RootCertBundle and JWKS are files of keys; one is required. Whoever has a certificate from the bundle can sign tokens.
	RootCertBundle, JWKS string
	// SigningAlgorithms are some of keyset.Algorithms. Default: all.
	SigningAlgorithms []string
	// AutoRedirect makes the realm of Host (http.host; default: the request's, by https) and AutoRedirectPath (default /auth/token).
	AutoRedirect           bool
	Host, AutoRedirectPath string
	// Repositories are the patterns within which tokens count. Required.
	Repositories []string
}

// Validate joins all that is wrong, each beginning with its key. It opens no file.
func (c Config) Validate() error {
	var errs []error
	demand := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("auth.token."+format, args...))
		}
	}
	u, err := url.Parse(c.Realm)
	demand(c.AutoRedirect || err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http"),
		"realm: expected the URL at which clients fetch tokens, such as https://gitlab.example.com/jwt/auth")
	demand(c.Service != "" && !strings.ContainsFunc(c.Service, unicode.IsControl), "service: expected the token server's name for this registry, the aud of its tokens")
	demand(c.Issuer != "", "issuer: is missing: name the iss of the server's tokens")
	demand(c.RootCertBundle != "" || c.JWKS != "", "rootcertbundle: is missing: name the certificate with which tokens are signed, or set auth.token.jwks")
	for _, name := range c.algorithms() {
		demand(slices.Contains(keyset.Algorithms(), name), "signingalgorithms: got %.12q, expected those of key pairs: %v", name, keyset.Algorithms())
	}
	demand(len(c.Repositories) > 0, "repositories: is empty, so no token would be accepted: write ** for all")
	for _, pattern := range c.Repositories {
		err := policy.CheckPattern(pattern)
		demand(err == nil, "repositories: %v", err)
	}
	return errors.Join(errs...)
}

func (c Config) algorithms() (all []jose.SignatureAlgorithm) {
	if len(c.SigningAlgorithms) == 0 {
		return keyset.Algorithms()
	}
	for _, name := range c.SigningAlgorithms {
		all = append(all, jose.SignatureAlgorithm(name))
	}
	return all
}
