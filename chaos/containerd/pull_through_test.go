package containerd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// TestContainerdPullsThroughByNamespace verifies that containerd pulls through the cache using the ns parameter, as a
// user who may view only the cache's prefix. Pulls keep working when the registry that the image names is down.
func TestContainerdPullsThroughByNamespace(t *testing.T) {
	up, image := peerregistry.Start(t, peerregistry.Distribution2, peerregistry.Options{}), clienttools.RandomImage(t, "image", 2, 1<<20)
	harness.Must(t, clienttools.NewCrane(t, up.DirectAddr).Push(t.Context(), image, "library/app:v1"))
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s", ExtraYAML: harness.LoopbackProxyConfig}, "ann", "bob")
	g.MustApplyRules(`rules: [{name: ann, who: ["user:ann"], role: viewer, repositories: ["hub/**"]}, {name: bob, who: ["user:bob"], role: viewer, repositories: ["library/**"]}]`)
	n, named := g.Nodes[0], up.DirectAddr
	n.MustCLI("remote", "add", "up", up.URL())
	n.MustCLI("proxy", "add", "hub", "--remote", "up", "--allow", "library/*", "--ns", named)
	hosts, daemons := t.TempDir(), clienttools.StartDaemons(t)
	harness.Must(t, os.Mkdir(filepath.Join(hosts, named), 0o755))
	harness.Must(t, os.WriteFile(filepath.Join(hosts, named, "hosts.toml"), fmt.Appendf(nil, "server = %q\n[host.%[1]q]\n  capabilities = [\"pull\", \"resolve\"]\n", n.URL()), 0o644))
	as := func(name string) clienttools.Copier {
		return clienttools.Ctr{Program: clienttools.NewProgram(t, "ctr"), Daemons: daemons, Registry: named, Flags: []string{"--hosts-dir", hosts, "--user", name + ":" + harness.User(name).Password}}
	}
	if err := as("bob").Pull(t.Context(), "library/app:v1", clienttools.NewLayout(t)); err == nil || !strings.Contains(err.Error(), "403") || up.Requests("", "") > 0 {
		t.Errorf("pull by a viewer of the unprefixed name: got %v and %d upstream requests, want 403 and none", err, up.Requests("", ""))
	}
	clienttools.ExpectPull(t, as("ann"), "library/app:v1", image)
	up.Kill()
	clienttools.ExpectPull(t, as("ann"), "library/app:v1", image)
	harness.Eventually(t, time.Minute, "the audit trail to name the repository that was read", func() error {
		out, err := n.CLI("audit", "--action", "manifest.pull", "--who", "ann")
		if err == nil && !strings.Contains(out, "hub/library/app") {
			err = fmt.Errorf("got: %s", out)
		}
		return err
	})
}
