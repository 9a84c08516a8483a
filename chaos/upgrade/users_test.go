package upgrade

import (
	"net/http"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestLocalUsersNeedAFinalizedUpgrade(t *testing.T) {
	withRelease(t, release10, harness.Options{InitialNodes: 1}, func(c *harness.Cluster) {
		n := c.Nodes[0]
		token := n.IssueCredential("ann", "token", "create", "--user", "ann")
		restartWith(c, n, "")
		for _, command := range []string{"user create lea", "user import", "user reset ann", "user update ann --remove-totp"} {
			expectCommandError(t, n, command, "finalize")
		}
		asAnn(n).PushTiny(t, "team/app", "upgraded")
		restartWith(c, n, release10)
		asAnn(n).PushTiny(t, "team/app", "rolled-back")

		restartWith(c, n, "")
		harness.FinalizeUpgrade(t, n)
		n.MustCLI("user", "import")
		asAnn(n).PushTiny(t, "team/app", "imported")
		n.MustCLI("user", "reset", "ann")
		harness.Must(t, asAnn(n).Check(t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/"))
		harness.NewClient(n.URL()).WithAuth(token.BasicAuth()).PushTiny(t, "team/app", "with-token")
	})
}
