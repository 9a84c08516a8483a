package remote

import (
	"context"
	"fmt"
	"net/http"

	"github.com/google/go-containerregistry/pkg/authn"
)

// Stored returns the credentials for HOST[:PORT] from Docker's config.json and its credential helpers, or from Podman's
// auth.json if config.json does not exist. All fields are empty if no credentials are stored.
func Stored(ctx context.Context, host string) (*authn.AuthConfig, error) {
	var login *authn.AuthConfig
	err := WithHelper(ctx, func() error {
		found, err := authn.Resolve(ctx, authn.DefaultKeychain, registry(host))
		if err == nil {
			login, err = authn.Authorization(ctx, found)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read docker's credentials for %s: %w", host, err)
	}
	return login, nil
}

// Transport returns a transport for registry API clients. It has c's TLS configuration and keeps the given number of idle
// connections, which the caller must close.
func (c *Client) Transport(connections int) *http.Transport {
	t := c.http.Transport.(*http.Transport).Clone()
	t.DisableKeepAlives, t.MaxIdleConnsPerHost = false, connections
	return t
}
