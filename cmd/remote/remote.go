// Package remote reaches the operators' API of a registry from another machine, with the login that docker or podman has for it.
//
// It promises that credentials go only to the host that they are stored for, and in the clear only on loopback: it follows no
// redirect, and has no way to skip the check of a certificate. It stores no login and asks for no password.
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
)

// Config says which registry is meant.
type Config struct {
	// Registry is HOST[:PORT], as docker login had it. Required. It may begin with https://, on loopback also with http://.
	Registry string
	// CA is a file of PEM certificates, which alone are trusted. Default: the system's, and those in CertDirs.
	CA string
	// CertDirs have a folder for each HOST[:PORT], as docker's certs.d has. Default: none; see CertDirs.
	CertDirs []string
}

// Client sends calls to one registry: it is a connect.HTTPClient.
type Client struct {
	base           url.URL
	http           *http.Client
	user, password string
}

// openTime bounds a credential helper, which may ask for a passphrase; probeTime the look whether loopback speaks TLS.
const (
	openTime  = 2 * time.Minute
	probeTime = 10 * time.Second
)

// Open reads credentials and certificates. The client keeps no connection, so there is nothing to close.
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

// Reach is Open without credentials, for Send.
func Reach(ctx context.Context, c Config) (*Client, error) {
	base, err := parse(c.Registry)
	if err != nil {
		return nil, err
	}
	secure, own, err := c.tls(base.Host)
	if err != nil {
		return nil, err
	}
	if base.Scheme == "" {
		if base.Scheme = "https"; !own && Loopback(base) && speaksPlain(ctx, base.Host) {
			base.Scheme = "http"
		}
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig, transport.DisableKeepAlives = secure, true
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetHTTP1(true) // over HTTP/2 a node resets a stream that has had nothing to tell for http.idlebody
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
	case err != nil, u.Hostname() == "", *u != url.URL{Scheme: u.Scheme, Host: u.Host}, !slices.Contains([]string{"", "http", "https"}, u.Scheme):
		return nil, errors.New("expected HOST or HOST:PORT, as docker login takes it") // what came may hold a password
	case u.Scheme == "http" && !Loopback(u):
		return nil, errPlain
	}
	return u, nil
}

var errPlain = errors.New("passwords are sent over plain HTTP only to loopback addresses: use the registry's https address, or a node's admin socket")

// Loopback says whether a URL names this machine.
func Loopback(u *url.URL) bool {
	address, _ := netip.ParseAddr(u.Hostname())
	return u.Hostname() == "localhost" || address.IsLoopback()
}

// speaksPlain says whether a server answers TLS with something else.
func speaksPlain(ctx context.Context, host string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	c, err := new(tls.Dialer).DialContext(ctx, "tcp", host)
	if err == nil {
		_ = c.Close() // it was only to see
	}
	return errors.As(err, new(tls.RecordHeaderError))
}

// registry is a host as an authn.Resource.
type registry string

func (r registry) String() string      { return string(r) }
func (r registry) RegistryStr() string { return string(r) }

// credentials insists on a name and a password.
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

// WithHelper bounds work that may run a credential helper, which docker's library does without a context. One that hangs is left
// behind by a program that ends: after an error, touch nothing that work writes.
func WithHelper(ctx context.Context, work func() error) error {
	ctx, cancel := context.WithTimeout(ctx, openTime)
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

// Host is HOST[:PORT], under which logins are stored.
func (c *Client) Host() string { return c.base.Host }

// Local says whether the registry is on loopback.
func (c *Client) Local() bool { return Loopback(&c.base) }

// URL is what the paths of methods are appended to.
func (c *Client) URL() string { return c.base.String() }

// Do sends a call to a URL below c.URL, and says what to do where the operators' API is not what answers.
func (c *Client) Do(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.SetBasicAuth(c.user, c.password)
	res, err := c.Send(r)
	if err == nil && res.StatusCode == http.StatusNotFound && !strings.HasPrefix(res.Header.Get("Content-Type"), "application/json") {
		return nil, errors.Join(fmt.Errorf("%s does not offer the admin API to you: admin.allow on its nodes must include your address, "+
			"and a load balancer must forward that address with the PROXY protocol", c.base.Host), res.Body.Close())
	}
	return res, err
}

// Send sends a request as it is to a URL below c.URL. A redirect is an error.
func (c *Client) Send(r *http.Request) (*http.Response, error) {
	res, err := c.http.Do(r)
	switch {
	case errors.Is(err, http.ErrSchemeMismatch):
		return nil, fmt.Errorf("%s does not use TLS, and %w", c.base.Host, errPlain)
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return nil, fmt.Errorf("%w: specify the CA certificate with --registry-ca, or put it in /etc/docker/certs.d/%s/ca.crt; "+
			"to print the cluster's own CA certificate, run `pontoon cluster ca` on a node", errors.Unwrap(err), c.base.Host)
	case err != nil:
		return nil, err
	case res.StatusCode/100 == 3:
		err = fmt.Errorf("%s redirects to %.200q, but credentials are not sent to another host: specify that host directly", c.base.Host, res.Header.Get("Location"))
	default:
		return res, nil
	}
	return nil, errors.Join(err, res.Body.Close())
}
