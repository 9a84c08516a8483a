package chaos

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// TestBrakesAnswerAtEveryDoorAndMetricsTellOfThem repeats each request until it is braked, since turns come back with time.
func TestBrakesAnswerAtEveryDoorAndMetricsTellOfThem(t *testing.T) {
	t.Parallel()
	g := newGated(t, newDirectory(t), options{
		env: []string{"REGISTRY_ADMIN_ALLOW=[127.0.0.0/8]"}, extra: "access:\n  requests: {perminute: 1, burst: 5}\n",
	}, "ann", "ben")
	g.govern(teamRules)
	n, guesses := g.nodes[0], 0
	guesser, other := comingFrom(unlisted, "http://"+n.addr), comingFrom(listed, "http://"+n.addr)
	untilBraked := func(who func() *registry, method, path, words string) {
		t.Helper()
		for range 50 {
			a, err := who().do(t.Context(), method, path, http.Header{"Content-Type": {"application/json"}}, nil)
			must(t, err)
			if a.status == http.StatusTooManyRequests {
				if a.header.Get("Retry-After") == "" || !strings.Contains(string(a.body), words) {
					t.Errorf("%s: %v %s", path, a.header, a.body)
				}
				return
			}
		}
		t.Errorf("%s is never braked", path)
	}
	guess := func() *registry {
		guesses++
		return guesser.as(account{name: "ann", password: fmt.Sprint(guesses)}.basic())
	}
	untilBraked(guess, http.MethodGet, "/v2/", "TOOMANYREQUESTS")
	untilBraked(guess, http.MethodGet, tokenPath, "TOOMANYREQUESTS")
	untilBraked(guess, http.MethodPost, "/pontoon.admin.v1.StatusService/GetStatus", "resource_exhausted")
	ben := func() *registry { return other.as(person("ben").basic()) }
	untilBraked(ben, http.MethodGet, "/v2/"+teamRepo+"/manifests/none", "user:ben may send")
	must(t, ben().says(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+teamRepo+"/referrers/"+digestOf(nil)))
	must(t, other.says(t.Context(), http.StatusBadRequest, http.MethodGet, "/v2/"+publicRepo+"/manifests/sha256:short"))

	for name, lasts := range map[string]string{"soon": "2d", "later": "5d", "late": "30d"} {
		n.operate("robot", "create", name, "--role", "viewer", "--repositories", "team/**", "--expires", lasts)
	}
	n.operate("token", "create", "--user", "ben", "--role", "viewer", "--repositories", "team/**", "--expires", "1d")
	for series, want := range map[[2]string]int{
		{"pontoon_logins_total", "braked"}: 3, {"pontoon_logins_failed_in_a_row"}: guesses,
		{"registry_pulls_total", "refused"}: 2, {"registry_pulls_total", "error"}: 0,
		{"pontoon_robot_secrets_expiring"}: 2, {"pontoon_personal_tokens_expiring"}: 1,
	} {
		if got, err := n.series(series[0], series[1]); err != nil || int(got) != want {
			t.Errorf("%s: got %v, expected %d: %v", series, got, want, err)
		}
	}
	if left, err := n.metric("pontoon_robot_secret_expiry_seconds"); err != nil || left < 36*3600 || left > 60*3600 {
		t.Errorf("a secret of two days ends in %v s: %v", left, err)
	}
	other.bearer(t, person("ann"))
	comingFrom(unlisted, "http://"+n.addr).bearer(t, person("ann"))
}
