// Package terraform tests the provider in deploy/terraform with OpenTofu and real nodes. Run it with `make terraform`.
//
// The provider is installed as the guide describes, so OpenTofu contacts no provider registry. TOFU=terraform runs the tests
// with HashiCorp's program instead.
package terraform

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

const requiredProviders = `terraform {
  required_providers {
    pontoon = { source = "terraform.local/pontoon-registry/pontoon" }
  }
}
`

// registry is a cluster with TLS behind HAProxy. It has the registry-wide admin root, and the users ann and bob.
type registry struct {
	*harness.Cluster
	node   *harness.Node
	caFile string
	client *harness.Client
}

func newRegistry(t *testing.T, nodes int, extraYAML string) *registry {
	t.Helper()
	users := filepath.Join(t.TempDir(), "htpasswd")
	harness.ReplaceFile(t, users, harness.Htpasswd(t, harness.User("root"), harness.User("ann"), harness.User("bob")))
	options := harness.Options{
		InitialNodes: nodes, TLS: true, DrainDelay: "0s",
		ExtraYAML: harness.LoopbackEgressConfig + extraYAML,
		Env:       []string{"REGISTRY_ADMIN_ALLOW=127.0.0.0/8", "REGISTRY_AUTH_HTPASSWD_REALM=test", "REGISTRY_AUTH_HTPASSWD_PATH=" + users},
	}
	r := &registry{Cluster: harness.NewCluster(t, harness.NewDirectory(t), options), caFile: filepath.Join(t.TempDir(), "ca.crt")}
	r.node = r.Nodes[0]
	harness.Must(t, r.node.ApplyFirstRules("rules:\n  - {name: root, who: ['user:root'], role: admin, repositories: ['**']}\n"))
	ca, roots := r.node.MustCLI("cluster", "ca"), x509.NewCertPool()
	harness.ReplaceFile(t, r.caFile, ca)
	roots.AppendCertsFromPEM([]byte(ca))
	r.client = harness.NewClient("https://" + r.BalancerAddr)
	r.client.HTTP.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	return r
}

// expectLogin checks whether a robot can log in with a secret.
func (r *registry) expectLogin(robot, secret string, works bool) {
	r.T.Helper()
	status := map[bool]int{true: http.StatusOK, false: http.StatusUnauthorized}[works]
	account := harness.Account{Name: robot, Password: secret}
	harness.Must(r.T, r.client.WithAuth(account.BasicAuth()).Check(r.T.Context(), status, http.MethodGet, harness.TokenPath+"?service=pontoon"))
}

// run runs commands on a node. Their words are separated by spaces.
func (r *registry) run(commands ...string) (output string) {
	r.T.Helper()
	for _, command := range commands {
		output += r.node.MustCLI(strings.Fields(command)...)
	}
	return output
}

// edit changes a rules file by hand. It prints the file with show, replaces pairs of texts, and passes the result to apply.
func (r *registry) edit(show, apply string, pairs ...string) {
	r.T.Helper()
	file := filepath.Join(r.T.TempDir(), "rules.yml")
	harness.ReplaceFile(r.T, file, replace(r.T, r.run(show), pairs...))
	r.run(apply + " " + file + " --yes")
}

// replace replaces pairs of texts, each of which must occur.
func replace(t testing.TB, text string, pairs ...string) string {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		expectText(t, text, pairs[i])
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// workspace is a folder with a configuration and its state.
type workspace struct {
	t   *testing.T
	dir string
	env []string
}

// newWorkspace initializes a configuration that logs in as user.
func (r *registry) newWorkspace(t *testing.T, user, config string) *workspace {
	t.Helper()
	home := t.TempDir()
	plugins, err := filepath.Abs(harness.RepoPath("bin/terraform-plugins"))
	harness.Must(t, err)
	if _, err := os.Stat(plugins); err != nil {
		t.Fatalf("%v: run `make terraform`", err)
	}
	harness.Must(t, os.Mkdir(filepath.Join(home, ".terraform.d"), 0o755))
	harness.Must(t, os.Symlink(plugins, filepath.Join(home, ".terraform.d/plugins")))
	outside := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // clients bypass a proxy for loopback
		t.Errorf("a program requested an external address: %s %s", r.Method, r.Host)
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(outside.Close)
	w := &workspace{t: t, dir: t.TempDir(), env: []string{
		"HOME=" + home, "HTTPS_PROXY=" + outside.URL, "HTTP_PROXY=" + outside.URL, "CHECKPOINT_DISABLE=1", "TF_INPUT=0", "TF_CLI_ARGS=-no-color",
		"PONTOON_ADDRESS=" + r.BalancerAddr, "PONTOON_CA_FILE=" + r.caFile, "PONTOON_USERNAME=" + user, "PONTOON_PASSWORD=" + harness.User(user).Password,
	}}
	if !strings.Contains(config, "required_providers") {
		w.write("providers.tf", requiredProviders)
	}
	w.write("main.tf", config)
	w.must("init")
	return w
}

func (w *workspace) write(name, text string) {
	w.t.Helper()
	harness.ReplaceFile(w.t, filepath.Join(w.dir, name), text)
}

// run returns the standard output. The error has the standard error, without the line breaks that OpenTofu adds.
func (w *workspace) run(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Minute)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, harness.RequireProgram(w.t, cmp.Or(os.Getenv("TOFU"), "tofu")), args...)
	cmd.Dir, cmd.Env, cmd.Stderr, cmd.WaitDelay = w.dir, w.env, &stderr, time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("tofu %s: %w: %s", strings.Join(args, " "), err, strings.Join(strings.Fields(stderr.String()), " "))
	}
	return string(out), err
}

func (w *workspace) must(args ...string) string {
	w.t.Helper()
	out, err := w.run(args...)
	if err != nil {
		w.t.Fatalf("%s\n%v", out, err)
	}
	return out
}

// expectFailure runs a command that must fail with each of the texts.
func (w *workspace) expectFailure(command string, texts ...string) {
	w.t.Helper()
	out, err := w.run(strings.Fields(command)...)
	if err == nil {
		w.t.Fatalf("%s succeeded:\n%s", command, out)
	}
	expectText(w.t, err.Error(), texts...)
}

func expectText(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Fatalf("%q is missing in:\n%s", part, text)
		}
	}
}

// expectEmptyPlan checks that neither a resource nor an output would change.
func (w *workspace) expectEmptyPlan(args ...string) {
	w.t.Helper()
	w.must(append([]string{"plan", "-detailed-exitcode"}, args...)...)
}

// apply saves a plan, compares its actions by resource address with want, applies it, and checks that the next plan is empty.
// It returns the text of the plan.
func (w *workspace) apply(want map[string]string) string {
	w.t.Helper()
	text, got := w.must("plan", "-out=saved"), map[string]string{}
	for _, m := range plannedAction.FindAllStringSubmatch(text, -1) {
		got[m[1]] = m[2]
	}
	if !maps.Equal(got, want) {
		w.t.Fatalf("planned %v, want %v:\n%s", got, want, text)
	}
	w.must("apply", "saved")
	w.expectEmptyPlan()
	return text
}

var plannedAction = regexp.MustCompile(`(?m)^  # (pontoon_\S+) (?:will|must) be (\w+)`)

// attributes are some of a resource's attributes.
type attributes struct {
	ID, Secret string
	ManagedBy  string `json:"managed_by"`
}

// resources returns the resources in the state, by address.
func (w *workspace) resources() map[string]attributes {
	w.t.Helper()
	var state struct {
		Resources []struct {
			Type, Name string
			Instances  []struct{ Attributes attributes }
		}
	}
	text, err := os.ReadFile(filepath.Join(w.dir, "terraform.tfstate"))
	harness.Must(w.t, errors.Join(err, json.Unmarshal(text, &state)))
	all := map[string]attributes{}
	for _, r := range state.Resources {
		all[r.Type+"."+r.Name] = r.Instances[0].Attributes
	}
	return all
}
