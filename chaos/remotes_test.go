package chaos

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestRemotesShareABudgetAndOutlastLeadersAndSecrets types the page, beside each of the other registries.
func TestRemotesShareABudgetAndOutlastLeadersAndSecrets(t *testing.T) {
	d := newDeployment(t, newBucket(t), options{quiet: true, bare: true, extra: "egress:\n  allow: [127.0.0.1/32]\n"})
	eachOutsider(t, func(t *testing.T, kind outsiderKind) {
		o := newOutsider(t, kind, outsiderOptions{})
		must(t, pushSmall(t.Context(), o.direct(), "alpine", "3"))
		m := readManual(t, "admin/remotes", "docker.io", o.url(), "hub", string(kind))
		m.on(d.nodes[0], d.nodes[0].addr)
		m.save("token.txt", "CANARY\r\n")
		m.must(m.block("remote create"), "has alpine:3 as sha256:", "ada")
		m.must(m.block("remote update"), "changed remote")
		check := func(n *node, image string) string {
			out, err := n.cli("remote", "check", string(kind), image)
			return fmt.Sprint(out, err)
		}
		says := func(n *node, image, words string) {
			t.Helper()
			if got := check(n, image); !strings.Contains(got, words) {
				t.Errorf("%s, of %s: got %s, want %s", n.name, image, got, words)
			}
		}
		says(d.nodes[1], "alpine:absent", "not found (404")
		says(d.nodes[1], "absent", "not found (404")
		o.kill()
		says(d.nodes[1], "alpine:3", "unavailable")
		o.start()

		// One follower is told to wait, and no node asks. Nor do they forget it with their leader.
		var once sync.Once
		o.intercept(func(w http.ResponseWriter, _ *http.Request) (answered bool) {
			once.Do(func() {
				w.Header().Set("Retry-After", "3600")
				w.WriteHeader(http.StatusTooManyRequests)
				answered = true
			})
			return answered
		})
		leader := d.leader(time.Minute)
		says(d.others(leader)[0], "alpine:3", "too many requests (429")
		for _, n := range d.nodes {
			eventually(t, time.Minute, n.name+" to keep to the pause", func() error {
				if got := check(n, "alpine:3"); !strings.Contains(got, "request not sent") {
					return fmt.Errorf("it says %s", got)
				}
				return nil
			})
		}
		o.forget()
		leader.proc.kill()
		d.leader(time.Minute)
		for _, n := range d.others(leader) {
			says(n, "alpine:3", "request not sent")
		}
		if n := o.requests("", ""); n > 0 {
			t.Errorf("%d requests within the pause", n)
		}
		leader.start()
		leader.waitReady()
		if found, _ := m.try("grep -rl CANARY " + d.logs + " " + d.data + " || true"); found != "" {
			t.Errorf("the password is in %s", found)
		}
	})
	for i, step := range d.rotation(strings.Repeat("rotated-", 9)) {
		d.rotate(step, d.nodes[i%len(d.nodes)])
	}
	for _, n := range d.nodes {
		if list := n.operate("remote", "list"); strings.Contains(list, "warning") {
			t.Errorf("after a rotation of the secret %s says\n%s", n.name, list)
		}
	}
	d.agree()
}
