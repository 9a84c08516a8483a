package docs

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestTheGuideImportsAndRetiresARobotSecret uses the dump of a real Harbor.
func TestTheGuideImportsAndRetiresARobotSecret(t *testing.T) {
	t.Parallel()
	guide := docpage.ReadGuide(t, "admin/auth/imported-credentials")
	n := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true}, "ann").Nodes[0]
	guide.OnNode(n, n.Addr)
	guide.Export("DATA=" + harness.RepoPath("cmd/internal/harbor/harbordump/testdata"))
	guide.MustRun(`cp "$DATA/main.sql" harbor.sql; cp "$DATA/secretkey" .`)
	n.MustCLI("apply", "--yes", "-f", guide.Save("access.yml", "projects: [{name: team}]\nrobots: [{name: team/ci, role: viewer}]\n"))
	robot := harness.Account{Name: "robot$team+ci", Password: "f1gYDMbiNW4hcA8Wp3vcWrNV6cqSM3Te"}
	logIn := func(status int) {
		t.Helper()
		harness.Must(t, harness.NewClient(n.URL()).WithAuth(robot.BasicAuth()).Check(t.Context(), status, http.MethodGet, "/v2/"))
	}

	preview := regexp.MustCompile(`pontoon import harbor credentials .* --dry-run`).FindString(guide.Text)
	const skipsOthers = " || [ $? = 1 ]" // the dump has more robots than this registry
	guide.MustRun(preview+skipsOthers, robot.Name)
	logIn(http.StatusUnauthorized)
	guide.MustRun(strings.TrimSuffix(preview, " --dry-run")+skipsOthers, robot.Name)
	logIn(http.StatusOK)
	guide.MustRun(guide.Code("pontoon import harbor logins", "used", "unused"), "user:alice")

	guide.MustRun(guide.Code("pontoon robot rotate"))
	logIn(http.StatusOK)
	guide.MustRun(guide.Code("pontoon robot revoke") + " team/ci")
	logIn(http.StatusUnauthorized)
}
