package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestAScannersPackageListIsInTheReplicaAndTheBackup restores clusters whose scanner is down, so that no scan can replace the list.
func TestAScannersPackageListIsInTheReplicaAndTheBackup(t *testing.T) {
	t.Parallel()
	dir, primary, replica := t.TempDir(), harness.NewBucket(t), harness.NewBucket(t)
	trivy, backup := filepath.Join(dir, "trivy"), filepath.Join(dir, "backup")
	harness.Must(t, os.WriteFile(trivy, []byte(fakes.TrivyWithOnePackage), 0o700))
	c := harness.NewCluster(t, primary, harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s",
		ExtraYAML: "scan: {scanners: [{name: trivy, trivy: " + trivy + "}]}\nreplica:\n" + replica.YAML()})
	n := c.Nodes[0]
	_, err := harness.PushLayers(t.Context(), harness.NewClient(n.URL()), "team/app", "v1", "", []byte("layer"))
	harness.Must(t, err)
	n.WaitForOutput("1.3.0", "package", "search", "left-pad")
	n.MustCLI("gc", "run")
	n.MustCLI("backup", "save", backup, "--layers")
	n.MustCLI("storage", "status", "--wait", "50s")
	expectSuccess(t, n, "layers: 3,", "backup", "verify", backup, "--deep")
	harness.Must(t, n.Proc.Terminate(time.Minute))
	primary.Server.Kill()

	for name, store := range map[string]string{"replica": replica.YAML(), "backup": harness.NewBucket(t).YAML()} {
		scanner := "scan: {scanners: [{name: trivy, trivy: " + trivy + "-absent}]}\n"
		restored := c.Sibling(name, scanner)
		restored.Nodes[0].EditConfig(primary.YAML(), store)
		restored.Restore(map[string]string{"replica": "latest", "backup": backup}[name])
		restored.StartFirst()
		restored.Nodes[0].WaitForOutput("1.3.0", "package", "search", "left-pad")
		restored.Nodes[0].MustCLI("gc", "verify")
	}
}
