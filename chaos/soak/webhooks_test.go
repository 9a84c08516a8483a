package soak

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// expectAllDelivered verifies that each event was accepted, that the first acceptances were in the wanted order, and that
// all attempts for an event had the same body.
func expectAllDelivered(t *testing.T, in *fakes.Receiver, path string, want []string) {
	var first []string
	bodies, taken, failed, repeated := map[string]string{}, map[string]bool{}, 0, 0
	for _, l := range in.Deliveries(path) {
		id := l.Header.Get("Pontoon-Event")
		if id == "test" {
			continue
		}
		if bodies[id] = cmp.Or(bodies[id], l.Body); bodies[id] != l.Body {
			t.Errorf("%s: event %s was delivered as\n%s\nand as\n%s", path, id, bodies[id], l.Body)
		}
		switch {
		case l.Status != http.StatusOK:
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
	t.Logf("%s: %d of %d events, %d duplicates, %d failed requests", path, len(first), len(want), repeated, failed)
}

// TestWebhooksSurviveLeaderKills verifies that no event is lost while leaders are killed and the receiver flaps.
// notifications.patience is so short that each outage looks like an undeliverable event. The test runs the guide's
// commands and follows the event feed through the balancer.
func TestWebhooksSurviveLeaderKills(t *testing.T) {
	const kills = 6
	var flapping atomic.Bool
	in := fakes.NewReceiver(t, func(path string) int {
		if path == "/slow" {
			time.Sleep(300 * time.Millisecond)
		} else if flapping.Load() {
			return []int{200, 500, 200, 0, 200, 400, 200, 503}[time.Now().UnixMilli()/3700%8]
		}
		return http.StatusOK
	})
	m := docpage.ReadGuide(t, "admin/webhooks", "https://receiver.example.com", in.URL, "10.96.4.0/24", "127.0.0.1")
	extra := m.Block("egress:") + m.Block("notifications:") + "  patience: 1s\n"
	g := harness.NewAuthCluster(t, harness.NewBucket(t), harness.Options{NoAccessLog: true, ExtraYAML: extra, Env: []string{"REGISTRY_ADMIN_ALLOW=127.0.0.0/8"}}, "ann")
	g.MustApplyRules(`rules: [{name: ann, who: ["user:ann"], role: admin, repositories: ["**"]}]`)
	client := harness.NewClient(g.URL()).WithAuth(harness.User("ann").BasicAuth())
	harness.Eventually(t, time.Minute, "a first push", func() error { return harness.PushSmall(t.Context(), client, "other/app", "first") })
	m.Save("config.json", fmt.Sprintf(`{"auths":{%q:{"auth":%q}}}`, g.BalancerAddr, strings.TrimPrefix(harness.User("ann").BasicAuth(), "Basic ")))
	m.Save("token", "CANARY\r\n")
	m.Export("DOCKER_CONFIG=" + m.Shell.Home)
	m.MustRun(m.Block("webhook create", "pontoon ", "pontoon --registry "+g.URL()+" "), "responded with 200 OK", "user:ann")
	m.MustRun(m.Block("webhook update", "pontoon ", "pontoon --registry "+g.URL()+" "), "updated webhook")
	g.Nodes[1].MustCLI("webhook", "create", "team/slow", in.URL+"/slow?CANARY", "--repositories", "team/a", "--format", "harbor")
	follower := harness.StartProcess(t, g.LogDir, "feed", m.Shell.Env, harness.Binary(t), "--registry", g.URL(), "events", "--follow", "--after", "0", "-o", "json")

	flapping.Store(true)
	acknowledged := pushWhile(t, client, func() {
		every := time.Tick(20 * time.Second)
		for range kills {
			<-every
			n := g.Leader(time.Minute)
			n.Proc.Kill()
			g.Leader(time.Minute)
			n.Start()
			n.WaitReady()
		}
	})
	flapping.Store(false)
	harness.Eventually(t, time.Minute, "a last push", func() error { return harness.PushSmall(t.Context(), client, "team/a", "last") })

	truth := harness.ParseEvents(g.Nodes[0].MustCLI("events", "-o", "json"))
	for _, tag := range acknowledged {
		if !slices.ContainsFunc(truth, func(l harness.Event) bool { return l.Repository+":"+l.Tag == tag }) {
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
		in.WaitFor(t, path, `"tag":"last"`)
		expectAllDelivered(t, in, path, want)
	}
	harness.Eventually(t, time.Minute, "the event consumer to receive each event once, in order", func() error {
		if text, _ := os.ReadFile(filepath.Join(g.LogDir, "feed.log")); !slices.Equal(harness.ParseEvents(string(text)), truth) {
			return fmt.Errorf("got %d of %d events", len(harness.ParseEvents(string(text))), len(truth))
		}
		return nil
	})
	t.Logf("%d leaders killed, %d pushes acknowledged, %d events followed", kills, len(acknowledged), len(truth))
	follower.Kill()
	g.Nodes[0].MustCLI("user", "disable", "ann")
	g.Nodes[1].WaitForOutput("user:ann is disabled", "status")
	if found, _ := m.Run("grep -rl CANARY " + g.LogDir + " " + g.DataDir + " || true"); found != "" {
		t.Errorf("a secret is in %s", found)
	}
	g.WaitConverged()
}

// pushWhile pushes new tags to four repositories until fn returns, and returns the acknowledged tags.
func pushWhile(t *testing.T, client *harness.Client, fn func()) (acknowledged []string) {
	var mu sync.Mutex
	var pushers sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	for _, repo := range []string{"team/a", "team/b", "team/c", "other/app"} {
		pushers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if tag := fmt.Sprint("v", i); harness.PushSmall(t.Context(), client, repo, tag) == nil {
					mu.Lock()
					acknowledged = append(acknowledged, repo+":"+tag)
					mu.Unlock()
				}
				harness.Sleep(ctx, 250*time.Millisecond)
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
