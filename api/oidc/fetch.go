package oidc

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/pontoon-registry/pontoon/api/keyset"
	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// source describes where and how keys are fetched.
type source struct{ issuer, jwks, ca, bearerFile, trustDomain string }

func (s source) fetch(ctx context.Context) (*keyset.Set, error) {
	t, err := s.transport()
	if err != nil {
		return nil, err
	}
	defer t.next.CloseIdleConnections() // also ends a hanging dial
	address := s.jwks
	if address == "" {
		doc, err := s.discover(ctx, t)
		if err != nil {
			return nil, err
		}
		address = doc.Keys
	}
	body, err := t.get(ctx, address)
	if err != nil {
		return nil, err
	}
	keys, err := Entry{TrustDomain: s.trustDomain}.parseKeys(body)
	if err != nil {
		return nil, fmt.Errorf("%s %w", address, err)
	}
	return keys, nil
}

// discoveryDocument is an issuer's metadata (OpenID Connect Discovery, section 3).
type discoveryDocument struct {
	Issuer    string   `json:"issuer"`
	Keys      string   `json:"jwks_uri"`
	Authorize string   `json:"authorization_endpoint"`
	Token     string   `json:"token_endpoint"`
	Userinfo  string   `json:"userinfo_endpoint"`
	Methods   []string `json:"token_endpoint_auth_methods_supported"`
}

func (s source) discover(ctx context.Context, t *transport) (doc discoveryDocument, _ error) {
	const maxURL = 2048
	address := strings.TrimSuffix(s.issuer, "/") + "/.well-known/openid-configuration"
	switch body, err := t.get(ctx, address); {
	case err != nil:
		return doc, err
	case json.Unmarshal(body, &doc) != nil || doc.Keys == "" || len(doc.Keys) > maxURL:
		return doc, fmt.Errorf("%s is not a discovery document: expected JSON with issuer and jwks_uri", address)
	case doc.Issuer != s.issuer:
		return doc, fmt.Errorf("%s names the issuer %.200q, expected exactly %q", address, doc.Issuer, s.issuer)
	}
	return doc, nil
}

// transport checks the URL of every request, including redirects.
type transport struct {
	// configured is the URL from the configuration.
	configured *url.URL
	bearer     string
	next       *http.Transport
}

// transport returns a new transport. It rereads the files, because Kubernetes rotates them. Its errors start with the
// setting's key.
func (s source) transport() (*transport, error) {
	configured, err := url.Parse(cmp.Or(s.jwks, s.issuer))
	if err != nil {
		return nil, field.Errorf("issuer", "%w", err)
	}
	tlsConfig := &tls.Config{MinVersion: tls.VersionTLS12}
	t := &transport{configured: configured, next: outbound.Transport(nil)}
	t.next.Proxy, t.next.MaxResponseHeaderBytes = http.ProxyFromEnvironment, 64<<10
	t.next.TLSClientConfig, t.next.TLSHandshakeTimeout = tlsConfig, fetchTimeout
	if s.ca != "" {
		pem, err := reread.Text(s.ca)
		if err != nil {
			return nil, field.Errorf("ca", "%w", err)
		}
		if tlsConfig.RootCAs, err = reread.Authorities(pem); err != nil {
			return nil, field.Errorf("ca", "%s %w", s.ca, err)
		}
	}
	if s.bearerFile != "" {
		token, err := reread.Text(s.bearerFile)
		t.bearer = strings.TrimSpace(string(token))
		if t.bearer == "" {
			return nil, field.Errorf("bearerfile", "%w", cmp.Or(err, fmt.Errorf("%s is empty", s.bearerFile)))
		}
	}
	return t, nil
}

// allows reports whether address may be requested. Plain HTTP is allowed only on loopback, and only if the configured URL
// uses it.
func (t *transport) allows(address string) bool {
	u, err := url.Parse(address)
	return err == nil && isSecureURL(address) && (u.Scheme != "http" || t.configured.Scheme == "http")
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if !t.allows(r.URL.String()) {
		return nil, errors.New("expected https")
	}
	if t.bearer != "" && origin(r.URL) == origin(t.configured) {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+t.bearer)
	}
	return t.next.RoundTrip(r)
}

func origin(u *url.URL) [3]string {
	return [3]string{u.Scheme, strings.ToLower(u.Hostname()), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])}
}

func (t *transport) get(ctx context.Context, address string) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	res, err := (&http.Client{Transport: t}).Do(r)
	if _, untrusted := errors.AsType[x509.UnknownAuthorityError](err); untrusted {
		return nil, fmt.Errorf("%w: if you trust that authority, set ca in this entry of auth.oidc to its file", err)
	}
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	switch body, err := io.ReadAll(io.LimitReader(res.Body, keyset.MaxBytes+1)); {
	case res.StatusCode == http.StatusUnauthorized || res.StatusCode == http.StatusForbidden:
		return nil, fmt.Errorf("%s responds with %d: if it requires a login, set bearerfile, and set jwks to the URL of the keys",
			address, res.StatusCode)
	case res.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("%s responds with %d", address, res.StatusCode)
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", address, err)
	case len(body) > keyset.MaxBytes:
		return nil, fmt.Errorf("%s responds with more than %d bytes", address, keyset.MaxBytes)
	default:
		return bytes.TrimPrefix(body, []byte("\ufeff")), nil
	}
}
