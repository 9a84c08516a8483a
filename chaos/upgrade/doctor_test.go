package upgrade

import (
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestDoctorSupportsPreviousRelease(t *testing.T) {
	t.Parallel()
	if harness.FirstRelease == "" {
		t.Log("NOT RUN: it needs pontoon-first in PONTOON_TEST_BIN")
		return
	}
	layers := harness.NewDirectory(t)
	d := harness.NewCluster(t, layers, harness.Options{BeforeStart: func(d *harness.Cluster) {
		for _, n := range d.Nodes {
			n.Binary = harness.FirstRelease
		}
	}})
	d.Nodes[2].Proc.Kill()
	d.Nodes[2].Binary = ""
	d.Nodes[2].Start()
	d.Nodes[2].WaitReady()
	d.Nodes[2].ExpectDiagnosis("warning node node1,node2 release .* cannot run these checks")
	d.Nodes[1].Proc.Kill()
	d.Nodes[0].ExpectDiagnosis("warning node node1 release .* cannot run these checks", "problem node node2 does not respond", "warning quorum",
		"problem network node1 TCP ("+d.Nodes[1].PeerAddr+"|"+d.Nodes[1].GossipAddr+") refuses")
	if left, _ := filepath.Glob(filepath.Join(layers.Root, ".probe*")); len(left) > 0 {
		t.Errorf("doctor has left %q", left)
	}
}
