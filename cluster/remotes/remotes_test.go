package remotes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestNodesShareOneLoginWithoutWrites(t *testing.T) {
	withHarness(t, remotetest.Options{Tokens: true}, func(w *harness) {
		w.must(w.set("hub", hub))
		before, _ := w.State().Applied()
		w.upstream.Fail("GET", "/token", 0, remotetest.Slow(3*time.Second))
		w.burst(nil)
		w.wantLogins(1, "at first")
		w.upstream.ExpireTokens()
		w.burst(nil)
		w.wantLogins(2, "after a revocation")
		w.leader.Store(2)
		w.burst(nil)
		w.wantLogins(2, "under a new leader")
		w.upstream.SetPassword("another")
		w.burst(remote.ErrDenied)
		w.wantLogins(3, "with a wrong password")
		if after, _ := w.State().Applied(); after != before {
			t.Errorf("%d entries were written", after-before)
		}
		w.must(w.set("hub", `password: "another"`))
		w.burst(nil)
		w.wantLogins(4, "at once with the right one")
	})
}

func TestNodesLogInWithoutLeader(t *testing.T) {
	withHarness(t, remotetest.Options{Tokens: true}, func(w *harness) {
		w.must(w.set("hub", hub))
		w.peerConns[0].silent.Store(true)
		if took := w.burst(nil); took > leaderTimeout {
			t.Errorf("took %v", took)
		}
		w.wantLogins(3, "each by itself")
		w.peerConns[0].silent.Store(false)
		time.Sleep(5 * time.Minute)
		w.burst(nil)
		w.wantLogins(4, "together again")
	})
}

func TestRateLimitIsSharedAcrossNodes(t *testing.T) {
	withHarness(t, remotetest.Options{PullLimit: 1}, func(w *harness) {
		w.must(w.set("hub", hub+" requests_per_second: 1"))
		if took := w.burst(nil); took != 17*time.Second {
			t.Errorf("15 requests and one of each node for /v2/ took %v", took)
		}
		for node, want := range []error{nil, remote.ErrLimited} { // the two non-leaders
			c, err := w.nodes[node+1].Client(w.t.Context(), "hub")
			w.must(err)
			if _, err := c.GetManifest(w.t.Context(), "a/b", "1"); !errors.Is(err, want) || w.upstream.Count("GET", "/manifests/") != 1 {
				t.Errorf("got %v, want %v, after %v", err, want, w.upstream.Requests())
			}
		}
		w.upstream.Fail("HEAD", "", 1, remotetest.Limit(time.Minute))
		w.lookup(1, "hub")
		w.burst(remote.ErrLimited)
		w.leader.Store(2)
		w.burst(remote.ErrLimited)
		time.Sleep(time.Minute)
		w.burst(nil)
	})
}

func TestForbiddenAddressesAreNeverDialed(t *testing.T) {
	withHarness(t, remotetest.Options{}, func(w *harness) {
		for _, to := range []string{"http://inner.test", "127.0.0.1:5000", "http://[fe80::1]"} {
			if err := w.set("a/r", fmt.Sprintf("url: %q", to)); !strings.Contains(fmt.Sprint(err), "egress.allow") {
				t.Errorf("%s: %v", to, err)
			}
		}
		w.must(w.set("a/r", hub))
		wantForbidden := func(how string) {
			if err := w.lookup(0, "a/r"); !errors.Is(err, egress.ErrForbidden) || !slices.Equal(w.dialed, []string{"192.0.2.1:80"}) {
				t.Errorf("%s: %v, after connections to %v", how, err, w.dialed)
			}
		}
		respond := func(status int, header, value string) (undo func()) {
			return w.upstream.Fail("HEAD", "/manifests/", 0, func(res http.ResponseWriter, _ *http.Request, _ http.Handler) {
				res.Header().Set(header, value)
				res.WriteHeader(status)
			})
		}
		undo := respond(http.StatusTemporaryRedirect, "Location", "http://inner.test/")
		wantForbidden("a redirect")
		undo()
		undo = respond(http.StatusUnauthorized, "Www-Authenticate", `Bearer realm="http://inner.test/token"`)
		wantForbidden("a token server")
		undo()
		w.must(w.set("a/r", "bytes_per_second: 0"))
		w.names["up.test"] = "127.0.0.1"
		wantForbidden("a change of DNS")
	})
}

func TestOnlyClusterRemotesUseProxy(t *testing.T) {
	withHarness(t, remotetest.Options{}, func(w *harness) {
		w.nodes[0].cfg.Proxy = http.ProxyURL(&url.URL{Scheme: "http", Host: "proxy.test:3128"})
		for name, want := range map[string]string{"hub": "192.0.2.3:3128", "a/r": "192.0.2.1:80"} {
			w.dialed = nil
			w.must(w.set(name, hub))
			if err := w.lookup(0, name); err != nil || !slices.Equal(w.dialed, []string{want}) {
				t.Errorf("%s: %v, by %v", name, err, w.dialed)
			}
		}
		w.names["up.test"] = "127.0.0.1"
		if err := w.lookup(0, "hub"); !errors.Is(err, egress.ErrForbidden) {
			t.Errorf("a closed address behind the proxy: %v", err)
		}
	})
}

func TestPasswordIsBoundToURLAndUser(t *testing.T) {
	withHarness(t, remotetest.Options{}, func(w *harness) {
		w.must(w.set("hub", hub))
		for settings, want := range map[string]string{
			`url: "http://other.test"`: "is not reused", `url: "http://up.test/v2/x"`: "is not reused", `user: "bob"`: "is not reused",
			`password: ""`: "require both", `user: "" password: "x"`: "require both", `user: "a:b" password: "x"`: "colon",
			`user: "robot:edge" password: "x"`:                                   "name alone",
			`ca: "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----"`: "expected PEM certificates", `requests_per_second: nan`: "0.1 or more",
			`url: "http://ada:` + password + `@up.test"`: "give them separately",
		} {
			if err := w.set("hub", settings); meta.KindOf(err) != metav1.Kind_KIND_INVALID || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), password) {
				t.Errorf("%s: got %v, want %s", settings, err, want)
			}
		}
		w.must(w.set("hub", `url: "http://UP.test/v2/" shared: true`))
		w.must(w.lookup(1, "hub"))
		row := w.row("hub")
		if row.Url = "http://other.test"; bytes.Contains(row.GetSealed(), []byte(password)) || w.nodes[0].Problem(row) == "" {
			t.Error("the password can be had without its URL")
		}
		w.must(w.set("hub", `url: "http://other.test" user: "" password: ""`))
		if err := w.lookup(1, "hub"); !errors.Is(err, remote.ErrDenied) {
			t.Errorf("without a login: %v", err)
		}
	})
}

func TestPasswordSurvivesRotationButNotSkippedRotation(t *testing.T) {
	withHarness(t, remotetest.Options{}, func(w *harness) {
		w.must(w.set("hub", hub))
		before, _ := w.State().Applied()
		next := trust.GenerateSecret()
		w.keys.Reload([]string{next, w.secret})
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
		defer cancel()
		w.must(w.nodes[0].Lead(ctx))
		if after, _ := w.State().Applied(); after != before+1 {
			t.Errorf("%d entries were written", after-before)
		}
		w.keys.Reload([]string{next})
		w.must(w.lookup(1, "hub"))

		w.keys.Reload([]string{trust.GenerateSecret()})
		const fix = "set the password again"
		requested, v := len(w.upstream.Requests()), w.State().View()
		defer v.Close()
		err, advice := w.lookup(2, "hub"), w.nodes[2].Advice(v)
		if !errors.Is(err, remote.ErrDenied) || strings.Count(fmt.Sprint(err, advice), fix) != 2 || w.nodes[2].Figures().Locked != 1 || len(w.upstream.Requests()) != requested {
			t.Errorf("got %v, and the advice %q", err, advice)
		}
		w.must(w.set("hub", `password: "`+password+`"`))
		w.must(w.lookup(2, "hub"))
	})
}

func TestCheckVerifiesPasswordWithoutUsingPullQuota(t *testing.T) {
	withHarness(t, remotetest.Options{Tokens: true, PullLimit: 100}, func(w *harness) {
		w.must(w.set("hub", hub))
		for i := range 2 {
			got := w.nodes[1].Check(w.t.Context(), w.row("hub"), "a/b:1")
			if got.GetProblem() != "" || got.GetDigest() != w.upstream.Tag("a/b", "1").String() || got.GetPullsRemaining() != 100 {
				t.Errorf("got %v", got)
			}
			w.wantLogins(i+1, "for each check")
		}
		w.upstream.SetPassword("another")
		if got := w.nodes[1].Check(w.t.Context(), w.row("hub"), ""); !strings.Contains(got.GetProblem(), "change the remote's password") {
			t.Errorf("got %v", got)
		}
	})
}

func TestCheckHandlesImageNamesFromOtherClients(t *testing.T) {
	withHarness(t, remotetest.Options{Tokens: true}, func(w *harness) {
		w.must(w.set("hub", hub))
		digest := w.upstream.Tag("a/b", "1").String()
		if got := w.nodes[1].Check(w.t.Context(), w.row("hub"), "a/b:moved@"+digest); got.GetDigest() != digest {
			t.Errorf("a tag with a digest: got %v", got)
		}
		if got := w.nodes[1].Check(w.t.Context(), w.row("hub"), "a/b:2").GetProblem(); !strings.Contains(got, "look up a/b:2 ") {
			t.Errorf("a missing tag: got %q", got)
		}
		for image, hasHost := range map[string]bool{"hub.test/a/b:1": true, "hub.test:5000/a/b:1": true, "a/b:2.0": false, "b:2.0": false} {
			got := w.nodes[1].Check(w.t.Context(), w.row("hub"), image).GetProblem()
			if got == "" || strings.Contains(got, "omit it") != hasHost {
				t.Errorf("%s: got %q", image, got)
			}
		}
	})
}

func TestConfiguredRemoteSharesLoginAndBypassesEgressFilter(t *testing.T) {
	withHarness(t, remotetest.Options{Tokens: true}, func(w *harness) {
		for _, n := range w.nodes {
			c, err := n.FromSettings(Settings{URL: "http://inner.test", User: "ada", Password: password})
			w.must(err)
			w.must(c.Ping(w.t.Context()))
		}
		w.wantLogins(1, "three nodes")
	})
}

func TestCredentialHelperResultIsCached(t *testing.T) {
	dir := t.TempDir()
	command := func(name, body string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte("#!/bin/sh\necho >> $0.runs\n"+body), 0o700); err != nil {
			t.Fatal(err)
		}
		return path
	}
	const respond = `test "$1 $(cat)" = "get up.test" && echo '{"Username":"ada","Secret":"` + password + `"}'`
	for name, c := range map[string]struct {
		body     string
		lifetime time.Duration
		runs     int
		problem  string
	}{
		"once": {respond, -1, 1, ""}, "always": {respond, 0, 3, ""}, "hourly": {respond, time.Hour, 2, ""},
		"fails": {"echo " + password + "; exit 3", -1, 2, "exit status 3"}, "babbles": {"echo " + password, -1, 2, "expected JSON"},
	} {
		h := &credentialHelper{Settings: Settings{Command: command(name, c.body), Lifetime: c.lifetime}, host: "up.test", lock: make(chan struct{}, 1)}
		for i := range 3 {
			l, err := h.login(t.Context())
			if got := fmt.Sprint(err); c.problem == "" && l.Password != password || !strings.Contains(got, c.problem) || strings.Contains(got, password) {
				t.Errorf("%s: %v", name, err)
			}
			if i == 0 { // two hours pass
				h.lastRun = h.lastRun.Add(-2 * time.Hour)
			} else if err != nil { // and then less than failureTTL, however slow the machine is
				h.lastRun = h.lastRun.Add(time.Hour)
			}
		}
		if runs, _ := os.ReadFile(h.Command + ".runs"); len(runs) != c.runs {
			t.Errorf("%s: ran %d times, want %d", name, len(runs), c.runs)
		}
	}
}
