package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestRevokedSecretFailsOnEveryNode verifies that a robot secret or personal token that is revoked on one node is
// immediately rejected by the other two. Followers normally apply a revocation before the command returns. Every second
// round therefore pauses a follower, which resumes with its old state and with requests waiting in its sockets.
//
// On a busy machine a node may lose contact with the leader for 3 s and behave as if it had no quorum: it responds with
// 503, or serves digests from its old state with a warning. Such a round is repeated, but more than two fail the test.
func TestRevokedSecretFailsOnEveryNode(t *testing.T) {
	t.Parallel()
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{NoAccessLog: true}, "ann", "ben")
	g.MustApplyRules(harness.TeamRules)
	doors := map[*harness.Node]*harness.Client{}
	for _, n := range g.Nodes {
		doors[n] = harness.NewClient(n.URL())
	}
	s := doors[g.Nodes[0]].WithAuth(harness.User("ann").BasicAuth()).PushTiny(t, harness.TeamRepo, "v1")
	for round, void := 0, 0; round < harness.FullOrBrief(100, 24)+void && !t.Failed(); round++ {
		by := g.Nodes[round%len(g.Nodes)]
		var cutOff atomic.Bool
		var who harness.Account
		var revoke []string
		if round%4 < 2 {
			who, revoke = by.RotateRobot("ci"), []string{"robot", "revoke", "ci"}
		} else {
			who, revoke = createPersonalToken(by, "ann", "developer", "team/**"), []string{"token", "revoke"}
		}
		token := doors[by].Bearer(t, who, harness.TeamRepo)
		var requests sync.WaitGroup
		ask := func(revoked bool) {
			for _, n := range g.Others(by) {
				for _, authorization := range []string{token, who.BasicAuth()} {
					for _, r := range usesOf(s, revoked) {
						requests.Go(func() {
							a, err := doors[n].WithAuth(authorization).Expect(t.Context(), r.status, r.method, r.path, http.Header{"Content-Type": {r.mediaType}}, r.body)
							stale := strings.Contains(r.path, "sha256:") && strings.Contains(fmt.Sprint(a.Header["Warning"]), "Stale")
							if err != nil && (stale || a.Status == http.StatusServiceUnavailable) {
								cutOff.Store(true)
								t.Logf("ignoring round %d: %s lost contact with the leader: %v", round, n.Name, err)
							} else if err != nil {
								t.Errorf("round %d, revoked on %s: %v; %.6s on %s: %v", round, by.Name, revoked, authorization, n.Name, err)
							}
						})
					}
				}
			}
		}
		ask(false)
		requests.Wait()
		leader := g.Leader(30 * time.Second)
		late := slices.DeleteFunc(g.Others(by), func(n *harness.Node) bool { return n == leader })[0]
		if round%2 == 1 {
			late.Proc.Pause()
		}
		by.MustCLI(append(revoke, who.ID)...)
		ask(true)
		harness.Sleep(t.Context(), 5*time.Millisecond) // let the requests be sent; late ones are still checked
		late.Proc.Resume()
		requests.Wait()
		if cutOff.Load() {
			if void++; void > 2 {
				t.Fatalf("nodes lost contact with the leader in %d of %d rounds", void, round+1)
			}
		}
	}
	g.WaitConverged()
}

// usesOf returns reads by tag, reads by digest and writes for an image, with their expected statuses.
func usesOf(s harness.TinyImage, revoked bool) []route {
	routes := []route{
		{method: "GET", path: s.TagPath(), status: 200},
		{method: "GET", path: s.DigestPath(), status: 200},
		{method: "GET", path: s.BlobPath(), status: 200},
		{method: "PUT", path: s.TagPath(), status: 201, mediaType: harness.MediaManifest, body: s.Manifest},
		{method: "POST", path: s.UploadsPath(), status: 202},
	}
	for i := range routes {
		if revoked {
			routes[i].status = http.StatusUnauthorized
		}
	}
	return routes
}

// TestLoginsWorkAcrossNodes runs several authentication checks on one cluster. The last one destroys its quorum.
func TestLoginsWorkAcrossNodes(t *testing.T) {
	t.Parallel()
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{}, "ann", "ben", "stranger")
	g.MustApplyRules(harness.TeamRules)
	s := harness.NewClient(g.URL()).WithAuth(harness.User("ann").BasicAuth()).PushTiny(t, harness.TeamRepo, "v1")
	checkDifferentSalts(g, s)
	checkPasswordChange(g, s)
	checkClientAddresses(g, s)
	checkLoginsWithoutQuorum(g, s)
}

// checkDifferentSalts verifies that each node's tokens work on all nodes, although their htpasswd files have different
// salts. Doctor cannot distinguish these from different passwords.
func checkDifferentSalts(g *harness.AuthCluster, s harness.TinyImage) {
	if said := strings.Join(g.Nodes[0].Doctor(), "\n"); !strings.Contains(said, "the content of auth.htpasswd.path is") {
		g.T.Errorf("doctor does not report the different files:\n%s", said)
	}
	for _, n := range g.Nodes {
		harness.Must(g.T, g.CheckAllNodes(harness.NewClient(n.URL()).Bearer(g.T, harness.User("ann"), s.Repo), http.StatusOK, s.TagPath()))
	}
}

// checkPasswordChange changes a password on one node that receives no requests meanwhile. The tokens issued for the old
// password must stop working on all nodes, and other tokens must keep working.
func checkPasswordChange(g *harness.AuthCluster, s harness.TinyImage) {
	t, n, other := g.T, g.Nodes[0], harness.NewClient(g.Nodes[1].URL())
	anns, bens := harness.NewClient(n.URL()).Bearer(t, harness.User("ann"), s.Repo), harness.NewClient(n.URL()).Bearer(t, harness.User("ben"), s.Repo)
	harness.Must(t, g.CheckAllNodes(anns, http.StatusOK, s.TagPath()))
	file, err := os.ReadFile(g.HtpasswdFile(n))
	harness.Must(t, err)
	_, rest, _ := strings.Cut(string(file), "\n")
	changed := harness.Account{Name: "ann", Password: "another"}
	harness.ReplaceFile(t, g.HtpasswdFile(n), harness.Htpasswd(t, changed)+rest)
	harness.Eventually(t, 30*time.Second, "another node to refuse the token of the old line", func() error {
		return other.WithAuth(anns).Check(t.Context(), http.StatusUnauthorized, http.MethodGet, s.TagPath())
	})
	harness.Must(t, g.CheckAllNodes(anns, http.StatusUnauthorized, s.DigestPath(), harness.InvalidTokenChallenge))
	harness.Must(t, g.CheckAllNodes(bens, http.StatusOK, s.TagPath()))
	harness.Must(t, g.CheckAllNodes(harness.NewClient(n.URL()).Bearer(t, changed, s.Repo), http.StatusOK, s.TagPath()))
}

// checkClientAddresses verifies that a robot's allowlist is matched against the address in the PROXY header. Without the
// header the robot is denied, even though the list includes the balancer's address.
func checkClientAddresses(g *harness.AuthCluster, s harness.TinyImage) {
	t := g.T
	mute := harness.StartBalancer(t, harness.LogDir(t), g.Addrs(), false, " send-proxy-v2", " check-send-proxy")
	fenced, free := g.Nodes[0].RotateRobot("fenced"), g.Nodes[0].RotateRobot("ci")
	token := harness.NewClientFrom(harness.ListedIP, g.URL()).Bearer(t, fenced, s.Repo)
	for _, c := range []struct {
		from, through string
		read, write   int
		words         string
	}{
		{harness.ListedIP, g.BalancerAddr, 200, 202, ""},
		{harness.UnlistedIP, g.BalancerAddr, 403, 403, harness.UnlistedIP},
		{harness.ListedIP, mute, 403, 403, "PROXY"},
		{harness.UnlistedIP, mute, 403, 403, "PROXY"},
	} {
		for range g.Nodes { // a new connection goes to the next node
			r, ctx := harness.NewClientFrom(c.from, "http://"+c.through), t.Context()
			if err := errors.Join(
				r.WithAuth(fenced.BasicAuth()).Check(ctx, c.read, http.MethodGet, harness.TokenPath, c.words),
				r.WithAuth(fenced.BasicAuth()).Check(ctx, c.read, http.MethodGet, s.TagPath(), c.words),
				r.WithAuth(token).Check(ctx, c.read, http.MethodGet, s.DigestPath(), c.words),
				r.WithAuth(token).Check(ctx, c.write, http.MethodPost, s.UploadsPath(), c.words),
				r.WithAuth(free.BasicAuth()).Check(ctx, http.StatusOK, http.MethodGet, s.TagPath()),
			); err != nil {
				t.Errorf("from %s, PROXY protocol %v: %v", c.from, c.through != mute, err)
			}
		}
	}
}

// checkLoginsWithoutQuorum verifies that the last remaining node issues tokens, even to users who never logged in there,
// and authorizes pulls by digest from its local state.
func checkLoginsWithoutQuorum(g *harness.AuthCluster, s harness.TinyImage) {
	t, n := g.T, g.Nodes[2]
	r, ctx := harness.NewClient(n.URL()), t.Context()
	public := r.WithAuth(harness.User("ben").BasicAuth()).PushTiny(t, harness.PublicRepo, "v1")
	robot, personal, revoked := n.RotateRobot("ci"), createPersonalToken(n, "ann", "viewer", "team/**"), createPersonalToken(n, "ben", "viewer", "team/**")
	earlier, ended := harness.NewClient(g.Nodes[1].URL()).Bearer(t, harness.User("ann"), s.Repo), r.Bearer(t, revoked, s.Repo)
	g.Nodes[0].MustCLI("token", "revoke", revoked.ID)
	g.WaitConverged()
	for _, other := range g.Others(n) {
		other.Proc.Kill()
	}
	harness.Eventually(t, 30*time.Second, "the node to miss its quorum", func() error {
		return r.WithAuth(earlier).Check(ctx, http.StatusServiceUnavailable, http.MethodGet, s.TagPath())
	})
	toPull := func(who harness.Account) string {
		return r.BearerForScopes(t, who, "repository:"+s.Repo+":pull", "repository:"+public.Repo+":pull")
	}
	anonymous := toPull(harness.Account{})
	for what, c := range map[string]struct {
		authorization string
		image         harness.TinyImage
		status        int
	}{
		"a token of a dead node":      {earlier, s, 200},
		"a user":                      {toPull(harness.User("ann")), s, 200},
		"a user's first token":        {toPull(harness.User("ben")), s, 200},
		"a robot":                     {toPull(robot), s, 200},
		"a robot by Basic":            {robot.BasicAuth(), s, 200},
		"a personal token":            {toPull(personal), s, 200},
		"anonymous, where it may":     {anonymous, public, 200},
		"anonymous, where it may not": {anonymous, s, 401},
		"a user without a rule":       {toPull(harness.User("stranger")), s, 403},
		"a revoked secret":            {revoked.BasicAuth(), s, 401},
		"a revoked secret's token":    {ended, s, 401},
	} {
		for _, path := range []string{c.image.DigestPath(), c.image.BlobPath()} {
			if err := r.WithAuth(c.authorization).Check(ctx, c.status, http.MethodGet, path); err != nil {
				t.Errorf("without a quorum, %s: %v", what, err)
			}
		}
	}
	harness.Must(t, r.Check(ctx, http.StatusUnauthorized, http.MethodGet, "/v2/", "Bearer realm="))
	harness.Must(t, r.WithAuth(revoked.BasicAuth()).Check(ctx, http.StatusUnauthorized, http.MethodGet, harness.TokenPath, "revoked"))
}

// TestPushOutlastsItsToken verifies that an expired token can still finish the uploads that it opened, on any node. It
// allows nothing else, and not even that once its secret is revoked. The test waits for the shortest token lifetime plus
// the leeway.
//
//test:docker
func TestPushOutlastsItsToken(t *testing.T) {
	if !harness.Long {
		t.Log("NOT RUN: this test takes two minutes; make docker runs it")
		return
	}
	t.Parallel()
	g := harness.NewAuthCluster(t, harness.NewBucket(t), harness.Options{ExtraYAML: harness.ShortTokensConfig}, "ann", "ben")
	g.MustApplyRules(harness.TeamRules)
	ctx, layer := t.Context(), harness.RandomBytes("slow", 2*harness.MiB)
	first, second, third := harness.NewClient(g.Nodes[0].URL()), harness.NewClient(g.Nodes[1].URL()), harness.NewClient(g.Nodes[2].URL())
	begin := func(who harness.Account) (token, location string) {
		token = first.Bearer(t, who, harness.TeamRepo)
		location, err := first.WithAuth(token).OpenUpload(ctx, harness.TeamRepo)
		harness.Must(t, err)
		location, err = first.WithAuth(token).Patch(ctx, location, 0, layer[:harness.MiB])
		harness.Must(t, err)
		return token, location
	}
	ann, robot := createPersonalToken(g.Nodes[0], "ann", "developer", "team/**"), g.Nodes[0].RotateRobot("ci")
	annsToken, annsUpload := begin(ann)
	token, location := begin(robot)
	s := first.WithAuth(token).PushTiny(t, harness.TeamRepo, "v1")
	harness.Eventually(t, 3*time.Minute, "the token to expire", func() error {
		harness.Sleep(ctx, time.Second)
		return second.WithAuth(token).Check(ctx, http.StatusUnauthorized, http.MethodGet, s.TagPath(), "expired", harness.InvalidTokenChallenge)
	})
	harness.Must(t, second.WithAuth(token).Check(ctx, http.StatusUnauthorized, http.MethodPost, s.UploadsPath(), "expired"))
	harness.Must(t, g.CheckAllNodes(token, http.StatusUnauthorized, annsUpload, "expired"))

	location, err := second.WithAuth(token).Patch(ctx, location, harness.MiB, layer[harness.MiB:])
	harness.Must(t, err)
	harness.Must(t, third.WithAuth(token).CommitUpload(ctx, location, harness.DigestOf(layer)))
	harness.Must(t, first.WithAuth(robot.BasicAuth()).PullBlob(ctx, harness.TeamRepo, harness.DigestOf(layer)))

	harness.Must(t, g.CheckAllNodes(annsToken, http.StatusNoContent, annsUpload))
	g.Nodes[0].MustCLI("token", "revoke", ann.ID)
	harness.Must(t, second.WithAuth(annsToken).Check(ctx, http.StatusUnauthorized, http.MethodPut, harness.WithQuery(annsUpload, "digest="+harness.DigestOf(layer[:harness.MiB])), "revoked"))
}
