package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// inbox is a receiver of webhooks.
type inbox struct {
	*httptest.Server
	mu      sync.Mutex // guards letters
	letters []letter
}

type letter struct {
	path, body string
	header     http.Header
	status     int
}

// newInbox answers as told; to 0 it cuts the connection.
func newInbox(t *testing.T, answer func(path string) int) *inbox {
	in := &inbox{}
	in.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		status := answer(r.URL.Path)
		in.mu.Lock()
		defer in.mu.Unlock()
		if in.letters = append(in.letters, letter{r.URL.Path, string(body), r.Header, status}); status == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(status)
	}))
	t.Cleanup(in.Close)
	return in
}

func (in *inbox) at(path string) []letter {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(in.letters), func(l letter) bool { return l.path != path })
}

// await waits until a letter was taken that matches.
func (in *inbox) await(t *testing.T, path, pattern string) {
	t.Helper()
	wanted := regexp.MustCompile(pattern)
	eventually(t, 3*time.Minute, path+" to get "+pattern, func() error {
		if slices.ContainsFunc(in.at(path), func(l letter) bool { return l.status == http.StatusOK && wanted.MatchString(l.body) }) {
			return nil
		}
		return fmt.Errorf("it has %d others", len(in.at(path)))
	})
}

// tookAll checks that each event was taken, first in this order, and that all tries of one had the same body.
func (in *inbox) tookAll(t *testing.T, path string, want []string) {
	var first []string
	bodies, taken, failed, repeated := map[string]string{}, map[string]bool{}, 0, 0
	for _, l := range in.at(path) {
		id := l.header.Get("Pontoon-Event")
		if id == "test" {
			continue
		}
		if bodies[id] = cmp.Or(bodies[id], l.body); bodies[id] != l.body {
			t.Errorf("%s: event %s came as\n%s\nand as\n%s", path, id, bodies[id], l.body)
		}
		switch {
		case l.status != http.StatusOK:
			failed++
		case taken[id]:
			repeated++
		default:
			taken[id], first = true, append(first, id)
		}
	}
	if !slices.Equal(first, want) {
		t.Errorf("%s took\n%v\nwant\n%v", path, first, want)
	}
	t.Logf("%s: %d of %d events, %d repetitions, %d failed requests", path, len(first), len(want), repeated, failed)
}

type feedLine struct{ ID, Action, Repository, Tag string }

func feedLines(text string) (all []feedLine) {
	for line := range strings.Lines(text) {
		if l := (feedLine{}); json.Unmarshal([]byte(line), &l) == nil {
			all = append(all, l)
		}
	}
	return all
}

// TestWebhooksLoseNothingWhileLeadersDie and the receiver flaps, with so little patience that each outage is suspected of being a
// poisoned event. It types the page, and follows the feed through the balancer.
func TestWebhooksLoseNothingWhileLeadersDie(t *testing.T) {
	const kills = 6
	var flapping atomic.Bool
	in := newInbox(t, func(path string) int {
		if path == "/slow" {
			time.Sleep(300 * time.Millisecond)
		} else if flapping.Load() {
			return []int{200, 500, 200, 0, 200, 400, 200, 503}[time.Now().UnixMilli()/3700%8]
		}
		return http.StatusOK
	})
	m := readManual(t, "admin/webhooks", "https://receiver.example.com", in.URL, "10.96.4.0/24", "127.0.0.1")
	extra := m.block("egress:") + m.block("notifications:") + "  patience: 1s\n"
	g := newGated(t, newBucket(t), options{quiet: true, extra: extra, env: []string{"REGISTRY_ADMIN_ALLOW=127.0.0.0/8"}}, "ann")
	g.govern(`rules: [{name: ann, who: ["user:ann"], role: admin, repositories: ["**"]}]`)
	door := at(g.url()).as(person("ann").basic())
	eventually(t, time.Minute, "a first push", func() error { return pushSmall(t.Context(), door, "other/app", "first") })
	m.save("config.json", fmt.Sprintf(`{"auths":{%q:{"auth":%q}}}`, g.balancer, strings.TrimPrefix(person("ann").basic(), "Basic ")))
	m.save("token", "CANARY\r\n")
	m.export("DOCKER_CONFIG=" + m.shell.home)
	m.must(m.block("webhook create", "pontoon ", "pontoon --registry "+g.url()+" "), "responded with 200 OK", "user:ann")
	g.nodes[1].operate("webhook", "create", "team/slow", in.URL+"/slow?CANARY", "--repositories", "team/a", "--format", "harbor")
	follower := start(t, g.logs, "feed", m.shell.env, pontoon(t), "--registry", g.url(), "events", "--follow", "--after", "0", "-o", "json")

	flapping.Store(true)
	acknowledged := pushWhile(t, door, func() {
		every := time.Tick(20 * time.Second)
		for range kills {
			<-every
			n := g.leader(time.Minute)
			n.proc.kill()
			g.leader(time.Minute)
			n.start()
			n.waitReady()
		}
	})
	flapping.Store(false)
	eventually(t, time.Minute, "a last push", func() error { return pushSmall(t.Context(), door, "team/a", "last") })

	truth := feedLines(g.nodes[0].operate("events", "-o", "json"))
	for _, tag := range acknowledged {
		if !slices.ContainsFunc(truth, func(l feedLine) bool { return l.Repository+":"+l.Tag == tag }) {
			t.Errorf("%s has no event", tag)
		}
	}
	for path, prefix := range map[string]string{"/events": "", "/hook": "team/", "/slow": "team/a"} {
		var want []string
		for _, l := range truth {
			if l.Action == "tag.push" && strings.HasPrefix(l.Repository, prefix) {
				want = append(want, l.ID)
			}
		}
		in.await(t, path, `"tag":"last"`)
		in.tookAll(t, path, want)
	}
	eventually(t, time.Minute, "the follower to have each event once, in order", func() error {
		if text, _ := os.ReadFile(filepath.Join(g.logs, "feed.log")); !slices.Equal(feedLines(string(text)), truth) {
			return fmt.Errorf("it has %d of %d", len(feedLines(string(text))), len(truth))
		}
		return nil
	})
	t.Logf("%d leaders killed, %d pushes acknowledged, %d events followed", kills, len(acknowledged), len(truth))
	follower.kill()
	g.nodes[0].operate("user", "disable", "ann")
	g.nodes[1].prints("user:ann is disabled", "status")
	if found, _ := m.try("grep -rl CANARY " + g.logs + " " + g.data + " || true"); found != "" {
		t.Errorf("a secret is in %s", found)
	}
	g.agree()
}

// pushWhile pushes new tags to four repositories until fn returns, and answers those that were acknowledged.
func pushWhile(t *testing.T, door *registry, fn func()) (acknowledged []string) {
	var mu sync.Mutex
	var pushers sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	for _, repo := range []string{"team/a", "team/b", "team/c", "other/app"} {
		pushers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if tag := fmt.Sprint("v", i); pushSmall(t.Context(), door, repo, tag) == nil {
					mu.Lock()
					acknowledged = append(acknowledged, repo+":"+tag)
					mu.Unlock()
				}
				pause(ctx, 250*time.Millisecond)
			}
		})
	}
	func() {
		defer pushers.Wait()
		defer stop()
		fn()
	}()
	return acknowledged
}

// mendAWebhook has HAProxy as a receiver that refuses one tag.
func mendAWebhook(s *site, p *taskPage) {
	s.configure("")
	s.each(`printf '\nnotifications: {patience: 1s}\negress: {allow: [` + s.front.addr + `]}\n' >> /etc/pontoon/config.yml`)
	s.start()
	s.front.unit("receiver", "exec "+need(s.t, "haproxy")+" -db -f receiver.cfg")
	refuse := func(word string) {
		s.front.write("home/receiver.cfg", "global\n maxconn 20\nfrontend receiver\n mode http\n bind :8099\n timeout client 1m\n option http-buffer-request\n"+
			" http-request return status 400 if { req.body -m sub "+word+" }\n http-request return status 200\n", 0o644)
		s.front.must("systemctl restart receiver")
	}
	h, name := s.hosts[0], []string{"NAME", "team/ci"}
	h.says("pontoon webhook create team/ci http://"+s.hosts[1].addr+":5000/", "the cluster's own")
	h.must("pontoon webhook create team/ci http://" + s.front.addr + ":8099/")
	s.push(teamRepo, "sound")
	s.push(teamRepo, "poison")
	h.says(p.command(1, name...), "connection refused")
	refuse("poison")
	h.says("pontoon status", "dead-lettered events (1)")
	h.says(p.quoted("pontoon webhook list"), "active 0s 1")
	h.says(p.command(1, name...), "poison")
	refuse("nothing")
	h.says(p.quoted("pontoon webhook test", name...), "200 OK")
	h.must(p.command(2, name...))
	h.says(p.command(1, name...), "active 0s 0")
	h.says(p.quoted("pontoon cluster resume"), "is not paused")
	h.must("pontoon webhook remove team/ci --dry-run && pontoon webhook remove team/ci --yes")
	h.says(p.command(1, name...), "not found in your projects")
}
