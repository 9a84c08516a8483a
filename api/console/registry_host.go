package console

import (
	"net/url"
	"strings"
)

// registry returns the registry's host for use in commands, and reports whether it uses plain HTTP.
func (c *Console) registry(v *visit) (host string, plain bool) { return registryAt(v.user.Site) }

// registryAt adds the default port to a host that has no dot or port, which clients would treat as a Docker Hub user.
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
