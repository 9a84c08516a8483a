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
	sees("3 voters, 1 more may fail", " free</span>", "ours, swept through", "Storage as a table", "Hours with pulls", "There is no mirror", "There is no webhook")

	leader.proc.kill()
	sees("no more nodes may fail", "3 voters, 0 more may fail", "Missing</span></dt>", "Hours with pulls")
	other.proc.kill()
	sees("There is no quorum", "LOST: fewer than a majority of 3 voters answer")

	leader.start()
	other.start()
	sees("3 voters, 1 more may fail", "Hours with pulls")
}
