package auth

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ConsolePath is where browsers are served. Nothing outside it reads a cookie (AUTH-14).
const ConsolePath = "/ui/"

// site is the registry as a browser sees it.
type site struct {
	url.URL
	// mark tells this cluster's cookies from those of another at the same host: cookies know no ports.
	mark string
}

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

// HasHost says that Site is configured, and not what a proxy may have changed.
func (a *Authenticator) HasHost() bool { return a.cfg.Host != "" }

// siteOf refuses where a password or a cookie would cross a network in the clear (AUTH-7).
func (a *Authenticator) siteOf(r *http.Request) (site, error) {
	if a.users == nil || a.cfg.Ledger == nil {
		return site{}, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED, "this registry has no authentication")
	}
	s := site{URL: a.Site(r)}
	if exposed(&s.URL) && !Forwarded(r.Header) {
		s.Host = r.Host // loopback, if the browser comes through a tunnel
	}
	from, err := url.Parse(r.Header.Get("Origin")) // a form says where it was shown, whatever is configured
	if err != nil {
		from = &url.URL{}
	}
	// Host may be a proxy's word for loopback: the cookie would then leave this machine without Secure.
	unsure := s.Scheme == "http" && (from.Scheme == "https" || a.cfg.Host == "" && Forwarded(r.Header))
	if unsure || exposed(&s.URL) || exposed(from) || openedInTheClear(r) {
		return s, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_UNSPECIFIED,
			"a login needs https, or localhost: open the console by https; behind a proxy that ends TLS, set http.host to its https URL")
	}
	err = a.local(func(v *meta.View) error {
		system, err := v.System()
		sum := sha256.Sum256([]byte(system.GetClusterId()))
		s.mark = hex.EncodeToString(sum[:4])
		return err
	})
	return s, err
}

// openedInTheClear knows a browser on plain HTTP before it has sent a form, and so its password. Browsers send the first header with
// each page that they open, and the second only by https or to loopback.
func openedInTheClear(r *http.Request) bool {
	return r.TLS == nil && !forwardedTLS(r.Header) && r.Header.Get("Upgrade-Insecure-Requests") == "1" && r.Header.Get("Sec-Fetch-Site") == ""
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
	c := &http.Cookie{Name: name + "-" + s.mark, Path: ConsolePath, HttpOnly: true, SameSite: http.SameSiteLaxMode}
	if s.Scheme == "https" {
		c.Name, c.Path, c.Secure = "__Host-"+c.Name, "/", true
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
