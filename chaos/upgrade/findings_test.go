package upgrade

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestASecretThatFinalizingRevokesIsReported(t *testing.T) {
	t.Parallel()
	harness.EachRelease(t, release10, func(t *testing.T, release harness.Release) {
		if release.Commit == release10 { // later releases reject a revoked secret
			reportReusedSecret(t, release)
		}
	})
}

func reportReusedSecret(t *testing.T, release harness.Release) {
	u := &harness.Upgrade{T: t, Release: release.Binary, IsOld: map[*harness.Node]bool{}}
	options := harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s", BeforeStart: installRelease(u)}
	n := harness.NewAuthCluster(t, harness.NewDirectory(t), options, "ann").Nodes[0]
	file := filepath.Join(t.TempDir(), "registry.yml")
	harness.ReplaceFile(t, file, "projects: [{name: shop}]\nrobots: [{name: shop/deploy, role: viewer, secret: {file: registry.yml.secret}}]\n")
	apply := func(secret string) {
		harness.ReplaceFile(t, file+".secret", secret)
		n.MustCLI("apply", "-f", file, "--yes")
	}
	first := n.MustCLI("robot", "generate-secret")
	apply(first)
	apply(n.MustCLI("robot", "generate-secret"))
	n.MustCLI("robot", "delete", "shop/deploy", "--yes")
	apply(first)
	u.SwitchRelease(n, false)

	const finding = "they were revoked before: shop/deploy"
	n.WaitForOutput(finding, "status")
	lines := slices.DeleteFunc(n.Doctor(), func(line string) bool { return !strings.Contains(line, finding) })
	if len(lines) != 1 || !strings.HasPrefix(lines[0], "warning upgrade") {
		t.Errorf("doctor: got %q, want one warning", lines)
	}
	out, err := exec.CommandContext(t.Context(), harness.Binary(t), "cluster", "finalize", "--config", n.ConfigFile).CombinedOutput()
	if err != nil || !strings.Contains(string(out), finding) {
		t.Errorf("finalize: got %s, %v, want success with a warning", out, err)
	}
	if status := n.MustCLI("status"); strings.Contains(status, finding) {
		t.Errorf("the status after finalizing is\n%s", status)
	}
}
