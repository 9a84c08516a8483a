package browser

import (
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oauth2-proxy/mockoidc"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var consoleStay = flag.Duration("browser.stay", 0, "how long the cluster of TestTheConsoleInABrowser waits before the first page, for a look with your own browser")

// TestTheConsoleInABrowser uses the console in Chromium, on three nodes behind the balancer. With BRIEF=1 it runs only the
// main path (log in, search, pull command, delete, undo, robot) and the setup of two teams, and does not need axe-core.
func TestTheConsoleInABrowser(t *testing.T) {
	t.Parallel()
	s := newConsoleCluster(t)
	if *consoleStay > 0 {
		fmt.Printf("%s/ui/ stays for %v: user ann, password %q, authority %s\n", s.base, *consoleStay, harness.User("ann").Password, s.authority)
		time.Sleep(*consoleStay)
	}
	c := newChromium(t, s.certificate)
	scene := func(name string, h browserProfile, play func(*consoleUser)) {
		t.Run(name, func(t *testing.T) { play(c.newUser(t, s.base, h)) })
	}
	teams := func(first, second browserProfile) {
		payments := &team{project: "payments", lead: harness.User("carla"), signer: harness.NewSigner(t)}
		billing := &team{project: "billing", lead: harness.User("erin"), signer: harness.NewSigner(t), other: payments}
		scene("a team sets up its project", first, func(u *consoleUser) { s.setsUpAProject(u, payments) })
		scene("a second team uses the same names", second, func(u *consoleUser) { s.setsUpAProject(u, billing) })
	}
	if harness.FullOrBrief(false, true) {
		scene("the main way", browserProfile{}, func(u *consoleUser) { s.mainPath(u, "mouse", func(*consoleUser) {}) })
		teams(browserProfile{}, browserProfile{})
		return
	}
	wide, narrow := appearance{}, appearance{dark: true, narrow: true}
	english := browserProfile{appearances: []appearance{wide, {dark: true}, {narrow: true}, narrow}}
	chinese := browserProfile{appearances: []appearance{wide, narrow}, language: "zh-CN"}
	keyboard := chinese
	keyboard.keyboard = true
	scene("pages in English", english, s.checkAllPages)
	scene("the main way while leaders die", english, func(u *consoleUser) { s.mainPath(u, "mouse", s.killServingNode) })
	scene("the session serves nobody else", english, s.checkSessionIsolation)
	scene("planted faults are seen", browserProfile{}, seesPlantedFaults)
	scene("pages in Chinese", chinese, s.checkAllPages)
	scene("the main way without scripts", browserProfile{scriptless: true}, func(u *consoleUser) { s.mainPath(u, "plain", func(*consoleUser) {}) })
	scene("the main way by keyboard", keyboard, func(u *consoleUser) { s.mainPath(u, "keys", func(*consoleUser) {}) })
	teams(english, chinese)
	scene("administration", english, s.administers)
	scene("a README, several tags and a denial", english, s.tidiesARepository)
	scene("a personal token", english, s.makesAToken)
	scene("a protection and a freeze", english, s.protectsAndFreezes)
	scene("retention", english, s.runsRetention)
	scene("a login by OIDC", english, s.logsInByOIDC)
	scene("times and language are the reader's", browserProfile{zone: "Asia/Kathmandu"}, s.checkLocale)
	scene("plain HTTP and no login", english, usesAnOpenRegistry)
	scene("without a quorum", english, s.losesTheQuorum) // must be last: it destroys the cluster
}

// mainPath logs in, finds an image and pulls it, deletes it and undoes that, and creates a robot that pushes. It calls
// mishap twice, each time between loading a page and pressing its button.
func (s *consoleCluster) mainPath(u *consoleUser, robot string, disrupt func(*consoleUser)) {
	const tag = "dev-42"
	t, ann, digest := u.t, s.client.WithAuth(harness.User("ann").BasicAuth()), s.pushed.Digests[shopRepo+":"+tag]
	u.open("/ui/")
	u.logIn(harness.Account{Name: "ann", Password: "a guess"})
	u.checkPage("login-refused")
	u.allowStatuses(http.StatusUnauthorized, http.StatusUnprocessableEntity, http.StatusForbidden)
	u.logIn(harness.User("ann"))

	u.search("checko", "models")
	u.checkPage("projects-searched")
	u.follow(shopRepo)
	u.search("-42", "dev-41")
	u.follow(tag)
	u.press("crane")
	pull := u.copyText("#pull [open]")
	laptop := s.newTerminal(t)
	laptop.types(t, "crane auth login "+s.BalancerAddr+" -u ann -p '"+harness.User("ann").Password+"'\n"+pull)
	laptop.types(t, "tar -tf ./*.tar | grep "+harness.DigestOf(harness.TarOf(t, "app", harness.RandomBytes("amd64"+tag, appLayerSize)))[len("sha256:"):])

	u.follow("#to-delete")
	disrupt(u)
	u.submitWithRetries("#delete")
	s.expectStatus(u, harness.User("ann"), http.StatusNotFound, http.MethodGet, shopRepo, tag)
	u.checkPage("deleted")
	disrupt(u)
	u.submitWithRetries("#undo")
	if back, err := ann.PullImage(t.Context(), shopRepo, tag); back != digest {
		t.Fatalf("after the undo the tag names %q (%v), expected %s", back, err, digest)
	}
	u.checkPage("restored")

	u.follow("[href='/ui/robots']")
	u.follow("[href^='/ui/robots/new']")
	u.fill("[name=name]", robot)
	u.fill("[name=repositories]", "shop/**")
	u.follow("#create-robot")
	u.checkPage("robot-made")
	secret, pipeline := u.copyText("#secret"), s.newTerminal(t)
	pipeline.types(t, `docker() { crane auth "$@"; }; `+u.copyText("#login-command")+" --password-stdin <<< "+secret)
	image := clienttools.RandomImage(t, robot, 1, 1000)
	pipeline.types(t, "crane push "+image.Dir+" "+s.BalancerAddr+"/shop/cart:"+robot)
	u.open("/ui/repositories/shop/cart")
	u.expectText("robot:" + robot)

	u.follow("[action='/ui/logout'] button")
	u.open("/ui/repositories/shop/cart")
	u.control("[name=password]")
}

// killServingNode makes the node that the browser is connected to the leader and kills it, without waiting for an election. It
// first restarts the previously killed node.
func (s *consoleCluster) killServingNode(u *consoleUser) {
	s.restartKilled()
	asked := map[*harness.Node]int{}
	pages := func(n *harness.Node) int {
		log, err := n.LogSince(0)
		harness.Must(u.t, err)
		return strings.Count(log, `"/ui/`)
	}
	for _, n := range s.Nodes {
		asked[n] = pages(n)
	}
	u.value(`(fetch("/ui/login"), "")`)
	harness.Eventually(u.t, time.Minute, "a node to report the browser's request", func() error {
		for _, n := range s.Nodes {
			if pages(n) > asked[n] {
				s.dead = n
				return nil
			}
		}
		return errors.New("none does")
	})
	if leader := s.Leader(time.Minute); leader != s.dead {
		s.MustTransferLeadership(leader, s.dead)
	}
	s.dead.Proc.Kill()
	u.t.Logf("killed the leader %s", s.dead.Name)
	u.t.Cleanup(s.restartKilled)
}

func (s *consoleCluster) restartKilled() {
	if s.dead != nil {
		s.Restart(s.dead)
		s.WaitVoters()
		s.dead = nil
	}
}

// consoleTerminal is a shell that trusts the registry's certificate and is not logged in.
type consoleTerminal struct{ clienttools.Program }

func (s *consoleCluster) newTerminal(t *testing.T) consoleTerminal {
	p := clienttools.NewProgram(t, "bash")
	p.Env = append(p.Env, "SSL_CERT_FILE="+s.authority, "DOCKER_CONFIG="+p.Home, "PATH="+filepath.Dir(harness.RequireProgram(t, "crane"))+":/usr/bin:/bin")
	return consoleTerminal{p}
}

func (c consoleTerminal) types(t *testing.T, lines string) {
	t.Helper()
	if _, err := c.Run(t.Context(), "-ec", lines); err != nil {
		t.Fatalf("%s: %v", lines, err)
	}
}

// logsInByOIDC checks that a login returns to the requested page, with exactly the permissions of the provider's groups.
func (s *consoleCluster) logsInByOIDC(u *consoleUser) {
	as := func(group string) {
		s.provider.QueueUser(&mockoidc.MockUser{Subject: "1", Email: "carla@example.com", EmailVerified: true, Groups: []string{group, "shop"}})
		u.open("/ui/repositories/" + shopRepo)
		u.follow("corp")
	}
	as("guests")
	u.expectText("does not admit its owner")
	u.checkPage("login-oidc-refused")
	u.allowStatuses(http.StatusUnauthorized, http.StatusForbidden)
	as("staff")
	u.expectText("carla@example.com", "dev-41")
	u.until("a developer to be offered no deletion", `!document.querySelector("[href^='/ui/delete']")`)
	u.open("/ui/cluster")
	u.checkPage("denied")
	u.allowStatuses(http.StatusForbidden)
}

func (s *consoleCluster) checkLocale(u *consoleUser) {
	u.open("/ui/image?repository=" + shopRepo + "&reference=dev-41")
	u.logIn(harness.User("ann"))
	u.expectText("08:49") // it was built at 03:04 UTC
	u.follow("[name=language][value=zh]")
	u.expectText("2026年1月2日", "dev-41")
	u.follow("[name=language][value=en]")
	u.expectText("Log out")
}

// checkSessionIsolation checks that the session is unusable for scripts, for /v2/, and for a page on another port,
// although browsers send the cookie with its requests.
func (s *consoleCluster) checkSessionIsolation(u *consoleUser) {
	u.open("/ui/delete?repository=" + shopRepo + "&tag=dev-41")
	u.logIn(harness.User("ann"))
	var jar struct {
		Cookies []struct {
			Name, SameSite   string
			HTTPOnly, Secure bool
		}
	}
	if harness.Must(u.t, u.devtools("Network.getCookies", fields{}, &jar)); len(jar.Cookies) == 0 {
		u.t.Error("the browser has no cookie")
	}
	for _, c := range jar.Cookies {
		if !c.HTTPOnly || !c.Secure || c.SameSite != "Lax" {
			u.t.Errorf("the browser has the cookie %+v", c)
		}
	}

	form := u.value(`(f => (f.setAttribute("action", f.action), f.outerHTML))(document.getElementById("delete").form)`)
	neighbour := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<!doctype html>", form)
	}))
	pair, err := tls.LoadX509KeyPair(s.Options.Certificate+".crt", s.Options.Certificate+".key")
	harness.Must(u.t, err)
	neighbour.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	neighbour.StartTLS()
	defer neighbour.Close()
	u.open(neighbour.URL)
	u.follow("#delete")
	u.expectText("sent from another site")
	u.checkPage("other-origin")
	u.allowStatuses(http.StatusForbidden)
	s.expectStatus(u, harness.User("ann"), http.StatusOK, http.MethodGet, shopRepo, "dev-41")

	if status := u.value(`(await fetch("/v2/shop/checkout/tags/list")).status`); status != "401" {
		u.t.Errorf("/v2/ responded to the browser with %s", status)
	}
	u.allowStatuses(http.StatusUnauthorized)
}

// usesAnOpenRegistry starts with an empty registry. Copy buttons must work on plain HTTP, where there is no
// navigator.clipboard.
func usesAnOpenRegistry(u *consoleUser) {
	n := harness.NewCluster(u.t, harness.NewDirectory(u.t), harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s", ExtraYAML: "console: {enabled: true}\n"}).Nodes[0]
	host := strings.Replace(n.Addr, "127.0.0.1", namedLoopback, 1)
	u.base = "http://" + host
	u.open("/ui/")
	u.checkPage("projects-empty")
	harness.NewClient(n.URL()).PushTiny(u.t, "team/app", "v1")
	u.open("/ui/image?repository=team/app&reference=v1")
	u.until("a page without the clipboard", "!navigator.clipboard")
	u.press("#pull [open] button")
	u.until("the page to say that it has copied", `document.querySelector("[data-copied].copier")`)
	u.open(n.URL() + "/ui/")
	if copied, err := u.clipboard(); !strings.HasSuffix(copied, host+"/team/app:v1") {
		u.t.Errorf("the clipboard has %q (%v)", copied, err)
	}
}

func (s *consoleCluster) losesTheQuorum(u *consoleUser) {
	last := s.Nodes[0]
	u.base = "https://" + last.Addr // the balancer does not route to a node that is not ready
	u.open("/ui/cluster")
	u.logIn(harness.User("ann"))
	for _, n := range s.Others(last) {
		n.Proc.Kill()
	}
	u.open("/ui/")
	u.expectText("The cluster is unavailable")
	u.checkPage("no-quorum")
	u.follow("View cluster status")
	u.expectText(last.Name, "quorum")
	u.checkPage("cluster-no-quorum")
	u.allowStatuses(http.StatusServiceUnavailable)
}
