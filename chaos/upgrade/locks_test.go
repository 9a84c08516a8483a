package upgrade

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestTokensIncreaseWithAnOldBackup(t *testing.T) {
	withRelease(t, release11, harness.Options{InitialNodes: 1}, func(c *harness.Cluster) {
		n, backup := c.Nodes[0], filepath.Join(t.TempDir(), "backup.tar")
		n.MustCLI("backup", "save", backup)
		var highest uint64
		for range 2 {
			c.Stop(n)
			c.Wipe(n)
			n.Binary = ""
			n.MustCLI("backup", "restore", backup)
			n.Start()
			n.WaitReady()
			for i := range 10 {
				token, err := strconv.ParseUint(strings.TrimSpace(n.MustCLI("lock", "acquire", strconv.Itoa(i))), 10, 53)
				if err != nil || token <= highest {
					t.Fatalf("got token %d after %d: %v", token, highest, err)
				}
				highest = token
			}
		}

		// The earlier release can still run and back up the restored state.
		restartWith(c, n, release11)
		asAnn(n).PushTiny(t, "team/app", "rolled-back")
		again := filepath.Join(t.TempDir(), "backup.tar")
		n.MustCLI("backup", "save", again)
		n.MustCLI("backup", "verify", again)
	})
}
