package remote_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// burst sends ten concurrent requests from each client.
func burst(t *testing.T, want error, clients ...*remote.Client) {
	t.Helper()
	var all sync.WaitGroup
	for i := range 10 * len(clients) {
		all.Go(func() {
			_, err := clients[i%len(clients)].HeadManifest(t.Context(), "a/b", "1")
			checkErrorKind(t, err, want)
		})
	}
	all.Wait()
}

func TestABurstLogsInOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		up, shared := remotetest.New(tokenAuthOptions()), remote.Config{Shared: &remote.Account{}}
		up.AddImage("a/b", "1")
		up.Fail("GET", "/token", 0, remotetest.Slow(time.Second))
		a, b := client(t, up, shared), client(t, up, shared)
		for i, step := range []struct {
			name string
			do   func()
			want error
		}{
			{"at first", func() {}, nil},
			{"when the token has ended", func() { time.Sleep(5 * time.Minute) }, nil},
			{"when it was revoked", up.ExpireTokens, nil},
			{"with a wrong password", func() { up.SetPassword("another") }, remote.ErrDenied},
			{"when that is right again", func() { up.SetPassword(password); time.Sleep(10 * time.Second) }, nil},
		} {
			step.do()
			if burst(t, step.want, a, b); up.Logins() != i+1 {
				t.Fatalf("%s: %d logins so far, want %d", step.name, up.Logins(), i+1)
			}
		}
	})
}

func TestPullLimitIsReadFromHeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, up, shared := t.Context(), remotetest.New(remotetest.Options{PullLimit: 1}), remote.Config{Shared: &remote.Account{}}
		image, a, b := up.AddImage("a/b", "1"), client(t, up, shared), client(t, up, shared)
		_, err := a.GetManifest(ctx, "a/b", "1")
		must(t, err)
		_, err = b.GetManifest(ctx, "a/b", "1")
		checkErrorKind(t, err, remote.ErrLimited)
		if got := b.Budget(); up.Count("GET", "/manifests/") != 1 || remote.RetryAfter(err) <= 0 || got.Limit != 1 || got.Window != 6*time.Hour {
			t.Errorf("budget %+v, wait %v, after %v", got, remote.RetryAfter(err), up.Requests())
		}
		time.Sleep(time.Minute)
		_, err = b.GetManifest(ctx, "a/b", "1")
		checkErrorKind(t, err, remote.ErrLimited)
		_, err = fetch(ctx, b, image.Config.Digest, 0)
		must(t, err)
		up.Refill()
		burst(t, nil, b)
		_, err = a.GetManifest(ctx, "a/b", "1")
		must(t, err)
	})
}

func TestRetryAfterPausesAllClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		up, shared := remotetest.New(remotetest.Options{}), remote.Config{Shared: &remote.Account{}}
		up.AddImage("a/b", "1")
		a, b := client(t, up, shared), client(t, up, shared)
		up.Fail("HEAD", "", 1, remotetest.Limit(90*time.Second))
		_, err := a.HeadManifest(t.Context(), "a/b", "1")
		time.Sleep(89 * time.Second)
		if burst(t, remote.ErrLimited, a, b); up.Count("HEAD", "") != 1 || remote.RetryAfter(err) != 90*time.Second {
			t.Errorf("asked %v, told to wait %v", up.Requests(), remote.RetryAfter(err))
		}
		time.Sleep(time.Second)
		burst(t, nil, a, b)
	})
}

func TestRateLimitsAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		up := remotetest.New(remotetest.Options{})
		shared := remote.Config{Shared: &remote.Account{}, Limits: remote.Limits{RequestsPerSecond: 2, BytesPerSecond: 4096}}
		d, a, b := up.AddImage("a/b", "1", layer()).Layers[0].Digest, client(t, up, shared), client(t, up, shared)
		takes := func(what string, want time.Duration, do ...func()) {
			var all sync.WaitGroup
			began := time.Now() // synctest's fake clock
			for _, f := range do {
				all.Go(f)
			}
			if all.Wait(); (time.Since(began) - want).Abs() > want/10 {
				t.Errorf("%s took %v, want %v", what, time.Since(began), want)
			}
		}
		by := func(c *remote.Client) func() {
			return func() { _, err := fetch(t.Context(), c, d, 0); checkErrorKind(t, err, nil) }
		}
		takes("20 requests", 10*time.Second, func() { burst(t, nil, a, b) })
		takes("128 KiB", 32*time.Second, by(a), by(b))
		takes("64 KiB under a further limit", 64*time.Second, by(a.Limited(remote.Limits{BytesPerSecond: 1024})))
	})
}

func TestRedirectsDoNotLeakCredentials(t *testing.T) {
	for _, c := range []struct {
		from, to string
		want     error
	}{
		{"/blobs/", "https://cdn.test/x?signature=hunter2", nil},
		{"/blobs/", "https://cdn.upstream.test/x", nil},
		{"/blobs/", "https://upstream.test:8443/x", nil},
		{"/blobs/", "https://cdn.test/404?signature=hunter2", remote.ErrUnavailable},
		{"/blobs/", "https://cdn.test/401", remote.ErrUnavailable},
		{"/blobs/", "http://upstream.test/x", remote.ErrUnavailable},
		{"/blobs/", "#again", remote.ErrUnavailable},
		{"/token", "https://other.test/401", remote.ErrDenied},
		{"/token", "http://upstream.test/token", remote.ErrUnavailable},
	} {
		t.Run(c.to, func(t *testing.T) {
			up := remotetest.New(tokenAuthOptions())
			d := up.AddBlob("a/b", layer()).Digest
			up.Fail("GET", c.from, 0, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
				w.Header().Set("Location", c.to)
				w.WriteHeader(http.StatusTemporaryRedirect)
			})
			handler := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
				switch {
				case req.URL.Scheme+"://"+req.URL.Host == remotetest.URL:
					up.ServeHTTP(w, req)
				case req.URL.Scheme != "https", req.Header.Get("Authorization") != "":
					t.Errorf("%s was asked, with %q", req.URL, req.Header.Get("Authorization"))
				case req.URL.Path == "/401":
					w.Header().Set("Www-Authenticate", `Bearer realm="https://cdn.test/token"`)
					w.WriteHeader(http.StatusUnauthorized)
				case req.URL.Path == "/404":
					remotetest.Status(404)(w, req, nil)
				default:
					w.Write(layer())
				}
			})
			_, err := fetch(t.Context(), client(t, handler, remote.Config{}), d, 0)
			if checkErrorKind(t, err, c.want); strings.Contains(fmt.Sprint(err), "hunter2") {
				t.Errorf("the error tells a signature: %v", err)
			}
		})
	}
}

func TestErrorsOmitSecretsAndEscapeSequences(t *testing.T) {
	up := remotetest.New(tokenAuthOptions())
	up.Fail("GET", "/token", 0, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprintf(w, `{"details":"\u001b[2J%s is wrong\n%s"}`, password, strings.Repeat("x", 5000))
	})
	got := fmt.Sprint(client(t, up, remote.Config{}).Ping(t.Context()))
	if !strings.Contains(got, "is wrong") || strings.Contains(got, password) || strings.ContainsAny(got, "\x1b\n") || len(got) > 500 {
		t.Errorf("got %q", got)
	}
}

func TestIdentityTokenIsExchangedAtChallengeRealm(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch {
		case req.URL.Host == "auth.test" && req.PostFormValue("refresh_token") == "who" && req.PostFormValue("service") == "a, b":
			fmt.Fprint(w, `{"access_token":"good","expires_in":"3600"}`)
		case req.Header.Get("Authorization") != "Bearer good":
			w.Header().Set("Www-Authenticate", `Basic realm="x", BEARER service="a, b", Realm="https://auth.test/t"`)
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	login := func(context.Context) (remote.Login, error) { return remote.Login{IdentityToken: "who"}, nil }
	must(t, client(t, handler, remote.Config{Login: login}).Ping(t.Context()))
}
