package clients

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const jobRules = `
robots:
  - {name: ci, trust: [{issuer: github, claims: {repository_id: "74"}}]}
rules:
  - {name: ci, who: ["robot:ci"], role: developer, repositories: [shop/**]}
`

// TestClientsPushPastIDTokenExpiry tests pushes that outlast their ID token, with skopeo, crane and podman,
// and with LONG=1 also docker and regctl. Each client pushes once with the token as its password and once after
// exchanging it. The layers are held back until all nodes reject the token.
func TestClientsPushPastIDTokenExpiry(t *testing.T) {
	t.Parallel()
	t.Run("within a registry token", func(t *testing.T) { checkLongJobs(t, false) })
	t.Run("beyond a registry token", func(t *testing.T) { checkLongJobs(t, true) })
}

func checkLongJobs(t *testing.T, beyond bool) {
	t.Parallel()
	issuers, names := fakes.NewIssuers(t), []string{"skopeo", "crane", "podman"}
	config := fmt.Sprintf("auth:\n  oidc: [{name: github, profile: github, issuer: %q, audience: %s}]\n", issuers.URL+"/github", fakes.Audience)
	if beyond {
		config += harness.ShortTokensConfig
	}
	if harness.Long {
		names = append(names, "docker", "regctl")
	}
	s := harness.NewTLSClusterWith(t, config, jobRules, "owner")
	var jobs []*heldJob
	for _, name := range names {
		jobs = append(jobs, startJob(t, s, issuers, name, "password"), startJob(t, s, issuers, name, "trade"))
	}
	for _, j := range jobs {
		awaitExpiry(t, s, harness.Account{Name: "any", Password: j.token}.BasicAuth())
		if beyond {
			awaitExpiry(t, s, j.bearer)
		}
		j.release()
		err := <-j.done
		t.Logf("%s: %v", j.repo, err)
		_, missing := s.Client.WithAuth(harness.Account{Name: "any", Password: issuers.Token("github")}.BasicAuth()).PullImage(t.Context(), j.repo, "v1")
		traded := strings.HasSuffix(j.repo, "trade")
		if want := !beyond || traded; (err == nil) != want || (missing == nil) != want {
			t.Errorf("%s: the push ended with %v, and a pull with %v; want success: %v", j.repo, err, missing, want)
		}
		if err := j.push("v2"); (err == nil) != traded {
			t.Errorf("%s: a push that started after the token expired returned %v", j.repo, err)
		}
	}
	s.WaitConverged()
}

func awaitExpiry(t *testing.T, s *harness.TLSCluster, authorization string) {
	for _, n := range s.Nodes {
		r := &harness.Client{BaseURL: "https://" + n.Addr, HTTP: s.Client.HTTP}
		harness.Eventually(t, 5*time.Minute, n.Name+" to reject a token", func() error {
			harness.Sleep(t.Context(), 250*time.Millisecond)
			return r.WithAuth(authorization).Check(t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/", "expired")
		})
	}
}

// heldJob is a push whose layer uploads are held back by a proxy.
type heldJob struct {
	repo, token, bearer string
	push                func(tag string) error
	release             func()
	done                chan error
}

// startJob starts a push and returns when its first layer is held. The client reads its login from the default location.
func startJob(t *testing.T, s *harness.TLSCluster, issuers *fakes.Issuers, client, way string) *heldJob {
	var own *clienttools.Daemons // its own, because a loginClient prunes all images
	if client == "docker" {
		own = clienttools.StartDaemons(t)
	}
	cli := clienttools.NewProgram(t, harness.Binary(t))
	env := slices.Concat(s.ClientEnv, []string{"HOME=" + cli.Home, "DOCKER_CONFIG=", "REGISTRY_AUTH_FILE=", "XDG_CONFIG_HOME="})
	cli.Env = append(cli.Env, env...)
	desk, held, open := newLoginClient(t, client, own, env), make(chan string, 1), make(chan struct{})
	host := holdLayers(t, s, held, open)
	j := &heldJob{repo: "shop/" + client + "-" + way, release: sync.OnceFunc(func() { close(open) }), done: make(chan error, 1),
		token: issuers.Token("github", "exp", time.Now().Unix()-20)} // 40 s of the leeway remain
	if way == "trade" {
		harness.ReplaceFile(t, filepath.Join(cli.Home, "token"), j.token)
		_, err := cli.Run(t.Context(), "login", host, "--id-token", "token")
		harness.Must(t, err)
	} else {
		harness.Must(t, desk.login(host, harness.Account{Name: "any", Password: j.token}))
	}
	j.push = func(tag string) error {
		_, err := desk.push(host + "/" + j.repo + ":" + tag)
		return err
	}
	go func() {
		defer close(j.done)
		j.done <- j.push("v1")
	}()
	t.Cleanup(func() { j.release(); <-j.done })
	select {
	case j.bearer = <-held:
	case err := <-j.done:
		t.Fatalf("%s: the push ended before its first layer: %v", j.repo, err)
	}
	return j
}

// holdLayers starts a proxy that sends each request to the next node. For requests with content, it sends the
// Authorization header to held and waits until open is closed.
func holdLayers(t *testing.T, s *harness.TLSCluster, held chan<- string, open <-chan struct{}) (host string) {
	var turn atomic.Int64
	proxy := httptest.NewUnstartedServer(&httputil.ReverseProxy{Transport: s.Client.HTTP.Transport, Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "https", s.Nodes[int(turn.Add(1))%len(s.Nodes)].Addr
		if r.In.Method == http.MethodPatch || r.In.Method == http.MethodPut {
			select {
			case held <- r.In.Header.Get("Authorization"):
			default:
			}
			<-open
		}
	}})
	pair, err := tls.LoadX509KeyPair(s.Options.Certificate+".crt", s.Options.Certificate+".key")
	harness.Must(t, err)
	proxy.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	proxy.StartTLS()
	t.Cleanup(proxy.Close)
	return proxy.Listener.Addr().String()
}
