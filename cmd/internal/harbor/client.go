// Package harbor is a read-only client for the API of Harbor 2, and maps Harbor's account names to Pontoon's subjects. The requests
// follow Harbor's api/v2.0/swagger.yaml.
//
// Harbor pages its lists by offset, so a concurrent deletion moves an entry to a page that was already read. List finds such entries.
// The much longer lists of artifacts can miss them.
package harbor

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	reach "github.com/pontoon-registry/pontoon/cmd/remote"
)

const apiRoot = "/api/v2.0"

// Config configures a Client.
type Config struct {
	// Address is HOST[:PORT] or a URL. Except on loopback, plain HTTP needs http://.
	Address string
	// CAFile and CertDirs supply CA certificates, as for --registry.
	CAFile   string
	CertDirs []string
	// Login belongs to a system admin. Default: the credentials of docker or podman.
	Login remote.Login
	// OIDCSuffix is passed to OIDCUserSubject.
	OIDCSuffix string
	// Parallel is the number of concurrent calls in ForEach. Default: 8.
	Parallel int
	// RetryTimeout is how long a request is retried while Harbor is unavailable. Default: no retries.
	RetryTimeout time.Duration
}

// Client reads Harbor's API. It is safe for concurrent use. Its errors wrap those of package remote.
type Client struct {
	// Settings and System describe Harbor at the time of Open.
	Settings Settings
	System   System

	config    Config
	api       *remote.Client
	transport *http.Transport
	// session is nil if each request sends the password.
	session *session
}

// Open connects to Harbor and reads its settings. It fails unless the login is a system admin's, because Harbor gives other users
// incomplete lists without an error.
func Open(ctx context.Context, config Config) (*Client, error) {
	u, err := remote.ParseURL(config.Address)
	if err != nil {
		return nil, err
	}
	target := reach.Config{Registry: u.Host, CA: config.CAFile, CertDirs: config.CertDirs}
	hasScheme := strings.Contains(config.Address, "://")
	if hasScheme {
		target.Registry = "https://" + u.Host // skip the TLS probe: only the transport is used
	}
	reached, err := reach.Reach(ctx, target)
	if err != nil {
		return nil, err
	}
	if !hasScheme {
		u.Scheme, _, _ = strings.Cut(reached.URL(), "://")
	}
	if config.Login == (remote.Login{}) {
		stored, err := reach.Stored(ctx, u.Host)
		if err != nil {
			return nil, err
		}
		config.Login = remote.Login{User: stored.Username, Password: stored.Password}
	}
	config.Address = strings.TrimSuffix(u.String(), "/")
	config.Parallel = cmp.Or(config.Parallel, 8)
	c := &Client{config: config, transport: reached.Transport(config.Parallel)}
	if err := c.logIn(ctx); err != nil {
		c.Close()
		return nil, explainFirstError(err, u)
	}
	c.System, err = Get[System](ctx, c, "/systeminfo")
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("read Harbor's version: %w", err)
	}
	return c, nil
}

func (c *Client) logIn(ctx context.Context) (err error) {
	login := remote.Password(c.config.Login.User, c.config.Login.Password)
	c.api, err = remote.New(remote.Config{URL: c.URL(), Transport: c.transport, Login: login})
	if err != nil {
		return err
	}
	if err := c.api.GetJSON(ctx, apiRoot+"/configurations", &c.Settings); err != nil {
		return err
	}
	if c.Settings.AuthMode.Value == "" {
		return errors.New("the response has no auth_mode")
	}
	c.session = c.openSession(ctx)
	if c.session == nil {
		return nil
	}
	api, err := remote.New(remote.Config{URL: c.URL(), Transport: c.session})
	if err == nil && api.GetJSON(ctx, apiRoot+"/configurations", new(Settings)) == nil { // a proxy may drop cookies
		c.api = api
	}
	return err
}

func explainFirstError(err error, u *url.URL) error {
	switch {
	case errors.Is(err, remote.ErrDenied):
		return fmt.Errorf("%w: run `docker login %s` as a system admin of Harbor", err, u.Host)
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%w: specify the CA certificate with --source-ca", err)
	}
	return fmt.Errorf("expected the API of Harbor 2 at %s: %w", u.JoinPath(apiRoot), err)
}

// Close logs out and closes the client's connections.
func (c *Client) Close() {
	if c.session != nil {
		c.session.close()
	}
	c.transport.CloseIdleConnections()
}

// URL returns Harbor's address with its scheme.
func (c *Client) URL() string { return c.config.Address }

// ForEach calls do for the items, Config.Parallel at a time, and stops at the first error.
func ForEach[T any](ctx context.Context, c *Client, items []T, do func(context.Context, T) error) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(c.config.Parallel)
	for _, item := range items {
		if groupCtx.Err() != nil {
			break
		}
		group.Go(func() error { return do(groupCtx, item) })
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

// Get reads a path below the API's root.
func Get[T any](ctx context.Context, c *Client, path string) (T, error) {
	var value T
	err := transfer.Insist(ctx, c.config.RetryTimeout, func() error { return c.api.GetJSON(ctx, apiRoot+path, &value) })
	return value, err
}

// Row is the database ID that most of Harbor's objects have.
type Row struct {
	ID int64 `json:"id"`
}

func (r Row) id() int64 { return r.ID }

// Setting is one of Harbor's settings.
type Setting[T any] struct {
	Value T `json:"value"`
}

// Settings are the system settings that affect a migration.
type Settings struct {
	// AuthMode is db_auth, ldap_auth, oidc_auth, uaa_auth or http_auth.
	AuthMode         Setting[string] `json:"auth_mode"`
	RobotPrefix      Setting[string] `json:"robot_name_prefix"`
	LDAPAdminGroupDN Setting[string] `json:"ldap_group_admin_dn"`
	OIDCAdminGroup   Setting[string] `json:"oidc_admin_group"`
	OIDCEndpoint     Setting[string] `json:"oidc_endpoint"`
	OIDCGroupFilter  Setting[string] `json:"oidc_group_filter"`
	ProjectCreation  Setting[string] `json:"project_creation_restriction"`
	ReadOnly         Setting[bool]   `json:"read_only"`
	WebhooksEnabled  Setting[bool]   `json:"notification_enable"`
	QuotasEnabled    Setting[bool]   `json:"quota_per_project_enable"`
	// LDAPUserAttribute holds a user's login name, and LDAPMembershipAttribute the DNs of the user's groups.
	LDAPUserAttribute       Setting[string]  `json:"ldap_uid"`
	LDAPMembershipAttribute Setting[string]  `json:"ldap_group_membership_attribute"`
	LDAPGroupFilter         Setting[*string] `json:"ldap_group_search_filter"`
	// DefaultQuota is the quota of new projects in bytes, or -1.
	DefaultQuota Setting[int64] `json:"storage_per_project"`
}
