package chaos

import (
	"net/http"
	"testing"
	"time"
)

// TestTheConsoleFollowsAClusterDownAndUp loses the leader and then the quorum, while somebody is logged in.
func TestTheConsoleFollowsAClusterDownAndUp(t *testing.T) {
	t.Parallel()
	g := newGated(t, newDirectory(t), options{bare: true, extra: "console: {enabled: true}\n"}, "ann")
	leader := g.leader(time.Minute)
	seen, other := g.others(leader)[0], g.others(leader)[1]
	at(other.url()).as(person("ann").basic()).stock(t, teamRepo, "v1")
	_, err := at(other.url()).as(person("ann").basic()).want(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+teamRepo+"/manifests/v1", nil, nil)
	must(t, err)
	g.govern(`rules: [{name: root, who: ["user:ann"], role: admin, repositories: ["**"]}]` + "\n")
	ann, page := newCookieHolder(t), seen.url()+"/ui/cluster"
	sees := func(texts ...string) {
		t.Helper()
		for _, text := range texts {
			ann.sees(page, nil, text)
		}
	}
	ann.sees(seen.url()+"/ui/login", loginForm(person("ann")), "Log out")
	sees("Voters</dt><dd>3<", "1 more node can fail", " free</span>", "Owned by this cluster", "Storage as a table", "Pulls as a table", "There are no mirrors", "There are no webhooks")

	leader.proc.kill()
	sees("cannot tolerate another node failure", "Voters</dt><dd>3<", "0 more nodes can fail", "Missing</span></dt>", "Pulls as a table")
	other.proc.kill()
	sees("cannot reach a quorum", "Voters</dt><dd>3<", "No quorum")

	leader.start()
	other.start()
	sees("Voters</dt><dd>3<", "1 more node can fail", "Pulls as a table")
}
