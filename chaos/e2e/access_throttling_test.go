package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestThrottlingCoversEveryEndpointAndHasMetrics verifies that throttling applies to the registry, token and admin
// endpoints and shows in the metrics. Each request is repeated until it is throttled, because the limits refill over
// time.
func TestThrottlingCoversEveryEndpointAndHasMetrics(t *testing.T) {
	t.Parallel()
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{
		Env: []string{"REGISTRY_ADMIN_ALLOW=[127.0.0.0/8]"}, ExtraYAML: "access:\n  requests: {perminute: 1, burst: 5}\n",
	}, "ann", "ben")
	g.MustApplyRules(harness.TeamRules)
	n, guesses := g.Nodes[0], 0
	guesser, other := harness.NewClientFrom(harness.UnlistedIP, "http://"+n.Addr), harness.NewClientFrom(harness.ListedIP, "http://"+n.Addr)
	untilBraked := func(who func() *harness.Client, method, path, words string) {
		t.Helper()
		for range 50 {
			a, err := who().Do(t.Context(), method, path, http.Header{"Content-Type": {"application/json"}}, nil)
			harness.Must(t, err)
			if a.Status == http.StatusTooManyRequests {
				if a.Header.Get("Retry-After") == "" || !strings.Contains(string(a.Body), words) {
					t.Errorf("%s: %v %s", path, a.Header, a.Body)
				}
				return
			}
		}
		t.Errorf("%s is never throttled", path)
	}
	guess := func() *harness.Client {
		guesses++
		return guesser.WithAuth(harness.Account{Name: "ann", Password: fmt.Sprint(guesses)}.BasicAuth())
	}
	untilBraked(guess, http.MethodGet, "/v2/", "TOOMANYREQUESTS")
	untilBraked(guess, http.MethodGet, harness.TokenPath, "TOOMANYREQUESTS")
	untilBraked(guess, http.MethodPost, "/pontoon.admin.v1.StatusService/GetStatus", "resource_exhausted")
	ben := func() *harness.Client { return other.WithAuth(harness.User("ben").BasicAuth()) }
	untilBraked(ben, http.MethodGet, "/v2/"+harness.TeamRepo+"/manifests/none", "user:ben may send")
	harness.Must(t, ben().Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+harness.TeamRepo+"/referrers/"+harness.DigestOf(nil)))
	harness.Must(t, other.Check(t.Context(), http.StatusBadRequest, http.MethodGet, "/v2/"+harness.PublicRepo+"/manifests/sha256:short"))

	for name, lasts := range map[string]string{"soon": "2d", "later": "5d", "late": "30d"} {
		n.MustCLI("robot", "create", name, "--role", "viewer", "--repositories", "team/**", "--expires", lasts)
	}
	n.MustCLI("token", "create", "--user", "ben", "--role", "viewer", "--repositories", "team/**", "--expires", "1d")
	for series, want := range map[[2]string]int{
		{"pontoon_logins_total", "braked"}: 3, {"pontoon_logins_failed_in_a_row"}: guesses,
		{"registry_pulls_total", "refused"}: 2, {"registry_pulls_total", "error"}: 0,
		{"pontoon_robot_secrets_expiring"}: 2, {"pontoon_personal_tokens_expiring"}: 1,
	} {
		if got, err := n.MetricWith(series[0], series[1]); err != nil || int(got) != want {
			t.Errorf("%s: got %v, expected %d: %v", series, got, want, err)
		}
	}
	if left, err := n.Metric("pontoon_robot_secret_expiry_seconds"); err != nil || left < 36*3600 || left > 60*3600 {
		t.Errorf("a secret valid for two days expires in %v s: %v", left, err)
	}
	other.Bearer(t, harness.User("ann"))
	harness.NewClientFrom(harness.UnlistedIP, "http://"+n.Addr).Bearer(t, harness.User("ann"))
}
