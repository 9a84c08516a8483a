package docs

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// runCredentialProvider invokes the credential provider as a kubelet with the documented flags does before a pull. Package kube
// checks the same files against the Kubernetes types.
func runCredentialProvider(m *docpage.Guide, image string, token func(audience string) string, annotations map[string]string) harness.Account {
	flag := func(name string) string { return m.Code(name, name, "", "/etc/kubernetes", m.Shell.Home) }
	var config struct {
		Providers []struct {
			Name       string
			Args       []string
			APIVersion string `yaml:"apiVersion"`
			Token      struct {
				Audience string   `yaml:"serviceAccountTokenAudience"`
				Keys     []string `yaml:"optionalServiceAccountAnnotationKeys"`
			} `yaml:"tokenAttributes"`
		}
	}
	text, err := os.ReadFile(flag("--image-credential-provider-config="))
	harness.Must(m.T, err)
	harness.Must(m.T, yaml.Unmarshal(text, &config))
	p, passed := config.Providers[0], map[string]string{}
	for _, key := range p.Token.Keys {
		passed[key] = annotations[key]
	}
	text, err = json.Marshal(map[string]any{"apiVersion": p.APIVersion, "kind": "CredentialProviderRequest", "image": image,
		"serviceAccountToken": token(p.Token.Audience), "serviceAccountAnnotations": passed})
	harness.Must(m.T, err)
	cmd := exec.CommandContext(m.T.Context(), filepath.Join(flag("--image-credential-provider-bin-dir="), p.Name), p.Args...)
	cmd.Stdin, cmd.Env = bytes.NewReader(text), []string{}
	text, err = cmd.Output()
	harness.Must(m.T, err)
	var answer struct {
		Auth map[string]struct{ Username, Password string }
	}
	harness.Must(m.T, json.Unmarshal(text, &answer))
	host, _, _ := strings.Cut(image, "/")
	return harness.Account{Name: answer.Auth[host].Username, Password: answer.Auth[host].Password}
}

func TestThePageAboutTheKubeletIsExecuted(t *testing.T) {
	t.Parallel()
	m, s := docpage.ReadGuide(t, "admin/auth/kubelet"), fakes.NewIssuers(t)
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, ExtraYAML: issuerConfig(s, m)}, "owner")
	client := harness.NewClient(g.Nodes[0].URL())
	image := client.WithAuth(harness.User("owner").BasicAuth()).PushTiny(t, "shop/app", "v1")
	g.MustApplyRules(m.Block("robots:", "rules:", `  - {name: web, trust: [{issuer: kubernetes, claims: {sub: "system:serviceaccount:shop:web"}}]}`+"\nrules:"))
	shipped, err := os.ReadFile(harness.RepoPath("deploy/access/kubelet-provider.yaml"))
	harness.Must(t, err)
	m.Save("kubelet-provider.yaml", string(shipped))
	m.MustRun(m.Block("install", "/etc/kubernetes", m.Shell.Home))

	name := fakes.Audience + "/" + image.Repo
	pod := func(changes ...any) func(string) string {
		return func(audience string) string {
			return s.Token("kubernetes", append(changes, "aud", []string{audience})...)
		}
	}
	pull := func(authorization string) error {
		_, err := client.WithAuth(authorization).PullImage(t.Context(), image.Repo, image.Tag)
		return err
	}
	web := pod("sub", "system:serviceaccount:shop:web")
	key, robot, _ := strings.Cut(strings.Fields(m.Code("kubectl annotate"))[4], "=")
	harness.Must(t, pull(client.Bearer(t, runCredentialProvider(m, name, pod(), nil), image.Repo)))
	harness.Must(t, pull(client.Bearer(t, runCredentialProvider(m, name, web, map[string]string{key: robot}), image.Repo)))
	for symptom, who := range map[string]harness.Account{
		"no credentials were sent":   runCredentialProvider(m, fakes.Audience+":5000/"+image.Repo, pod(), nil),
		"no robot trusts its claims": runCredentialProvider(m, name, pod("kubernetes.io", map[string]string{"namespace": "other"}), map[string]string{key: robot}),
		"robots trust this ID token": runCredentialProvider(m, name, web, nil),
		"is signed by no key":        runCredentialProvider(m, name, func(string) string { return s.ForgedToken("kubernetes") }, nil),
	} {
		m.ExpectSymptom(pull(who.BasicAuth()), symptom)
	}
	m.OnNode(g.Nodes[0], g.BalancerAddr)
	harness.Eventually(t, 30*time.Second, "the audit trail to have the reason", func() error {
		harness.Sleep(t.Context(), 250*time.Millisecond)
		trail, err := m.Run(m.Code("pontoon audit"))
		if err == nil && !strings.Contains(trail, "ID token") {
			return errors.New(trail)
		}
		return err
	})
}
