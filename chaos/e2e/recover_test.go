package e2e

import (
	"net/http"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestARecoveryFromARemovedNodeReplaysTheBackups(t *testing.T) {
	t.Parallel()
	d := newRevertible(t, 3, "backup: {enabled: true}\n")
	leader, others := d.Roles()
	behind := others[0]
	d.Stop(behind)
	harness.Eventually(t, harness.SettleTimeout, "the removal", func() error {
		_, err := leader.CLI("cluster", "remove", behind.Name, "--yes")
		return err
	})
	path := leader.PushSmall("app", "new")
	leader.WaitForOutput(":new ", "backup", "inspect", "latest", "--tags")
	leader.Proc.Kill()
	others[1].Proc.Kill()
	d.Nodes = []*harness.Node{behind}
	behind.MustCLI("cluster", "recover", "--yes")
	d.start()
	behind.ExpectGet(http.StatusOK, path)
	behind.PushSmall("app", "recovered")
	behind.WaitForOutput(behind.Name, "cluster", "members")
}
