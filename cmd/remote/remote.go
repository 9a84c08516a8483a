// Package remote connects to a registry's admin API from another machine, using the credentials that Docker or Podman has
// stored.
//
// # Guarantees
//
//   - Credentials are sent only to the host for which they are stored. Redirects are not followed.
//   - Credentials are sent without TLS only to loopback addresses.
//   - Certificate verification cannot be disabled.
//
// # Non-guarantees
//
//   - The package neither stores credentials nor prompts for a password.
package remote

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

// Config identifies a registry and the certificates to trust.
type Config struct {
	// Registry is HOST[:PORT], as passed to docker login. Required. It may start with https://, or with http:// for
	// loopback.
	Registry string
	// CA is a PEM file with the only certificates to trust. Default: the system's CAs and those in CertDirs.
	CA string
	// CertDirs are directories with a subdirectory for each HOST[:PORT], like Docker's certs.d. Default: none; see func
	// CertDirs.
	CertDirs []string
}

// Client sends requests to one registry. It implements connect.HTTPClient.
type Client struct {
	base           url.URL
	http           *http.Client
	user, password string
}

// helperTimeout limits a credential helper, which may prompt for a passphrase. probeTimeout limits the TLS probe on
// loopback.
const (
	helperTimeout = 2 * time.Minute
	probeTimeout  = 10 * time.Second
)

// Open loads credentials and certificates and returns a client. The client keeps no connections and need not be closed.
func Open(ctx context.Context, c Config) (*Client, error) {
	base, err := parse(c.Registry)
	if err != nil {
		return nil, err
	}
	stored, err := credentials(ctx, base.Host)
	if err != nil {
		return nil, err
	}
	client, err := Reach(ctx, c)
	if err == nil {
		client.user, client.password = stored.Username, stored.Password
	}
	return client, err
}

// Reach is like Open, but loads no credentials. Use the client with Send.
func Reach(ctx context.Context, c Config) (*Client, error) {
	base, err := parse(c.Registry)
	if err != nil {
		return nil, err
	}
	tlsConfig, hasCA, err := c.tls(base.Host)
	if err != nil {
		return nil, err
	}
	if base.Scheme == "" {
		base.Scheme = "https"
		if !hasCA && Loopback(base) && isPlainHTTP(ctx, base.Host) {
			base.Scheme = "http"
		}
	}
	transport := outbound.Transport(nil)
	transport.Proxy = http.ProxyFromEnvironment
	transport.TLSClientConfig, transport.DisableKeepAlives = tlsConfig, true
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetHTTP1(true) // with HTTP/2, a node resets a stream that is silent for http.idlebody
	return &Client{base: *base, http: &http.Client{
		Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

func parse(registry string) (*url.URL, error) {
	if !strings.Contains(registry, "://") {
		registry = "//" + registry
	}
	u, err := url.Parse(strings.TrimSuffix(registry, "/"))
	switch {
	case err != nil, u.Hostname() == "",
		*u != url.URL{Scheme: u.Scheme, Host: u.Host},
		!slices.Contains([]string{"", "http", "https"}, u.Scheme):
		return nil, errors.New("expected HOST or HOST:PORT, as docker login takes it") // do not quote a possible password
	case u.Scheme == "http" && !Loopback(u):
		return nil, errPlain
	}
	return u, nil
}

var errPlain = errors.New("passwords are sent over plain HTTP only to loopback addresses: " +
	"use the registry's https address, or a node's admin socket")

// Loopback reports whether the host of u is localhost or a loopback address.
func Loopback(u *url.URL) bool {
	address, _ := netip.ParseAddr(u.Hostname())
	return u.Hostname() == "localhost" || address.IsLoopback()
}

// isPlainHTTP reports whether a server responds to a TLS handshake with something other than TLS.
func isPlainHTTP(ctx context.Context, host string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	dialer := tls.Dialer{NetDialer: outbound.Dialer(probeTimeout)}
	c, err := dialer.DialContext(ctx, "tcp", host)
	if err == nil {
		_ = c.Close() // only a probe
	}
	return errors.As(err, new(tls.RecordHeaderError))
}

// registry implements authn.Resource for a host.
type registry string

func (r registry) String() string      { return string(r) }
func (r registry) RegistryStr() string { return string(r) }

// credentials is like Stored, but fails unless there is a user name and a password.
func credentials(ctx context.Context, host string) (*authn.AuthConfig, error) {
	login, err := Stored(ctx, host)
	switch {
	case err != nil:
		return nil, err
	case login.Username == "" || login.Password == "":
		return nil, fmt.Errorf("no credentials are stored for %s: run `docker login %[1]s`", host)
	}
	return login, nil
}

// WithHelper runs work with a timeout. work may call a credential helper, which Docker's library runs without a context.
// After a timeout, work keeps running until the program exits, so after an error the caller must not access anything that
// work writes.
func WithHelper(ctx context.Context, work func() error) error {
	ctx, cancel := context.WithTimeout(ctx, helperTimeout)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- work() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Host returns HOST[:PORT], the key under which credentials are stored.
func (c *Client) Host() string { return c.base.Host }

// Local reports whether the registry is on loopback.
func (c *Client) Local() bool { return Loopback(&c.base) }

// URL returns the registry's base URL.
func (c *Client) URL() string { return c.base.String() }

// Do sends an authenticated request to a URL under c.URL. If the admin API is not available there, the error says how to
// enable it.
func (c *Client) Do(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.SetBasicAuth(c.user, c.password)
	res, err := c.Send(r)
	if err == nil && res.StatusCode == http.StatusNotFound && !strings.HasPrefix(res.Header.Get("Content-Type"), "application/json") {
		return nil, errors.Join(fmt.Errorf("%s does not offer the admin API to you: admin.allow on its nodes must include your address, "+
			"a load balancer must forward that address with the PROXY protocol, and the nodes' release must support this command",
			c.base.Host), res.Body.Close())
	}
	return res, err
}

// Send sends r, unchanged, to a URL under c.URL. A redirect is an error.
func (c *Client) Send(r *http.Request) (*http.Response, error) {
	res, err := c.http.Do(r)
	switch {
	case errors.Is(err, http.ErrSchemeMismatch):
		return nil, fmt.Errorf("%s does not use TLS, and %w (%w)", c.base.Host, errPlain, http.ErrSchemeMismatch)
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return nil, fmt.Errorf("%w: specify the CA certificate with --registry-ca, or put it in /etc/docker/certs.d/%s/ca.crt; "+
			"to print the cluster's own CA certificate, run `pontoon cluster ca` on a node", errors.Unwrap(err), c.base.Host)
	case err != nil:
		return nil, err
	case res.StatusCode/100 == 3:
		err = fmt.Errorf("%s redirects to %.200q, but credentials are not sent to another host: specify that host directly",
			c.base.Host, res.Header.Get("Location"))
	default:
		return res, nil
	}
	return nil, errors.Join(err, res.Body.Close())
}
