package e2e

import (
	"errors"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestUnusualContentSurvivesEveryCopy sends one set of content along every path that copies or restores images.
func TestUnusualContentSurvivesEveryCopy(t *testing.T) {
	t.Parallel()
	options := harness.Options{InitialNodes: 1, NoBalancer: true, NoAccessLog: true, DrainDelay: "0s", ExtraYAML: harness.LoopbackProxyConfig}
	newNode := func() *harness.Node { return harness.NewCluster(t, harness.NewDirectory(t), options).Nodes[0] }
	cluster := harness.NewCluster(t, harness.NewDirectory(t), options)
	origin, content := cluster.Nodes[0], newUnusualContent()
	// check runs a command, if there is one, and compares a repository. A failure does not hide those of the other paths.
	check := func(path string, n *harness.Node, repository string, command ...string) {
		t.Helper()
		var err error
		if len(command) > 0 {
			_, err = n.CLI(command...)
		}
		if err := errors.Join(err, content.compare(t, n, repository)); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
	content.push(t, harness.NewClient(origin.URL()), "team/app")
	check("push", origin, "team/app")

	// Each path has a new target, so that it cannot mount what another path has copied.
	standby := newNode()
	origin.MustCLI("remote", "add", "team/standby", standby.URL())
	origin.MustCLI("mirror", "create", "team/out", "team/**", "team/standby:", "--no-events")
	origin.MustCLI("mirror", "run", "team/out")
	origin.MustCLI("mirror", "verify", "team/out")
	check("push mirror", standby, "team/app")

	puller := newNode()
	puller.MustCLI("remote", "add", "team/origin", origin.URL())
	puller.MustCLI("mirror", "create", "team/in", "team/origin:team/app", "team/app")
	check("pull mirror", puller, "team/app", "mirror", "run", "team/in")

	check("import from a registry", newNode(), "team/app", "import", "registry", origin.URL())
	check("import from a layout", newNode(), "team/app", "import", "layout", content.writeLayout(t), "--as", "team/app")

	edge := newNode()
	edge.MustCLI("remote", "add", "origin", origin.URL())
	check("pull-through cache", edge, "cache/team/app", "proxy", "create", "cache", "--remote", "origin", "--allow", "**")

	for _, m := range content.manifests {
		if m.tag != "" && !strings.HasSuffix(m.tag, ".sig") {
			origin.MustCLI("promote", "team/app:"+m.tag, "prod/app:"+m.tag)
		}
	}
	check("promotion", origin, "prod/app")

	origin.MustCLI("repo", "delete", "team/app", "--yes")
	if content.compare(t, origin, "team/app") == nil {
		t.Error("the deleted repository is still served")
	}
	check("restore from the trash", origin, "team/app", "repo", "restore", "team/app", "--yes")

	backup := t.TempDir() + "/backup.tar"
	origin.MustCLI("snapshot", "save", backup)
	origin.Proc.Kill()
	restored := cluster.Sibling("restored", options.ExtraYAML)
	restored.Restore(backup, "--keep-secrets")
	restored.StartFirst()
	check("restore from a backup", restored.Nodes[0], "team/app")
}
