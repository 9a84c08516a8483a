package upgrade

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestUpgradePreservesPermissions upgrades a first-release cluster with htpasswd, rolls it back, and upgrades it again.
// In every mixture of versions, users must keep their permissions and get Basic challenges. Rules, secrets, restores,
// retention, quotas and pins are rejected until the command version is finalized. A trash that was configured earlier
// takes effect from then on.
func TestUpgradePreservesPermissions(t *testing.T) {
	if harness.FirstRelease == "" {
		t.Log("NOT RUN: an upgrade needs pontoon-first in PONTOON_TEST_BIN, which make previous builds")
		return
	}
	t.Parallel()
	u := &harness.Upgrade{T: t, Release: harness.FirstRelease, IsOld: map[*harness.Node]bool{}, NewerYAML: "trash:\n  keep: 1h\n  patterns: [\"ci/**:latest=1m\"]\n"}
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{DrainDelay: "100ms", BeforeStart: func(d *harness.Cluster) {
		u.Cluster = d
		for _, n := range d.Nodes {
			u.Install(n, true)
		}
	}}, "ann", "ben", "stranger")
	s := harness.NewClient(g.URL()).WithAuth(harness.User("ann").BasicAuth()).PushTiny(t, harness.TeamRepo, "v1")
	expectOldPermissions(g, s)
	for pass := range 3 {
		for _, n := range g.Nodes {
			u.SwitchRelease(n, false)
			if pass == 0 {
				makeLeader(u, n)
				expectRollbackPossible(g, n)
			}
			expectOldPermissions(g, s)
		}
	}
	harness.FinalizeUpgrade(t, g.Nodes[0])
	expectOldPermissions(g, s)
	g.Nodes[1].MustCLI("tag", "restore", harness.OtherRepo+":node1", "--yes")
	harness.Must(t, g.CheckAllNodes(harness.User("ann").BasicAuth(), http.StatusOK, "/v2/"+harness.OtherRepo+"/manifests/node1"))
	if shown := g.Nodes[1].MustCLI("access", "show"); !strings.Contains(shown, "name: initial") {
		t.Errorf("the rule initial is not shown:\n%s", shown)
	}

	g.MustApplyRules(harness.TeamRules)
	harness.Must(t, g.CheckAllNodes("", http.StatusUnauthorized, "/v2/", "Bearer realm="))
	harness.Must(t, g.CheckAllNodes(harness.User("stranger").BasicAuth(), http.StatusForbidden, s.TagPath()))
	for _, who := range []harness.Account{harness.User("ann"), g.Nodes[1].RotateRobot("ci")} {
		harness.Must(t, g.CheckAllNodes(harness.NewClient(g.URL()).Bearer(t, who, s.Repo), http.StatusOK, s.BlobPath()))
	}
	u.ExpectRollbackRejected(g.Nodes[2])
	harness.Must(t, g.CheckAllNodes(harness.User("stranger").BasicAuth(), http.StatusForbidden, s.TagPath()))
	g.WaitConverged()
}

// expectOldPermissions verifies on each node that every user can list, pull, push and delete, that unauthenticated
// clients cannot, and that the nodes converge.
func expectOldPermissions(g *harness.AuthCluster, old harness.TinyImage) {
	t, user := g.T, harness.User("stranger").BasicAuth()
	for _, path := range []string{"/v2/", "/v2/_catalog", old.TagPath(), old.BlobPath()} {
		harness.Must(t, g.CheckAllNodes(user, http.StatusOK, path))
		harness.Must(t, g.CheckAllNodes("", http.StatusUnauthorized, path, harness.BasicChallenge))
		harness.Must(t, g.CheckAllNodes(harness.Account{Name: "ann", Password: "guess"}.BasicAuth(), http.StatusUnauthorized, path, harness.BasicChallenge))
	}
	for _, n := range g.Nodes {
		r := harness.NewClient(n.URL())
		s := r.WithAuth(user).PushTiny(t, harness.OtherRepo, n.Name)
		harness.Must(t, r.Check(t.Context(), http.StatusUnauthorized, http.MethodPost, s.UploadsPath(), harness.BasicChallenge))
		for _, path := range []string{s.TagPath(), s.DigestPath(), s.BlobPath()} {
			harness.Must(t, r.WithAuth(user).Check(t.Context(), http.StatusAccepted, http.MethodDelete, path))
		}
		r.HTTP.CloseIdleConnections()
	}
	g.WaitConverged()
}

// expectRollbackPossible verifies that an upgraded node does not write any state that the earlier release would not
// understand.
func expectRollbackPossible(g *harness.AuthCluster, n *harness.Node) {
	refusals := map[string]error{"access apply": n.ApplyFirstRules(harness.TeamRules)}
	for _, command := range []string{"robot create ci --role viewer --repositories team/**", "token create --user ann", "user disable ann",
		"tag restore other/app:node1 --yes", "repo restore gone/** --yes",
		"retention set " + harness.RetentionFile(g.T, harness.DeleteDevTagsRules) + " --yes", "retention apply --yes", "retention undo 1 --yes",
		"quota set team --bytes 1GiB", "pin team/app:v1 --for 1h"} {
		_, refusals[command] = n.CLI(strings.Fields(command)...)
	}
	for command, err := range refusals {
		if !strings.Contains(fmt.Sprint(err), "finalize") {
			g.T.Errorf("%s on %s, which can still be rolled back: %v, want an error that advises finalizing", command, n.Name, err)
		}
	}
	r, repo := harness.NewClient(n.URL()), "gone/"+n.Name
	defer r.HTTP.CloseIdleConnections()
	ann := r.WithAuth(r.Bearer(g.T, harness.User("ann"), repo)) // with access rules, issuing a token would write a row
	ann.PushTiny(g.T, repo, "v1")
	image := repo + "@" + harness.DigestOf(ann.PushTiny(g.T, repo, "v2").Manifest)
	if out := n.MustCLI("manifest", "remove", image, "--whole", "--yes"); !strings.Contains(out, "signatures are kept") {
		g.T.Errorf("--whole on %s does not report that it has no effect yet: %s", n.Name, out)
	}
	n.MustCLI("repo", "remove", repo, "--yes") // after finalization, this would write an event for each tag
}
