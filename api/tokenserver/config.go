package tokenserver

import (
	"errors"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/go-jose/go-jose/v4"

	"github.com/pontoon-registry/pontoon/api/keyset"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// Config holds the settings of the auth.token section.
type Config struct {
	// Realm is the URL from which clients fetch tokens. It is required unless AutoRedirect is set.
	Realm string
	// Service and Issuer are the expected aud and iss claims. Both are required.
	Service, Issuer string
	// RootCertBundle and JWKS are the paths of key files. At least one is required. Any holder of a certificate that a CA
	// in the bundle has issued can sign tokens.
	RootCertBundle, JWKS string
	// SigningAlgorithms is a subset of keyset.Algorithms. The default is all of them.
	SigningAlgorithms []string
	// AutoRedirect builds the realm from Host and AutoRedirectPath. Host is the value of http.host, and defaults to the
	// request's host with https. AutoRedirectPath defaults to /auth/token.
	AutoRedirect           bool
	Host, AutoRedirectPath string
	// Repositories lists the patterns of the repositories to which tokens can grant access. It is required.
	Repositories []string
}

// Validate returns an error that lists each invalid setting by its key. It does not open any file.
func (c Config) Validate() error {
	var errs []error
	require := func(ok bool, key, format string, args ...any) {
		if !ok {
			errs = append(errs, field.Errorf("auth.token."+key, format, args...))
		}
	}
	u, err := url.Parse(c.Realm)
	require(c.AutoRedirect || (err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http")),
		"realm", "expected the URL at which clients fetch tokens, such as https://gitlab.example.com/jwt/auth")
	require(c.Service != "" && !strings.ContainsFunc(c.Service, unicode.IsControl),
		"service", "expected the token server's name for this registry, the aud of its tokens")
	require(c.Issuer != "", "issuer", "is missing: name the iss of the server's tokens")
	require(c.RootCertBundle != "" || c.JWKS != "",
		"rootcertbundle", "is missing: name the certificate with which tokens are signed, or set auth.token.jwks")
	for _, name := range c.algorithms() {
		require(slices.Contains(keyset.Algorithms(), name), "signingalgorithms", "got %.12q, expected those of key pairs: %v",
			name, keyset.Algorithms())
	}
	require(len(c.Repositories) > 0, "repositories", "is empty, so no token would be accepted: write ** for all")
	for _, pattern := range c.Repositories {
		err := policy.CheckPattern(pattern)
		require(err == nil, "repositories", "%v", err)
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
