package console

import (
	"net/url"
	"strings"
)

// registry answers how a command names this registry, and whether it has to do without TLS.
func (c *Console) registry(v *visit) (host string, plain bool) { return registryAt(v.who.Site) }

// registryAt adds the port to a host without a dot or a port, which clients would take for a user of Docker Hub.
func registryAt(site url.URL) (host string, plain bool) {
	host, plain = site.Host, site.Scheme == "http"
	switch {
	case host == "localhost" || strings.ContainsAny(host, ".:"):
		return host, plain
	case plain:
		return host + ":80", plain
	}
	return host + ":443", plain
}
