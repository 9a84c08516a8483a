package auth

import (
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ConsolePath is where browsers are served. Nothing outside it reads a cookie (U14).
const ConsolePath = "/ui/"

// site is the registry as a browser sees it.
type site struct{ url.URL }

// Site answers the scheme and host at which the browser of r reaches the registry: Config.Host, or else what r says.
//
// Anybody's X-Forwarded-Proto is believed: no browser sends it, and a lie buys a cookie that plain HTTP cannot carry.
func (a *Authenticator) Site(r *http.Request) url.URL {
	u := url.URL{Scheme: "http", Host: r.Host}
	if host, err := url.Parse(a.cfg.Host); err == nil && host.Host != "" {
		u.Scheme, u.Host = host.Scheme, host.Host
	}
	if r.TLS != nil || forwardedTLS(r.Header) {
		u.Scheme = "https"
	}
	return u
}

// siteOf refuses where a password or a cookie would cross a network in the clear (U7).
func (a *Authenticator) siteOf(r *http.Request) (site, error) {
	s := site{a.Site(r)}
	unsure := s.Scheme == "http" && a.cfg.Host == "" && Forwarded(r.Header) // its Host may be the proxy's word for loopback
	// A form says where it was shown, whatever is configured.
	if from, err := url.Parse(r.Header.Get("Origin")); unsure || exposed(&s.URL) || err == nil && exposed(from) {
		return s, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_UNSPECIFIED,
			"a login needs https, or localhost: open the console by https; behind a proxy that ends TLS, set http.host to its https URL")
	}
	return s, nil
}

func forwardedTLS(h http.Header) bool {
	first, _, _ := strings.Cut(h.Get("X-Forwarded-Proto"), ",")
	return strings.EqualFold(strings.TrimSpace(first), "https")
}

// exposed says whether a URL is of plain HTTP beyond loopback.
func exposed(u *url.URL) bool {
	address, _ := netip.ParseAddr(u.Hostname())
	return u.Scheme == "http" && u.Hostname() != "localhost" && !address.IsLoopback()
}

// cookie has no Secure on loopback, where Safari would drop it. The prefix __Host- keeps other hosts of the domain, and plain
// HTTP, from planting one; it demands the path /.
func (s site) cookie(name string) *http.Cookie {
	c := &http.Cookie{Name: name, Path: ConsolePath, HttpOnly: true, SameSite: http.SameSiteLaxMode}
	if s.Scheme == "https" {
		c.Name, c.Path, c.Secure = "__Host-"+name, "/", true
	}
	return c
}

func (s site) read(r *http.Request, name string) string {
	c, err := r.Cookie(s.cookie(name).Name)
	if err != nil {
		return ""
	}
	return c.Value
}

// set gives the browser a cookie. With a lifetime of 0 it keeps it until it is closed; a negative one removes it.
func (s site) set(w http.ResponseWriter, name, value string, lifetime time.Duration) {
	c := s.cookie(name)
	c.Value, c.MaxAge = value, int(lifetime/time.Second)
	http.SetCookie(w, c)
}

func (s site) remove(w http.ResponseWriter, name string) { s.set(w, name, "", -time.Second) }
