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

// ConsolePath is the path of the web console. Cookies are read only below it (AUTH-14).
const ConsolePath = "/ui/"

// site is the registry's origin as a browser sees it.
type site struct {
	url.URL
	// cookieSuffix distinguishes the cookies of clusters on the same host, because cookies are not scoped by port.
	cookieSuffix string
}

// Site returns the scheme and host at which the browser reaches the registry: Config.Host if set, and otherwise those of
// r.
//
// X-Forwarded-Proto is trusted from any peer. Browsers do not send it, and forging it only yields a cookie that plain
// HTTP cannot carry.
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

// HasHost reports whether Site comes from the configuration and not from headers, which a proxy may have changed.
func (a *Authenticator) HasHost() bool { return a.cfg.Host != "" }

// secureSite returns the request's site, or an error if a password or cookie would cross a network unencrypted (AUTH-7).
func (a *Authenticator) secureSite(r *http.Request) (site, error) {
	if a.users == nil || a.cfg.Ledger == nil {
		return site{}, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED, "this registry has no authentication")
	}
	s := site{URL: a.Site(r)}
	if isInsecure(&s.URL) && !Forwarded(r.Header) {
		s.Host = r.Host // loopback if the browser uses a tunnel
	}
	origin, err := url.Parse(r.Header.Get("Origin")) // a form's Origin is accurate regardless of the configuration
	if err != nil {
		origin = &url.URL{}
	}
	// A proxy may have rewritten Host to loopback. The cookie would then leave this machine without Secure.
	mayBeProxied := s.Scheme == "http" && (origin.Scheme == "https" || (a.cfg.Host == "" && Forwarded(r.Header)))
	if mayBeProxied || isInsecure(&s.URL) || isInsecure(origin) || isPlainHTTPNavigation(r) {
		return s, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_UNSPECIFIED,
			"a login needs https, or localhost: open the console by https; behind a proxy that ends TLS, set http.host to its https URL")
	}
	err = a.viewLocal(func(v *meta.View) error {
		system, err := v.System()
		sum := sha256.Sum256([]byte(system.GetClusterId()))
		s.cookieSuffix = hex.EncodeToString(sum[:4])
		return err
	})
	return s, err
}

// isPlainHTTPNavigation detects a browser on plain HTTP before it submits a password. Browsers send
// Upgrade-Insecure-Requests with every navigation, but Sec-Fetch-Site only over HTTPS or to loopback.
func isPlainHTTPNavigation(r *http.Request) bool {
	return r.TLS == nil && !forwardedTLS(r.Header) && r.Header.Get("Upgrade-Insecure-Requests") == "1" &&
		r.Header.Get("Sec-Fetch-Site") == ""
}

func forwardedTLS(h http.Header) bool {
	first, _, _ := strings.Cut(h.Get("X-Forwarded-Proto"), ",")
	return strings.EqualFold(strings.TrimSpace(first), "https")
}

// isInsecure reports whether u is plain HTTP to a host other than loopback.
func isInsecure(u *url.URL) bool {
	address, _ := netip.ParseAddr(u.Hostname())
	return u.Scheme == "http" && u.Hostname() != "localhost" && !address.IsLoopback()
}

// cookie returns a cookie's name and attributes. It omits Secure on plain loopback, where Safari would drop the cookie.
// The __Host- prefix, which requires the path /, stops other hosts of the domain and plain HTTP from setting the cookie.
func (s site) cookie(name string) *http.Cookie {
	c := &http.Cookie{Name: name + "-" + s.cookieSuffix, Path: ConsolePath, HttpOnly: true, SameSite: http.SameSiteLaxMode}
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

// set sets a cookie. A lifetime of 0 keeps it until the browser closes, and a negative lifetime deletes it.
func (s site) set(w http.ResponseWriter, name, value string, lifetime time.Duration) {
	c := s.cookie(name)
	c.Value, c.MaxAge = value, int(lifetime/time.Second)
	http.SetCookie(w, c)
}

func (s site) remove(w http.ResponseWriter, name string) { s.set(w, name, "", -time.Second) }
