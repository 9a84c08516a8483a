package e2e

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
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

// recoverCopy stops the only node, keeps its data directory, and starts a recovered copy. putBack returns to the original.
func (d revertible) recoverCopy(flags ...string) (putBack func()) {
	d.stop()
	harness.Must(d.T, harness.RunCommand("cp", "-a", d.DataDir, d.DataDir+".original"))
	d.n.MustCLI(append([]string{"cluster", "recover", "--yes"}, flags...)...)
	d.start()
	return func() {
		d.stop()
		harness.Must(d.T, os.RemoveAll(d.DataDir))
		harness.Must(d.T, os.Rename(d.DataDir+".original", d.DataDir))
	}
}

// confirmRecovery runs the commands that the status advises.
func (d revertible) confirmRecovery() {
	d.n.WaitForOutput("gc take-ownership --from", "status")
	advised := regexp.MustCompile("`pontoon ((gc take-ownership|cluster resume)[^`]*)`")
	for _, command := range advised.FindAllStringSubmatch(d.n.MustCLI("status"), -1) {
		d.n.MustCLI(strings.Fields(command[1] + " --yes")...)
	}
	d.n.WaitForOutput("storage claim-replica", "status")
	d.n.MustCLI("storage", "claim-replica", "--yes")
}

// expectOwner checks that pushes, backups, the replica and garbage collection work.
func (d revertible) expectOwner(tag string) {
	d.n.PushSmall("app", tag)
	d.waitReplicated()
	d.n.WaitForOutput(":"+tag+" ", "backup", "inspect", "latest", "--tags")
	d.n.MustCLI("gc", "run", "--wait")
}

func TestResumeSaysThatRetentionNeedsAnApprovalAfterARecovery(t *testing.T) {
	t.Parallel()
	d := newRevertible(t, 1, "backup: {enabled: true}\n")
	d.n.SetRetention("schedule: '@daily'\n" + harness.DeleteDevTagsRules)
	d.recoverCopy()
	d.n.WaitForOutput("and then `pontoon retention run", "status")
	if out := d.n.MustCLI("cluster", "resume", "--yes"); !strings.Contains(out, "`pontoon retention run") {
		t.Errorf("the output does not ask for the approval: %s", out)
	}
	d.n.MustCLI("retention", "run", "--yes")
	if out := d.n.MustCLI("retention", "show"); strings.Contains(out, "paused") {
		t.Errorf("retention is paused after the approval: %s", out)
	}
}

func TestARecoveryDrillLeavesTheStoresToTheOriginal(t *testing.T) {
	t.Parallel()
	d := newRevertible(t, 1, harness.ReplicaYAML(harness.NewDirectory(t)))
	d.waitReplicated()
	putBack := d.recoverCopy()
	d.n.PushSmall("app", "drill")
	d.expectRejected("", "gc", "run", "--wait")
	d.n.MustCLI("backup", "save")
	d.n.WaitForOutput("recovered from one node", "cluster", "resume", "--dry-run")
	d.n.MustCLI("cluster", "resume", "--yes") // Even this mistake must not affect the stores.
	d.n.MustCLI("backup", "save")
	d.expectRejected("does not own the primary store", "storage", "claim-replica", "--yes")
	putBack()
	d.start()
	d.expectOwner("original")
	d.expectRejected("found problems", "storage", "verify")
	d.n.WaitForOutput("if it was a drill, delete", "status")
	d.stop()
	d.Wipe(d.n)
	d.expectRejected("may lose the original's changes", "backup", "restore", "latest")
}

func TestPushesToAWaitingRecoveredClusterSurviveTheLossOfItsDisk(t *testing.T) {
	t.Parallel()
	d := newRevertible(t, 1, "backup: {enabled: true}\n")
	d.n.MustCLI("backup", "save")
	d.recoverCopy()
	saved := d.n.MustCLI("backup", "save")
	path := d.n.PushSmall("app", "waiting")
	d.n.WaitForOutput(":waiting ", "backup", "inspect", "latest", "--tags")
	d.stop()
	d.Wipe(d.n)
	d.expectRejected("may have been a drill", "backup", "restore", "latest")
	d.n.MustCLI("backup", "restore", "latest", "--ignore-recovered")
	guest := regexp.MustCompile(`\w+\.guests/[\w-]+`).FindString(saved)
	d.start()
	d.n.ExpectGet(http.StatusNotFound, path)
	d.stop()
	d.Wipe(d.n)
	d.n.MustCLI("backup", "restore", "latest", "--cluster", guest)
	d.start()
	d.n.ExpectGet(http.StatusOK, path)
}

func TestARecoveryIsRepeatedAfterTheWrongNodeTookOwnership(t *testing.T) {
	t.Parallel()
	d := newRevertible(t, 1, harness.ReplicaYAML(harness.NewDirectory(t)))
	d.waitReplicated()
	putBack := d.recoverCopy("--take-ownership")
	d.expectOwner("wrong")
	putBack()
	d.n.MustCLI("cluster", "recover", "--yes")
	d.start()
	d.confirmRecovery()
	d.expectOwner("right")
}

func TestARecoveryAtVersion11WaitsForOwnership(t *testing.T) {
	t.Parallel()
	harness.EachRelease(t, "3ebf5cc", func(t *testing.T, release harness.Release) {
		var sent atomic.Int64
		receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { sent.Add(1) }))
		defer receiver.Close()
		extra := harness.ReplicaYAML(harness.NewDirectory(t)) + harness.LoopbackEgressConfig
		c := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{
			NoBalancer: true, DrainDelay: "0s", InitialNodes: 1, ExtraYAML: extra,
			BeforeStart: func(c *harness.Cluster) { c.Nodes[0].Binary = release.Binary },
		})
		d := revertible{Cluster: c, n: c.Nodes[0]}
		d.n.MustCLI("webhook", "create", "team/hook", receiver.URL)
		d.waitReplicated()
		d.n.Binary = ""
		d.n.EditConfig("cluster:\n", "cluster:\n  upgrade: manual\n")
		d.recoverCopy()
		before := sent.Load()
		d.n.PushSmall("team/app", "v1")
		d.n.WaitForOutput("not paused", "cluster", "resume", "--dry-run")
		d.expectRejected("", "gc", "run", "--wait")
		d.n.MustCLI("backup", "save")
		if sent.Load() != before {
			t.Error("a webhook was sent before the cluster took ownership")
		}
		d.confirmRecovery()
		d.expectOwner("owner")
		harness.Eventually(t, harness.SettleTimeout, "the webhook", func() error {
			if sent.Load() == before {
				return errors.New("nothing was sent")
			}
			return nil
		})
	})
}

func TestARecoveredClusterTakesAllRegionalStoresWithOneCommand(t *testing.T) {
	t.Parallel()
	c := newRegionalDirectories(t, "")
	n := c.Nodes[1]
	for _, each := range c.Nodes {
		each.Proc.Kill()
	}
	c.Nodes = []*harness.Node{n}
	n.MustCLI("cluster", "recover", "--yes")
	n.Start()
	n.WaitReady()
	n.PushSmall("app", "recovered")
	expectMarkers := func(want string) {
		for _, root := range c.roots {
			marker, err := os.ReadFile(root + "/_objects/pontoon-owner.json")
			if err != nil || !strings.Contains(string(marker), want) {
				t.Fatalf("got the marker %s, %v, expected %s", marker, err, want)
			}
		}
	}
	expectFailure(t, n, "take-ownership", "gc", "run", "--wait")
	expectMarkers(`"incarnation":1`)
	n.MustCLI("gc", "take-ownership", "--yes")
	expectMarkers(`"incarnation":2`)
	n.MustCLI("backup", "save")
}
