package config

import (
	"errors"
	"net"
	"net/netip"
	"net/url"

	"github.com/pontoon-registry/pontoon/api"
)

// AdminConfig holds the admin section.
type AdminConfig struct {
	Allow []string
}

// Ranges returns the IP ranges that can reach the admin API at http.addr. If there are none, the API is not served there.
func (a AdminConfig) Ranges() ([]netip.Prefix, error) { return prefixes("admin.allow", a.Allow) }

func (c *Config) checkAdmin(p *parser) {
	if len(c.Admin.Allow) > 0 && !c.Auth.Login() {
		p.problem("admin.allow", "requires authentication, or anyone in these ranges could administer the cluster: "+
			"set `auth: local`, or remove admin.allow")
	}
}

// NoTokens returns an error if the node uses authentication but has no secure address at which clients can exchange a
// password for a token. The error says what to configure.
func (c *Config) NoTokens() error {
	safe := c.HTTP.TLS.Mode != "none" || api.Loopback(c.HTTP.Addr)
	if u, err := url.Parse(c.HTTP.Host); err == nil && u.Host != "" {
		safe = u.Scheme == "https" || api.Loopback(net.JoinHostPort(u.Hostname(), "0"))
	}
	if safe || !c.Auth.Login() || c.Auth.Has("token") {
		return nil
	}
	return errors.New("access rules require an https address from which clients fetch tokens, and this node has none: " +
		"set http.host to the https URL that clients use, or remove it and turn on http.tls")
}
