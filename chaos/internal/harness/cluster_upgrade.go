package harness

import (
	"strings"
	"testing"
	"time"
)

// Upgrade tracks which nodes of a cluster run an earlier release.
type Upgrade struct {
	T         testing.TB
	Cluster   *Cluster
	IsOld     map[*Node]bool
	Release   string // path of the earlier release's binary
	NewerYAML string // top-level YAML that only the binary under test accepts
}

// Install configures a stopped node to run the earlier release, if old is true, or the binary under test.
func (u *Upgrade) Install(n *Node, old bool) {
	u.T.Helper()
	u.IsOld[n] = old
	n.Binary, u.Cluster.Options.ClusterYAML = "", []string{"upgrade: manual"}
	u.Cluster.Options.ExtraYAML = strings.TrimSuffix(u.Cluster.Options.ExtraYAML, u.NewerYAML)
	if old {
		n.Binary = u.Release
	} else {
		u.Cluster.Options.ExtraYAML += u.NewerYAML
	}
	u.Cluster.WriteConfig(n)
}

// SwitchRelease stops a node, with SIGKILL if hard is true, and restarts it with the other release.
func (u *Upgrade) SwitchRelease(n *Node, hard bool) {
	u.T.Helper()
	began := time.Now()
	if hard {
		n.Proc.Kill()
	} else {
		u.Cluster.Stop(n)
	}
	u.Install(n, !u.IsOld[n])
	n.Start()
	n.WaitReady()
	u.Cluster.WaitVoters() // asks every node, of either release
	u.T.Logf("%s: previous release %v, killed %v, healthy after %v", n.Name, u.IsOld[n], hard, time.Since(began).Round(time.Millisecond))
}

// ExpectRollbackRejected checks that the earlier release no longer starts on the node, and that the binary under test
// still does.
func (u *Upgrade) ExpectRollbackRejected(n *Node) {
	u.T.Helper()
	u.Cluster.Stop(n)
	u.Install(n, true)
	from := n.LogSize()
	n.StartAllowingExit()
	if err := n.Proc.WaitExit(time.Minute); err == nil || !n.Proc.Exited() {
		u.T.Errorf("the previous release starts on a cluster of a newer command version: %v", err)
		n.Proc.Kill()
	}
	said, err := n.LogSince(from)
	// The wording depends on the release.
	explained := strings.Contains(said, "not known to this release") || strings.Contains(said, "not supported by this release")
	if err != nil || !explained {
		u.T.Errorf("the previous release does not report why it cannot start: %v\n%s", err, said)
	}
	u.Install(n, false)
	n.Start()
	n.WaitReady()
	u.Cluster.WaitVoters()
}
