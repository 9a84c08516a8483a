package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// regionalDirectories is a cluster with one node and one directory in each region. The first node leads.
type regionalDirectories struct {
	*harness.Cluster
	roots [harness.RegionCount]string
}

func newRegionalDirectories(t *testing.T, extra string) *regionalDirectories {
	c := &regionalDirectories{}
	first := harness.NewDirectory(t)
	c.roots = [...]string{first.Root, t.TempDir(), t.TempDir()}
	c.Cluster = harness.NewCluster(t, first, harness.Options{NoBalancer: true, DrainDelay: "0s", Regional: true, ExtraYAML: extra})
	c.Options.ExtraYAML += "regions:\n- name: region0\n"
	for i, root := range c.roots[1:] {
		c.Options.ExtraYAML += fmt.Sprintf("- {name: region%d, filesystem: {rootdirectory: %s, shared: true}}\n", i+1, root)
	}
	c.Nodes[0].PushSmall("app", "before-regions")
	for _, n := range c.Nodes {
		c.Stop(n)
		c.WriteConfig(n)
		n.Start()
		n.WaitForOutput("not added", "region", "list")
	}
	c.Nodes[0].MustCLI("region", "add", "region0", "region1", "region2", "--wait", "100s")
	for _, n := range c.Nodes {
		n.WaitReady()
	}
	if c.Leader(time.Minute) != c.Nodes[0] {
		c.MustTransferLeadership(c.Nodes[0], c.Nodes[0])
	}
	return c
}

// fileOf returns the file with a layer's content in a region's store, or "".
func (c *regionalDirectories) fileOf(region int, layer []byte) string {
	files, err := filepath.Glob(filepath.Join(c.roots[region], "*/*/*"))
	harness.Must(c.T, err)
	for _, file := range files {
		if content, _ := os.ReadFile(file); bytes.Equal(content, layer) {
			return file
		}
	}
	return ""
}

// await repeats a command on the first node until exactly the expected regions have a layer.
func (c *regionalDirectories) await(layer []byte, want [harness.RegionCount]bool, command ...string) {
	c.T.Helper()
	harness.Eventually(c.T, time.Minute, fmt.Sprintf("the copies of %q to be %v", layer, want), func() error {
		out, err := c.Nodes[0].CLI(command...)
		for region := range want {
			if has := c.fileOf(region, layer) != ""; has != want[region] {
				return errors.Join(fmt.Errorf("region %d: %v after %s", region, has, out), err)
			}
		}
		return nil
	})
}

func (c *regionalDirectories) push(n *harness.Node, tag string) (layer []byte, digest string) {
	layer = []byte("the layer of " + tag)
	harness.Eventually(c.T, time.Minute, "a push", func() (err error) {
		digest, err = harness.PushLayers(c.T.Context(), harness.NewClient(n.URL()), "app", tag, tag, layer)
		return err
	})
	return layer, digest
}

// pushUnsampled pushes a layer between others, and waits for all copies. Every minute, each node looks for the three newest and the
// three oldest layers in every store, and repairs a store that lacks one. No setting turns that off.
func (c *regionalDirectories) pushUnsampled(n *harness.Node, tag string) (layer []byte, digest string) {
	c.push(n, "older1") // An image has two blobs.
	c.push(n, "older2")
	layer, digest = c.push(n, tag)
	c.push(n, "newer1")
	c.push(n, "newer2")
	for _, n := range c.Nodes {
		n.WaitNonePending()
	}
	return layer, digest
}

// removeCopies removes every file with a layer's content from a region's store.
func (c *regionalDirectories) removeCopies(region int, layer []byte) {
	for file := c.fileOf(region, layer); file != ""; file = c.fileOf(region, layer) {
		harness.Must(c.T, os.Remove(file))
	}
}

var inAllRegions = [...]bool{true, true, true}

func TestRegionalStoresAreRepairedAndCollected(t *testing.T) {
	t.Parallel()
	old := t.TempDir()
	writeDistributionImage(t, old)
	c := newRegionalDirectories(t, harness.NoBackupsConfig+noAutomaticScrub+"stores: [{name: old, filesystem: {rootdirectory: "+old+"}}]\n")
	leader, far := c.Nodes[0], c.Nodes[2]
	expectFailure(t, leader, "pontoon region declare-lost", "gc", "take-ownership", "--new-store", "--yes")
	expectFailure(t, leader, "no replica", "storage", "swap", "--yes")
	leader.MustCLI("import", "in-place", "old")
	leader.MustCLI("import", "migrate", "old", "--wait", "--yes")
	c.await([]byte(`{"imported":true}`), inAllRegions, "region", "list")

	layer, digest := c.pushUnsampled(far, "v1")
	harness.Must(t, os.Remove(c.fileOf(0, layer)))
	harness.Must(t, os.WriteFile(c.fileOf(2, layer), bytes.ToUpper(layer), 0o600))
	expectSuccess(t, leader, "queued for a new copy", "storage", "scrub", "--wait")
	c.await(layer, inAllRegions, "region", "list")
	leader.WaitNonePending()
	harness.Must(t, os.Remove(c.fileOf(1, layer)))
	c.await(layer, inAllRegions, "gc", "verify", "--mark-lost")

	c.Stop(far) // Its store still responds (GC-10).
	leader.MustCLI("manifest", "delete", "app@"+digest, "--yes")
	c.await(layer, [...]bool{false, false, true}, "gc", "run", "--wait")
	expectSuccess(t, leader, "region region2: postpone deletions", "gc", "status")
	c.Restart(far)
	c.await(layer, [...]bool{false, false, false}, "gc", "run", "--wait")
	leader.MustCLI("gc", "verify")

	layer, digest = c.push(far, "v2")
	leader.WaitNonePending()
	harness.Must(t, os.Rename(c.roots[0], filepath.Join(t.TempDir(), "lost"))) // the leader's own store
	leader.WaitForOutput("problem: region0", "region", "list")
	harness.Must(t, os.Remove(c.fileOf(1, layer)))
	expectFailure(t, leader, "region region0 were not checked", "storage", "scrub", "--wait")
	c.await(layer, [...]bool{false, true, true}, "region", "list")
	leader.MustCLI("manifest", "delete", "app@"+digest, "--yes")
	c.await(layer, [...]bool{false, false, false}, "gc", "run", "--wait")
}

func TestBackupsAndTheAuditLogSurviveTheFirstRegion(t *testing.T) {
	t.Parallel()
	c := newRegionalDirectories(t, noAutomaticScrub+"audit: {rotate: 1s}\nbackup:\n"+backupKeys(t, t.TempDir()))
	leader, survivor := c.Nodes[0], c.Nodes[2]
	leader.WaitForOutput("valid", "backup", "verify", "latest")
	leader.MustCLI("storage", "verify")
	harness.Must(t, os.Rename(c.roots[0], filepath.Join(t.TempDir(), "lost")))
	leader.WaitForOutput("problem: region0", "region", "list")
	layer, _ := c.push(c.Nodes[1], "during-outage")
	leader.MustCLI("backup", "save")
	harness.Must(t, os.Remove(c.fileOf(2, layer))) // The backup records this copy.
	expectSuccess(t, survivor, " 0 of them missing", "backup", "verify", "latest", "--deep")
	survivor.MustCLI("backup", "save", filepath.Join(t.TempDir(), "backup"), "--layers")
	for _, n := range c.Nodes {
		c.Stop(n)
		c.Wipe(n)
	}
	c.removeCopies(2, layer) // A node may have replaced the copy; see pushUnsampled.

	away := filepath.Join(t.TempDir(), "away")
	harness.Must(t, os.Rename(c.roots[1], away))
	expectFailure(t, survivor, "1 layers are in none of the available stores", "backup", "restore", "latest")
	harness.Must(t, os.Rename(away, c.roots[1]))
	expectSuccess(t, survivor, "copied 1,", "backup", "restore", "latest")
	survivor.Start()
	survivor.WaitReady()
	expectPulls(t, survivor, "app", "before-regions", "during-outage")
	survivor.WaitForOutput("before-regions", "audit")
	survivor.WaitForOutput("during-outage", "audit")

	expectFailure(t, survivor, "take-ownership", "region", "add", "region1")
	_, err := survivor.TakeOwnership()
	harness.Must(t, err)
	survivor.MustCLI("cluster", "resume", "--yes")
	survivor.MustCLI("region", "add", "region0", "region1", "region2", "--wait", "100s")
	if c.fileOf(0, layer) == "" {
		t.Error("the lost store was not refilled")
	}
	survivor.MustCLI("gc", "verify")
	survivor.WaitForOutput("valid", "backup", "verify", c.roots[0])
}
