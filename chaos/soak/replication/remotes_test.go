package replication

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// TestRemotesShareRateLimitAndSurviveSecretRotation runs the remotes guide against each other registry. It verifies that
// a rate limit applies to all nodes and survives the leader, and that credentials survive a secret rotation.
func TestRemotesShareRateLimitAndSurviveSecretRotation(t *testing.T) {
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoAccessLog: true, NoBalancer: true, ExtraYAML: "egress:\n  allow: [127.0.0.1/32]\n"})
	peerregistry.ForEachKind(t, func(t *testing.T, kind peerregistry.Kind) {
		o := peerregistry.Start(t, kind, peerregistry.Options{})
		harness.Must(t, harness.PushSmall(t.Context(), o.DirectClient(), "alpine", "3"))
		m := docpage.ReadGuide(t, "admin/remotes", "docker.io", o.URL(), "hub", string(kind))
		m.OnNode(d.Nodes[0], d.Nodes[0].Addr)
		m.Save("token.txt", "CANARY\r\n")
		m.MustRun(m.Block("remote create"), "has alpine:3 as sha256:", "ada")
		m.MustRun(m.Block("remote update"), "changed remote")
		// These blocks need AWS or mutual TLS. The tests of package remotes and of the CLI cover them.
		m.Block("--ecr")
		m.Block("--client-cert-file")
		check := func(n *harness.Node, image string) string {
			out, err := n.CLI("remote", "check", string(kind), image)
			return fmt.Sprint(out, err)
		}
		says := func(n *harness.Node, image, words string) {
			t.Helper()
			if got := check(n, image); !strings.Contains(got, words) {
				t.Errorf("%s, image %s: got %s, want %s", n.Name, image, got, words)
			}
		}
		says(d.Nodes[1], "alpine:absent", "not found (404")
		says(d.Nodes[1], "absent", "not found (404")
		o.Kill()
		says(d.Nodes[1], "alpine:3", "unavailable")
		o.Start()

		// After one follower gets Retry-After, no node may send requests, even after the leader is lost.
		var once sync.Once
		o.Intercept(func(w http.ResponseWriter, _ *http.Request) (answered bool) {
			once.Do(func() {
				w.Header().Set("Retry-After", "3600")
				w.WriteHeader(http.StatusTooManyRequests)
				answered = true
			})
			return answered
		})
		leader := d.Leader(time.Minute)
		says(d.Others(leader)[0], "alpine:3", "too many requests (429")
		for _, n := range d.Nodes {
			harness.Eventually(t, time.Minute, n.Name+" to honor Retry-After", func() error {
				if got := check(n, "alpine:3"); !strings.Contains(got, "request not sent") {
					return fmt.Errorf("got %s", got)
				}
				return nil
			})
		}
		o.ResetCounts()
		leader.Proc.Kill()
		d.Leader(time.Minute)
		for _, n := range d.Others(leader) {
			says(n, "alpine:3", "request not sent")
		}
		if n := o.Requests("", ""); n > 0 {
			t.Errorf("%d requests during the Retry-After period", n)
		}
		leader.Start()
		leader.WaitReady()
		if found, _ := m.Run("grep -rl CANARY " + d.LogDir + " " + d.DataDir + " || true"); found != "" {
			t.Errorf("the password is in %s", found)
		}
	})
	for i, step := range d.RotationSteps(strings.Repeat("rotated-", 9)) {
		d.ApplyRotationStep(step, d.Nodes[i%len(d.Nodes)])
	}
	for _, n := range d.Nodes {
		if list := n.MustCLI("remote", "list"); strings.Contains(list, "warning") {
			t.Errorf("after the secret rotation, %s prints\n%s", n.Name, list)
		}
	}
	d.WaitConverged()
}
