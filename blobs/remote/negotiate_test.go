package remote_test

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

const usualChallenge = `Bearer realm="https://auth.test/token",service="reg"`

func anonymous(context.Context) (remote.Login, error) { return remote.Login{}, nil }

func deny(w http.ResponseWriter, status int, challenges ...string) {
	w.Header()["Www-Authenticate"] = challenges
	w.WriteHeader(status)
	fmt.Fprint(w, `{"errors":[{"code":"DENIED","message":"not for you"}]}`)
}

// tokenGate puts token authentication in front of a registry. A token spells out its number and its scopes.
type tokenGate struct {
	*remotetest.Registry
	// refuse returns a status with which the token server rejects a scope, or 0.
	refuse func(scope string) int
	// intercept may respond to a request in place of the registry. token is empty if the request has none.
	intercept func(w http.ResponseWriter, req *http.Request, token string) bool

	mu     sync.Mutex // guards scopes
	scopes []string
}

func newTokenGate() *tokenGate {
	g := &tokenGate{Registry: remotetest.New(remotetest.Options{})}
	g.AddImage("a/b", "1")
	return g
}

func (g *tokenGate) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if req.URL.Host == "auth.test" {
		req.ParseForm()
		scope := strings.Join(req.Form["scope"], " ")
		if g.refuse != nil && g.refuse(scope) != 0 {
			deny(w, g.refuse(scope))
			return
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		g.scopes = append(g.scopes, scope)
		fmt.Fprintf(w, `{"token":"t%d/%s"}`, len(g.scopes), url.QueryEscape(scope))
		return
	}
	token, isBearer := strings.CutPrefix(req.Header.Get("Authorization"), "Bearer ")
	if token, _ = url.QueryUnescape(token); !isBearer {
		token = ""
	}
	switch {
	case g.intercept != nil && g.intercept(w, req, token):
	case token == "":
		deny(w, 401, usualChallenge)
	default:
		g.Registry.ServeHTTP(w, req)
	}
}

func TestChallengeSpellings(t *testing.T) {
	for _, lines := range [][]string{
		{`Bearer realm="https://auth.test/token",service="reg",scope="repository:x:pull,push"`},
		{`BEARER Scope = "repository:x:pull,push" , SERVICE=reg , Realm=https://auth.test/token`},
		{`bearer realm='https://auth.test/token' service='reg' scope='repository:x:pull,push'`},
		{`Bearer scope=repository:x:pull,push,service=reg;realm="https:\/\/auth.test\/token`},
		{`Basic realm="a, Bearer realm=\"https://wrong.test\""`, usualChallenge + `,scope="repository:x:pull",scope="repository:x:push"`},
		{`Negotiate YWJj==, Bearer, ` + usualChallenge + `,scope="repository:x:pull,push", Basic realm="https://wrong.test"`},
		{`Bearer error="insufficient_scope",scope="repository:x:pull,push"`},
	} {
		for _, status := range []int{401, 403} {
			g := newTokenGate()
			g.intercept = func(w http.ResponseWriter, req *http.Request, token string) bool {
				lacks := token != "" && !strings.Contains(token, "/repository:x:pull,push ")
				if lacks {
					deny(w, status, lines...)
				}
				return lacks
			}
			c := client(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
				if req.URL.Host != "upstream.test" && (req.URL.Host != "auth.test" || req.FormValue("service") != "reg") {
					t.Errorf("%q: requested %s", lines, req.URL)
				}
				g.ServeHTTP(w, req)
			}), remote.Config{})
			if _, err := c.GetManifest(t.Context(), "a/b", "1"); err != nil {
				t.Errorf("%d with %q: %v", status, lines, err)
			}
		}
	}
}

func TestScopeOfAChallengeIsRequestedOnceAndOnlyWhereNeeded(t *testing.T) {
	g, denials := newTokenGate(), 0
	g.intercept = func(w http.ResponseWriter, req *http.Request, token string) bool {
		action := map[string]string{"GET /v2/a/b/tags/list": "metadata_read", "DELETE /v2/a/b/manifests/1": "delete"}[req.Method+" "+req.URL.Path]
		if strings.Contains(token, action) {
			return false
		}
		denials++
		deny(w, 401, usualChallenge+`,scope="repository:a/b:`+action+`",error="insufficient_scope"`)
		return true
	}
	c := client(t, g, remote.Config{})
	for range 2 {
		_, err := collect(c.Tags(t.Context(), "a/b"))
		must(t, err)
	}
	m, err := c.GetManifest(t.Context(), "a/b", "1")
	must(t, err)
	must(t, c.DeleteManifest(t.Context(), "a/b", "1"))
	must(t, c.PutManifest(t.Context(), "a/b", "1", m))
	want := []string{"repository:a/b:pull", "repository:a/b:metadata_read,pull", "repository:a/b:pull,push", "repository:a/b:delete,pull,push"}
	if !slices.Equal(g.scopes, want) || denials != 2 {
		t.Errorf("got the scopes %q after %d denials", g.scopes, denials)
	}
}

func TestEndlessChallengesEndInADenial(t *testing.T) {
	g := newTokenGate()
	g.intercept = func(w http.ResponseWriter, _ *http.Request, _ string) bool {
		deny(w, 401, fmt.Sprintf(`%s,scope="repository:r%d:pull"`, usualChallenge, len(g.scopes)))
		return true
	}
	_, err := client(t, g, remote.Config{}).GetManifest(t.Context(), "a/b", "1")
	if checkErrorKind(t, err, remote.ErrDenied); len(g.scopes) > 5 {
		t.Errorf("%d logins", len(g.scopes))
	}
}

func TestRefusedScopeIsReplaced(t *testing.T) {
	for _, status := range []int{400, 401, 403} {
		g := newTokenGate()
		g.refuse = func(scope string) int {
			if scope == "" || scope == "repository:b:pull" {
				return 0
			}
			return status
		}
		g.intercept = func(w http.ResponseWriter, req *http.Request, token string) bool {
			named := token == "" && strings.Contains(req.URL.Path, "/a/b/")
			if named {
				deny(w, 401, usualChallenge+`,scope="repository:b:pull"`)
			}
			return named
		}
		c := client(t, g, remote.Config{})
		if got, err := collect(c.Catalog(t.Context())); err != nil || len(got) != 1 {
			t.Errorf("%d: the catalog is %v, %v", status, got, err)
		}
		_, err := c.GetManifest(t.Context(), "a/b", "1")
		checkErrorKind(t, err, nil)
		_, err = c.GetManifest(t.Context(), "other", "1")
		checkErrorKind(t, err, remote.ErrDenied)
	}
}

func TestRejectedLoginDoesNotReadAnonymously(t *testing.T) {
	g := newTokenGate()
	g.refuse = func(string) int { return 401 }
	g.intercept = func(w http.ResponseWriter, req *http.Request, _ string) bool {
		if req.URL.Path != "/v2/" {
			g.Registry.ServeHTTP(w, req)
		}
		return req.URL.Path != "/v2/"
	}
	_, err := collect(client(t, g, remote.Config{}).Catalog(t.Context()))
	checkErrorKind(t, err, remote.ErrDenied)
	_, err = collect(client(t, g, remote.Config{Login: anonymous}).Catalog(t.Context()))
	checkErrorKind(t, err, nil)
}

func TestAnonymousPingNeedsOnlyAChallenge(t *testing.T) {
	g := newTokenGate()
	g.refuse = func(string) int { return 403 }
	checkErrorKind(t, client(t, g, remote.Config{}).Ping(t.Context()), remote.ErrDenied)
	c := client(t, g, remote.Config{Login: anonymous})
	checkErrorKind(t, c.CheckLogin(t.Context()), nil)
	for status, want := range map[int]error{503: remote.ErrUnavailable, 401: remote.ErrDenied, 403: remote.ErrDenied} {
		g.intercept = func(w http.ResponseWriter, _ *http.Request, _ string) bool { deny(w, status); return true }
		checkErrorKind(t, c.Ping(t.Context()), want)
	}
	c = client(t, remotetest.New(remotetest.Options{User: user, Password: password}), remote.Config{Login: anonymous})
	checkErrorKind(t, c.Ping(t.Context()), nil)
	checkErrorKind(t, c.CheckLogin(t.Context()), remote.ErrDenied)
}

func TestRevokedTokenIsReplaced(t *testing.T) {
	for name, reject := range map[string]func(http.ResponseWriter){
		"invalid_token":   func(w http.ResponseWriter) { deny(w, 401, `Bearer error="invalid_token"`) },
		"Basic challenge": func(w http.ResponseWriter) { deny(w, 401, `Basic realm="harbor"`) },
		"403":             func(w http.ResponseWriter) { http.Error(w, "invalid token", http.StatusForbidden) },
	} {
		g := newTokenGate()
		g.intercept = func(w http.ResponseWriter, _ *http.Request, token string) bool {
			if strings.HasPrefix(token, "t1/") {
				reject(w)
			}
			return strings.HasPrefix(token, "t1/")
		}
		if _, err := client(t, g, remote.Config{Login: anonymous}).GetManifest(t.Context(), "a/b", "1"); err != nil || len(g.scopes) != 2 {
			t.Errorf("%s: %v after %d logins", name, err, len(g.scopes))
		}
	}
}

func TestUploadWithARevokedTokenCanBeRetried(t *testing.T) {
	g := newTokenGate()
	g.intercept = func(w http.ResponseWriter, req *http.Request, token string) bool {
		revoked := req.Method == http.MethodPut && strings.HasPrefix(token, "t1/")
		if revoked {
			deny(w, 401, usualChallenge)
		}
		return revoked
	}
	c := client(t, g, remote.Config{})
	for _, want := range []error{remote.ErrUnavailable, nil} {
		checkErrorKind(t, c.PushBlob(t.Context(), "a/b", digest.FromString("x"), 1, strings.NewReader("x")), want)
	}
}

func TestRejectedPasswordIsRenewed(t *testing.T) {
	for _, tokens := range []bool{false, true} {
		up, current := remotetest.New(remotetest.Options{User: user, Password: password, Tokens: tokens}), "expired"
		must(t, client(t, up, remote.Config{Login: func(ctx context.Context) (remote.Login, error) {
			if remote.LoginRejected(ctx) {
				current = password
			}
			return remote.Login{User: user, Password: current}, nil
		}}).Ping(t.Context()))
	}
}

func TestTokenServerMayAcceptOnlyOneMethod(t *testing.T) {
	for method, login := range map[string]remote.Login{"POST": {User: user, Password: password}, "GET": {User: user, IdentityToken: password}} {
		g := newTokenGate()
		must(t, client(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			_, basic, _ := req.BasicAuth()
			switch {
			case req.URL.Host != "auth.test":
				g.ServeHTTP(w, req)
			case req.Method != method:
				w.WriteHeader(http.StatusMethodNotAllowed)
			case basic == password || req.PostFormValue("grant_type") == "password" && req.PostFormValue("password") == password:
				fmt.Fprint(w, "\ufeff"+`{"access_token":"t","expires_in":"soon"}`)
			}
		}), remote.Config{Login: func(context.Context) (remote.Login, error) { return login, nil }}).Ping(t.Context()))
	}
}

func TestRedirectTargetGetsAnAnonymousToken(t *testing.T) {
	for _, gatewayAuthenticates := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			g, requests, began := newTokenGate(), 0, time.Now() // synctest's fake clock
			c := client(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
				requests++
				sent := req.Header.Get("Authorization")
				switch {
				case req.URL.Host == "auth.test" && sent != "" && gatewayAuthenticates:
					fmt.Fprint(w, `{"token":"private"}`)
				case req.URL.Host == "upstream.test" && sent == "" && gatewayAuthenticates:
					deny(w, 401, usualChallenge) // the same challenge as the redirect target's
				case req.URL.Host == "upstream.test":
					http.Redirect(w, req, "https://other.test"+req.URL.Path, http.StatusTemporaryRedirect)
				case sent != "" && !strings.HasPrefix(sent, "Bearer t"):
					t.Errorf("%s received %q", req.URL, sent)
				default:
					g.ServeHTTP(w, req)
				}
			}), remote.Config{Limits: remote.Limits{RequestsPerSecond: 1}})
			must(t, c.Ping(t.Context()))
			_, err := c.GetManifest(t.Context(), "a/b", "1")
			must(t, err)
			_, err = c.GetManifest(t.Context(), "a/b", "2")
			if checkErrorKind(t, err, remote.ErrNotFound); time.Since(began) != time.Duration(requests-1)*time.Second {
				t.Errorf("%d requests in %v at one per second", requests, time.Since(began))
			}
		})
	}
}
