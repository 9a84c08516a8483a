package docs

import (
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// applyPages are the pages whose yaml blocks are input of pontoon apply, except for a pipeline.
var applyPages = []string{"deploy/docs/admin/configuration-from-git.md", "deploy/docs/reference/apply-format.md"}

// TestTheExamplesOfApplyAreApplied previews the examples of each page on a node, with a local server in place of their hosts.
func TestTheExamplesOfApplyAreApplied(t *testing.T) {
	t.Parallel()
	options := harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s", ExtraYAML: "egress: {allow: [127.0.0.1/32]}\n"}
	server := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	node, all := harness.NewAuthCluster(t, harness.NewDirectory(t), options, "ann", "bob").Nodes[0], pages(t)
	key, err := x509.MarshalPKIXPublicKey(harness.NewCA(t).Key.Public())
	harness.Must(t, err)
	env := []string{"HUB_TOKEN=a", "DEPLOY_SIGNING_KEY=b", "DEPLOY_AUTHORIZATION=Bearer c", "PAYMENTS_ROBOT_SECRET=" + node.MustCLI("robot", "generate-secret")}
	for i, page := range applyPages {
		dir, documents := t.TempDir(), ""
		for _, block := range docpage.YAMLBlock.FindAllStringSubmatch(all[page], -1) {
			if !strings.Contains(block[1], "\njobs:") {
				documents += "---\n" + regexp.MustCompile(`https://[\w.-]+`).ReplaceAllString(block[1], server.URL)
			}
		}
		harness.ReplaceFile(t, filepath.Join(dir, "examples.yml"), documents)
		harness.ReplaceFile(t, filepath.Join(dir, "cosign.pub"), string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: key})))
		cmd := exec.CommandContext(t.Context(), harness.Binary(t), "apply", "-f", dir, "--dry-run", "--config", node.ConfigFile)
		cmd.Env = append(cmd.Environ(), env...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v\n%s", page, err, out)
		}
		if diff, _, _ := strings.Cut(strings.Replace(string(out), "warning: ", "dry run: ", 1), "dry run: "); i == 0 && !strings.Contains(all[page], "```text\n"+diff+"plan: ") {
			t.Errorf("%s does not show\n%s", page, diff)
		}
	}
}

// TestTheStepsOfConfigurationFromGitWorkInOrder runs the page's commands that read or write files, on a node.
func TestTheStepsOfConfigurationFromGitWorkInOrder(t *testing.T) {
	t.Parallel()
	options := harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s"}
	node, dir := harness.NewAuthCluster(t, harness.NewDirectory(t), options, "ann").Nodes[0], t.TempDir()
	page, secret := pages(t)[applyPages[0]], node.MustCLI("robot", "generate-secret")
	harness.Must(t, os.Mkdir(filepath.Join(dir, "registry"), 0o700))
	harness.ReplaceFile(t, filepath.Join(dir, "registry", "payments.yml"), docpage.YAMLBlock.FindStringSubmatch(page)[1])
	steps := regexp.MustCompile("pontoon (export >|apply [^`\n]*-f registry/)[^`\n]*").FindAllString(page, -1)
	if len(steps) < 4 {
		t.Fatalf("found only the steps %q", steps)
	}
	local := strings.NewReplacer("pontoon ", `"$0" --config "$1" `, "--registry registry.example.com ", "")
	for _, step := range steps {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", local.Replace(step), harness.Binary(t), node.ConfigFile)
		cmd.Env = append(cmd.Environ(), "MODE=--yes", "PAYMENTS_ROBOT_SECRET="+secret)
		cmd.Dir, cmd.Stdin = dir, strings.NewReader("y\n")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", step, err, out)
		}
	}
}
