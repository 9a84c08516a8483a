package e2e

import (
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestConsoleShowsOutageAndRecovery verifies that the console shows a logged-in user the loss of the leader, the
// loss of the quorum, and the recovery.
func TestConsoleShowsOutageAndRecovery(t *testing.T) {
	t.Parallel()
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true, ExtraYAML: "console: {enabled: true}\n"}, "ann")
	leader := g.Leader(time.Minute)
	seen, other := g.Others(leader)[0], g.Others(leader)[1]
	harness.NewClient(other.URL()).WithAuth(harness.User("ann").BasicAuth()).PushTiny(t, harness.TeamRepo, "v1")
	_, err := harness.NewClient(other.URL()).WithAuth(harness.User("ann").BasicAuth()).Expect(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+harness.TeamRepo+"/manifests/v1", nil, nil)
	harness.Must(t, err)
	g.MustApplyRules(`rules: [{name: root, who: ["user:ann"], role: admin, repositories: ["**"]}]` + "\n")
	ann, page := harness.NewConsoleClient(t), seen.URL()+"/ui/cluster"
	sees := func(texts ...string) {
		t.Helper()
		for _, text := range texts {
			ann.WaitForPage(page, nil, text)
		}
	}
	ann.WaitForPage(seen.URL()+"/ui/login", harness.LoginForm(harness.User("ann")), "Log out")
	sees("Voters</dt><dd>3<", "1 more node can fail", " free</span>", "Storage as a table", "Pulls as a table", "There are no replication rules", "There are no webhooks")
	ann.WaitForPage(seen.URL()+"/ui/admin/gc", nil, "Owned by this cluster")

	leader.Proc.Kill()
	sees("cannot tolerate another node failure", "Voters</dt><dd>3<", "0 more nodes can fail", "Missing</span></dt>", "Pulls as a table")
	other.Proc.Kill()
	sees("cannot reach a quorum", "Voters</dt><dd>3<", "No quorum")

	leader.Start()
	other.Start()
	sees("Voters</dt><dd>3<", "1 more node can fail", "Pulls as a table")
}
