package console

import (
	"net/url"
	"regexp"
	"strings"
)

// bareWord matches what no shell takes for more than a word.
var bareWord = regexp.MustCompile(`^[0-9A-Za-z_@+:,./-]+$`)

// shellWord quotes a word for a POSIX shell, if it needs that.
func shellWord(word string) string {
	if bareWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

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
