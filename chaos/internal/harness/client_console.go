package harness

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
	"time"
)

// ConsoleClient is an HTTP client for the web console. Cookies ignore ports, so it sends its session to every node.
type ConsoleClient struct {
	t *testing.T
	*http.Client
}

// NewConsoleClient returns a client that starts with the cookies.
func NewConsoleClient(t *testing.T, cookies ...*http.Cookie) ConsoleClient {
	jar, err := cookiejar.New(nil)
	Must(t, err)
	jar.SetCookies(&url.URL{Scheme: "http", Host: "127.0.0.1", Path: "/ui/"}, cookies)
	return ConsoleClient{t, &http.Client{Jar: jar, Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}}
}

// Session returns the session cookie, and fails the test if there is none.
func (c ConsoleClient) Session() *http.Cookie {
	c.t.Helper()
	for _, cookie := range c.Jar.Cookies(&url.URL{Scheme: "http", Host: "127.0.0.1", Path: "/ui/"}) {
		if strings.HasPrefix(cookie.Name, "pontoon-session-") {
			return cookie
		}
	}
	c.t.Fatal("the browser has no session")
	return nil
}

// CheckPage requests a page, or posts the form if it is not nil. It returns an error unless the final page contains the text.
func (c ConsoleClient) CheckPage(address string, form url.Values, text string) error {
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(c.t.Context(), method, address, strings.NewReader(form.Encode()))
	Must(c.t, err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	res, err := c.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && !bytes.Contains(body, []byte(text)) {
		return fmt.Errorf("%s responded with %d without %q: %.4000s", res.Request.URL.Path, res.StatusCode, text, body)
	}
	return err
}

// WaitForPage repeats CheckPage for long enough to outlast an election.
func (c ConsoleClient) WaitForPage(address string, form url.Values, text string) {
	c.t.Helper()
	Eventually(c.t, time.Minute, text, func() error { return c.CheckPage(address, form, text) })
}

// LoginForm returns the fields of the console's login form.
func LoginForm(user Account) url.Values {
	return url.Values{"user": {user.Name}, "password": {user.Password}}
}
