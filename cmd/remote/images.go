package remote

import (
	"context"
	"fmt"
	"net/http"

	"github.com/google/go-containerregistry/pkg/authn"
)

// Stored asks docker's config.json and the helpers that it names for the login of HOST[:PORT]; where there is no such file,
// podman's auth.json. Without a login all fields are empty.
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

// Transport is for the many requests of a client of /v2/: it trusts what c trusts, and keeps so many connections. The caller
// closes its idle ones.
func (c *Client) Transport(connections int) *http.Transport {
	t := c.http.Transport.(*http.Transport).Clone()
	t.DisableKeepAlives, t.MaxIdleConnsPerHost = false, connections
	return t
}
