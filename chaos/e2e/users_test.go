package e2e

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var urlEncoded = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}

// postToAll sends a form to all nodes at the same moment, and expects a number of responses for each status.
func postToAll(t *testing.T, nodes []*harness.Node, path string, form url.Values, want map[int]int) {
	t.Helper()
	responses, errs := make([]harness.Response, len(nodes)), make([]error, len(nodes))
	var requests sync.WaitGroup
	for i, n := range nodes {
		requests.Go(func() {
			responses[i], errs[i] = harness.NewClient(n.URL()).Do(t.Context(), http.MethodPost, path, urlEncoded, strings.NewReader(form.Encode()))
		})
	}
	requests.Wait()
	got := map[int]int{}
	var bodies []byte
	for i, res := range responses {
		harness.Must(t, errs[i])
		got[res.Status]++
		bodies = append(bodies, res.Body...)
	}
	if !maps.Equal(got, want) {
		t.Fatalf("%s: got the statuses %v, expected %v:\n%s", path, got, want, bodies)
	}
}

// enrollTOTP sets up a second factor, and returns an unused code and the recovery codes.
func enrollTOTP(t *testing.T, n *harness.Node, user harness.Account) (code string, recovery []string) {
	t.Helper()
	var result struct {
		Ticket, Secret string
		RecoveryCodes  []string `json:"recovery_codes"`
	}
	post := func(form url.Values) {
		res, err := harness.NewClient(n.URL()).Expect(t.Context(), http.StatusOK, http.MethodPost, "/auth/totp", urlEncoded, []byte(form.Encode()))
		harness.Must(t, err)
		harness.Must(t, json.Unmarshal(res.Body, &result))
	}
	codeIn := func(ahead time.Duration) string {
		code, err := totp.GenerateCode(result.Secret, time.Now().Add(ahead))
		harness.Must(t, err)
		return code
	}
	post(url.Values{"action": {"begin"}, "username": {user.Name}, "password": {user.Password}})
	post(url.Values{"action": {"confirm"}, "ticket": {result.Ticket}, "code": {codeIn(0)}})
	return codeIn(30 * time.Second), result.RecoveryCodes
}

func TestThreeNodesAcceptALinkOrCodeOnce(t *testing.T) {
	t.Parallel()
	c := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true}, "ann")
	lea := harness.Account{Name: "lea", Password: "pässwörd: 100% $`&+ plums"}
	once := map[int]int{http.StatusOK: 1, http.StatusUnauthorized: 2}
	for _, command := range []string{"create", "reset"} {
		_, fragment, _ := strings.Cut(c.Nodes[0].MustCLI("user", command, lea.Name), "#")
		postToAll(t, c.Nodes, "/auth/password", url.Values{"token": {strings.Fields(fragment)[0]}, "new_password": {lea.Password}}, once)
	}
	for _, n := range c.Nodes { // fills the login caches, so that no hash staggers the requests below
		harness.NewClient(n.URL()).Bearer(t, lea, harness.TeamRepo)
	}

	logIn := func(code string, want map[int]int) {
		t.Helper()
		postToAll(t, c.Nodes, "/auth/login", url.Values{"username": {lea.Name}, "password": {lea.Password}, "code": {code}}, want)
	}
	code, recovery := enrollTOTP(t, c.Nodes[1], lea)
	logIn(code, once)
	for _, code := range recovery[1:] {
		logIn(code, once)
	}
	// With the two rejected codes of the last round, the cluster has counted five wrong codes.
	logIn("12345", map[int]int{http.StatusUnauthorized: 3})
	logIn(recovery[0], map[int]int{http.StatusTooManyRequests: 3})
	c.WaitConverged()
}

func TestLocalAndHtpasswdUsersPullWithoutAQuorum(t *testing.T) {
	t.Parallel()
	c := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true}, "ann")
	survivor := c.Nodes[0]
	client, lea := harness.NewClient(survivor.URL()), harness.Account{Name: "lea", Password: "gravel umbrella tuesday"}
	harness.Must(t, survivor.ApplyFirstRules("rules: [{name: all, who: [everybody], role: admin, repositories: ['**']}]\n"))
	image := client.WithAuth(harness.User("ann").BasicAuth()).PushTiny(t, harness.TeamRepo, "v1")
	_, fragment, _ := strings.Cut(survivor.MustCLI("user", "create", lea.Name), "#")
	form := url.Values{"token": {strings.Fields(fragment)[0]}, "new_password": {lea.Password}}
	postToAll(t, c.Nodes[:1], "/auth/password", form, map[int]int{http.StatusOK: 1})
	for _, n := range c.Others(survivor) {
		n.Proc.Kill()
	}
	for _, user := range []harness.Account{lea, harness.User("ann")} {
		for _, authorization := range []string{user.BasicAuth(), client.BearerForScopes(t, user, "repository:"+harness.TeamRepo+":pull")} {
			harness.Must(t, client.WithAuth(authorization).Check(t.Context(), http.StatusOK, http.MethodGet, image.DigestPath()))
		}
		user.Password = "wrong"
		harness.Must(t, client.WithAuth(user.BasicAuth()).Check(t.Context(), http.StatusUnauthorized, http.MethodGet, image.DigestPath()))
	}
}

func TestTheGuideRequiresASecondFactorAndRecoversAnAdmin(t *testing.T) {
	t.Parallel()
	guide := docpage.ReadGuide(t, "admin/auth/local-users")
	_, setting, _ := strings.Cut(guide.Block("requiretotp"), "requiretotp: ")
	required, _, _ := strings.Cut(setting, "}")
	options := harness.Options{NoBalancer: true, Env: []string{"REGISTRY_AUTH_LOCAL_REQUIRETOTP=" + required}}
	n := harness.NewAuthCluster(t, harness.NewDirectory(t), options, "admin").Nodes[0]
	guide.OnNode(n, n.Addr)
	harness.Must(t, n.ApplyFirstRules("rules: [{name: admins, who: [user:admin], role: admin, repositories: ['**']}]\n"))
	guide.MustRun("pontoon user import")
	admin := harness.User("admin")
	logIn := func(code string, status int) {
		t.Helper()
		form := url.Values{"username": {admin.Name}, "password": {admin.Password}, "code": {code}}
		postToAll(t, []*harness.Node{n}, "/auth/login", form, map[int]int{status: 1})
	}
	logIn("", http.StatusUnauthorized)
	enrollTOTP(t, n, admin)
	n.MustCLI("user", "disable", admin.Name)

	admin.Password = "gravel umbrella tuesday"
	guide.MustRun(guide.Block("--set-password", "--set-password", "--set-password <<< '"+admin.Password+"'"))
	code, _ := enrollTOTP(t, n, admin)
	logIn(code, http.StatusOK)
}
