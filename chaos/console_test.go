package chaos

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
)

var consoleStay = flag.Duration("browser.stay", 0, "how long the cluster of TestTheConsoleInABrowser waits before the first page, for a look with your own browser")

// TestTheConsoleInABrowser uses it as people do, in Chromium, on three nodes behind the balancer. Its brief form has the first
// three scenes, and judges each page in one appearance.
func TestTheConsoleInABrowser(t *testing.T) {
	t.Parallel()
	s := newShowroom(t)
	if *consoleStay > 0 {
		fmt.Printf("%s/ui/ stays for %v: user ann, password %q, authority %s\n", s.base, *consoleStay, person("ann").password, s.authority)
		time.Sleep(*consoleStay)
	}
	c := newChromium(t, s.certificate)
	wide, narrow := appearance{}, appearance{dark: true, narrow: true}
	english := habits{judges: sized([]appearance{wide, {dark: true}, {narrow: true}, narrow}, []appearance{narrow})}
	chinese := habits{judges: []appearance{wide, narrow}, language: "zh-CN"}
	keyboard := chinese
	keyboard.keyboard = true
	scene := func(name string, h habits, play func(*consoleUser)) {
		t.Run(name, func(t *testing.T) { play(c.seat(t, s.base, h)) })
	}
	scene("pages in English", english, s.readsEachPage)
	scene("the main way while leaders die", english, func(u *consoleUser) { s.goesTheMainWay(u, "mouse", s.killsItsNode) })
	scene("the session serves nobody else", english, s.lendsTheSessionToNobody)
	if sized(false, true) {
		return
	}
	scene("planted faults are seen", habits{}, seesPlantedFaults)
	scene("pages in Chinese", chinese, s.readsEachPage)
	scene("the main way without scripts", habits{scriptless: true}, func(u *consoleUser) { s.goesTheMainWay(u, "plain", func(*consoleUser) {}) })
	scene("the main way by keyboard", keyboard, func(u *consoleUser) { s.goesTheMainWay(u, "keys", func(*consoleUser) {}) })
	scene("a personal token", english, s.makesAToken)
	scene("a protection and a freeze", english, s.protectsAndFreezes)
	scene("retention", english, s.runsRetention)
	scene("a login by OIDC", english, s.logsInByOIDC)
	scene("times and language are the reader's", habits{zone: "Asia/Kathmandu"}, s.readsInTheirOwnWay)
	scene("plain HTTP and no login", english, usesAnOpenRegistry)
	scene("without a quorum", english, s.losesTheQuorum) // the last: it leaves no cluster
}

// goesTheMainWay logs in, finds an image and pulls it, deletes it and undoes that, and makes a robot that pushes. Twice it lets
// mishap happen between a page and its button.
func (s *showroom) goesTheMainWay(u *consoleUser, robot string, mishap func(*consoleUser)) {
	const tag = "dev-42"
	t, ann, digest := u.t, s.door.as(person("ann").basic()), s.pushed.digests[shopRepo+":"+tag]
	u.open("/ui/")
	u.logIn(account{name: "ann", password: "a guess"})
	u.judge("login-refused")
	u.expects(http.StatusUnauthorized, http.StatusUnprocessableEntity, http.StatusForbidden)
	u.logIn(person("ann"))

	u.search("checko", "models")
	u.judge("projects-searched")
	u.follow(shopRepo)
	u.search("-42", "dev-41")
	u.follow(tag)
	u.press("crane")
	pull := u.copies("#pull [open]")
	laptop := s.newTerminal(t)
	laptop.types(t, "crane auth login "+s.balancer+" -u ann -p '"+person("ann").password+"'\n"+pull)
	laptop.types(t, "tar -tf ./*.tar | grep "+digestOf(tarOf(t, "app", noise("amd64"+tag, appLayerSize)))[len("sha256:"):])

	u.follow("#to-delete")
	mishap(u)
	u.insistsOn("#delete")
	s.answers(u, person("ann"), http.StatusNotFound, http.MethodGet, shopRepo, tag)
	u.judge("deleted")
	mishap(u)
	u.insistsOn("#undo")
	if back, err := ann.image(t.Context(), shopRepo, tag); back != digest {
		t.Fatalf("after the undo the tag names %q (%v), expected %s", back, err, digest)
	}
	u.judge("restored")

	u.follow("[href='/ui/robots']")
	u.follow("[href^='/ui/robots/new']")
	u.fill("[name=name]", robot)
	u.fill("[name=repositories]", "shop/**")
	u.follow("#create-robot")
	u.judge("robot-made")
	secret, pipeline := u.copies("#secret"), s.newTerminal(t)
	pipeline.types(t, `docker() { crane auth "$@"; }; `+u.copies("#login-command")+" --password-stdin <<< "+secret)
	image := freshImage(t, robot, 1, 1000)
	pipeline.types(t, "crane push "+image.dir+" "+s.balancer+"/shop/cart:"+robot)
	u.open("/ui/repositories/shop/cart")
	u.sees("robot:" + robot)

	u.follow("[action='/ui/logout'] button")
	u.open("/ui/repositories/shop/cart")
	u.control("[name=password]")
}

// killsItsNode makes the node that the browser is connected to the leader, and kills it. It does not wait for the next.
// The one that was killed before comes back first.
func (s *showroom) killsItsNode(u *consoleUser) {
	s.revive()
	asked := map[*node]int{}
	pages := func(n *node) int {
		log, err := n.said(0)
		must(u.t, err)
		return strings.Count(log, `"/ui/`)
	}
	for _, n := range s.nodes {
		asked[n] = pages(n)
	}
	u.value(`(fetch("/ui/login"), "")`)
	eventually(u.t, time.Minute, "a node to tell of the browser's request", func() error {
		for _, n := range s.nodes {
			if pages(n) > asked[n] {
				s.dead = n
				return nil
			}
		}
		return errors.New("none does")
	})
	if leader := s.leader(time.Minute); leader != s.dead {
		s.transfer(leader, s.dead)
	}
	s.dead.proc.kill()
	u.t.Logf("%s led, and is killed", s.dead.name)
	u.t.Cleanup(s.revive)
}

func (s *showroom) revive() {
	if s.dead != nil {
		s.comeBack(s.dead)
		s.voting()
		s.dead = nil
	}
}

// consoleTerminal is a shell that trusts the registry and has no login.
type consoleTerminal struct{ program }

func (s *showroom) newTerminal(t *testing.T) consoleTerminal {
	p := newProgram(t, "bash")
	p.env = append(p.env, "SSL_CERT_FILE="+s.authority, "DOCKER_CONFIG="+p.home, "PATH="+filepath.Dir(need(t, "crane"))+":/usr/bin:/bin")
	return consoleTerminal{p}
}

func (c consoleTerminal) types(t *testing.T, lines string) {
	t.Helper()
	if _, err := c.run(t.Context(), "-ec", lines); err != nil {
		t.Fatalf("%s: %v", lines, err)
	}
}

// logsInByOIDC comes back to the page that was asked for, with the rights of the provider's groups and no others.
func (s *showroom) logsInByOIDC(u *consoleUser) {
	as := func(group string) {
		s.provider.QueueUser(&mockoidc.MockUser{Subject: "1", Email: "carla@example.com", EmailVerified: true, Groups: []string{group, "shop"}})
		u.open("/ui/repositories/" + shopRepo)
		u.follow("corp")
	}
	as("guests")
	u.sees("does not admit its owner")
	u.judge("login-oidc-refused")
	u.expects(http.StatusUnauthorized, http.StatusForbidden)
	as("staff")
	u.sees("carla@example.com", "dev-41")
	u.until("a developer to be offered no deletion", `!document.querySelector("[href^='/ui/delete']")`)
	u.open("/ui/cluster")
	u.judge("denied")
	u.expects(http.StatusForbidden)
}

func (s *showroom) readsInTheirOwnWay(u *consoleUser) {
	u.open("/ui/image?repository=" + shopRepo + "&reference=dev-41")
	u.logIn(person("ann"))
	u.sees("08:49") // it was built at 03:04 UTC
	u.follow("[name=language][value=zh]")
	u.sees("2026年1月2日", "dev-41")
	u.follow("[name=language][value=en]")
	u.sees("Log out")
}

// lendsTheSessionToNobody: not to a script, to /v2/, or to a page of another port, to which browsers do send the cookie.
func (s *showroom) lendsTheSessionToNobody(u *consoleUser) {
	u.open("/ui/delete?repository=" + shopRepo + "&tag=dev-41")
	u.logIn(person("ann"))
	var jar struct {
		Cookies []struct {
			Name, SameSite   string
			HTTPOnly, Secure bool
		}
	}
	if must(u.t, u.devtools("Network.getCookies", fields{}, &jar)); len(jar.Cookies) == 0 {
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
	pair, err := tls.LoadX509KeyPair(s.options.certificate+".crt", s.options.certificate+".key")
	must(u.t, err)
	neighbour.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	neighbour.StartTLS()
	defer neighbour.Close()
	u.open(neighbour.URL)
	u.follow("#delete")
	u.sees("sent from another site")
	u.judge("other-origin")
	u.expects(http.StatusForbidden)
	s.answers(u, person("ann"), http.StatusOK, http.MethodGet, shopRepo, "dev-41")

	if status := u.value(`(await fetch("/v2/shop/checkout/tags/list")).status`); status != "401" {
		u.t.Errorf("/v2/ answers the browser with %s", status)
	}
	u.expects(http.StatusUnauthorized)
}

// usesAnOpenRegistry begins with nothing in it. On plain HTTP a page has no navigator.clipboard, and copies all the same.
func usesAnOpenRegistry(u *consoleUser) {
	n := newDeployment(u.t, newDirectory(u.t), options{first: 1, bare: true, drain: "0s", extra: "console: {enabled: true}\n"}).nodes[0]
	host := strings.Replace(n.addr, "127.0.0.1", namedLoopback, 1)
	u.base = "http://" + host
	u.open("/ui/")
	u.judge("projects-empty")
	at(n.url()).stock(u.t, "team/app", "v1")
	u.open("/ui/image?repository=team/app&reference=v1")
	u.until("a page without the clipboard", "!navigator.clipboard")
	u.press("#pull [open] button")
	u.until("the page to say that it has copied", `document.querySelector("[data-copied].copier")`)
	u.open(n.url() + "/ui/")
	if copied, err := u.clipboard(); !strings.HasSuffix(copied, host+"/team/app:v1") {
		u.t.Errorf("the clipboard has %q (%v)", copied, err)
	}
}

func (s *showroom) losesTheQuorum(u *consoleUser) {
	last := s.nodes[0]
	u.base = "https://" + last.addr // the balancer sends nobody to a node that is not ready
	u.open("/ui/cluster")
	u.logIn(person("ann"))
	for _, n := range s.others(last) {
		n.proc.kill()
	}
	u.open("/ui/")
	u.sees("The cluster is unavailable")
	u.judge("no-quorum")
	u.follow("View cluster status")
	u.sees(last.name, "quorum")
	u.judge("cluster-no-quorum")
	u.expects(http.StatusServiceUnavailable)
}
