package harbor

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	csrfHeader     = "X-Harbor-CSRF-Token"
	sessionTimeout = 15 * time.Second
)

// session is a transport that is logged in like Harbor's portal. With basic authentication, Harbor computes 600,000 rounds of
// PBKDF2, or binds to LDAP, for each of the thousands of requests of an import.
type session struct {
	next    http.RoundTripper
	root    string
	cookies map[string]*http.Cookie
}

// openSession returns nil if Harbor grants no session, as for the CLI secret of an OIDC user.
func (c *Client) openSession(ctx context.Context) *session {
	s := &session{next: c.transport, root: c.URL(), cookies: map[string]*http.Cookie{}}
	_, token := s.send(ctx, http.MethodGet, "/c/login", "", nil)
	if token == "" {
		return nil
	}
	form := url.Values{"principal": {c.config.Login.User}, "password": {c.config.Login.Password}}
	if ok, _ := s.send(ctx, http.MethodPost, "/c/login", token, form); !ok {
		return nil
	}
	return s
}

// close logs out. If that fails, the session expires by itself.
func (s *session) close() { s.send(context.Background(), http.MethodGet, "/c/log_out", "", nil) }

// send makes a request of the portal, and stores the response's cookies. It must not run concurrently with other requests.
func (s *session) send(ctx context.Context, method, path, token string, form url.Values) (ok bool, nextToken string) {
	ctx, cancel := context.WithTimeout(ctx, sessionTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, s.root+path, strings.NewReader(form.Encode()))
	if err != nil {
		return false, ""
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Referer", s.root+"/")
	req.Header.Set(csrfHeader, token)
	resp, err := s.RoundTrip(req)
	if err != nil {
		return false, ""
	}
	defer resp.Body.Close()
	for _, cookie := range resp.Cookies() {
		s.cookies[cookie.Name] = cookie
	}
	return resp.StatusCode == http.StatusOK, resp.Header.Get(csrfHeader)
}

// RoundTrip adds the cookies to requests for Harbor, but not to those for the target of a redirect.
func (s *session) RoundTrip(req *http.Request) (*http.Response, error) {
	if strings.HasPrefix(req.URL.String(), s.root+"/") {
		req = req.Clone(req.Context())
		for _, cookie := range s.cookies {
			req.AddCookie(cookie)
		}
	}
	return s.next.RoundTrip(req)
}
