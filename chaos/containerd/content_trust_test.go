package containerd

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// notaryConfig is the configuration in deploy/docs/admin/content-trust.md.
const notaryConfig = `{
  "server": {"http_addr": %q, "tls_cert_file": "notary.crt", "tls_key_file": "notary.key"},
  "trust_service": {"type": "local"},
  "storage": {"backend": "memory"}
}`

// startNotary starts a Notary server, and returns its address and its CA certificate.
func startNotary(t *testing.T) (addr, caPEM string) {
	ca, addr := harness.NewCA(t), harness.FreeAddr(t)
	ca.Sign("notary", &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	config := filepath.Join(ca.Dir, "server.json")
	harness.ReplaceFile(t, config, fmt.Sprintf(notaryConfig, addr))
	harness.StartProcess(t, harness.LogDir(t), "notary", nil, harness.RequireProgram(t, "notary-server"), "-config", config)
	harness.Eventually(t, 30*time.Second, "Notary to listen", func() error {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err
	})
	content, err := os.ReadFile(filepath.Join(ca.Dir, "ca.crt"))
	harness.Must(t, err)
	return addr, string(content)
}

func TestDockerContentTrustWorksWithANotaryServer(t *testing.T) {
	cluster := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s"}, "ann")
	cluster.MustApplyRules(`rules: [{name: team, who: ["user:ann"], role: developer, repositories: [team/**]}]`)
	node, ann := cluster.Nodes[0], harness.User("ann")
	notary, caPEM := startNotary(t)
	docker := clienttools.NewDocker(t, clienttools.StartDaemons(t), node.Addr)
	config := filepath.Join(docker.Home, ".docker")
	fakes.WriteFiles(t, config, map[string]string{"tls/" + notary + "/ca.crt": caPEM})
	docker.Env = append(docker.Env, "DOCKER_CONFIG="+config, "DOCKER_CONTENT_TRUST_SERVER=https://"+notary,
		"DOCKER_CONTENT_TRUST_ROOT_PASSPHRASE=root passphrase", "DOCKER_CONTENT_TRUST_REPOSITORY_PASSPHRASE=repository passphrase")
	run := func(args ...string) string {
		t.Helper()
		out, err := docker.Exec(t.Context(), args...)
		harness.Must(t, err)
		return out
	}

	signed, unsigned := node.Addr+"/team/app:v1", node.Addr+"/team/app:v2"
	run("login", "--username", ann.Name, "--password", ann.Password, node.Addr)
	harness.Must(t, docker.Load(t.Context(), clienttools.RandomImage(t, "signed", 1, 1<<10), signed))
	harness.Must(t, docker.Load(t.Context(), clienttools.RandomImage(t, "unsigned", 1, 1<<10), unsigned))
	run("trust", "sign", signed)
	run("push", unsigned)

	digest, err := harness.NewClient(node.URL()).WithAuth(ann.BasicAuth()).Resolve(t.Context(), "team/app", "v1")
	harness.Must(t, err)
	var inspected []struct {
		SignedTags []struct{ SignedTag, Digest string }
	}
	out := run("trust", "inspect", signed)
	harness.Must(t, json.Unmarshal([]byte(out), &inspected))
	if len(inspected) != 1 || len(inspected[0].SignedTags) != 1 || "sha256:"+inspected[0].SignedTags[0].Digest != digest {
		t.Fatalf("expected a signature of %s: %s", digest, out)
	}

	// Moving the tag in the registry does not change what a verifying client pulls.
	run("tag", unsigned, signed)
	run("push", signed)
	run("image", "prune", "--all", "--force")
	docker.Env = append(docker.Env, "DOCKER_CONTENT_TRUST=1")
	if out := run("pull", signed); !strings.Contains(out, digest) {
		t.Errorf("docker did not pull the signed digest %s: %s", digest, out)
	}
	if _, err := docker.Exec(t.Context(), "pull", unsigned); err == nil || !strings.Contains(err.Error(), "No valid trust data") {
		t.Errorf("pull of an unsigned tag: got %v", err)
	}
}
