package chaos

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
)

// askProvider does what a kubelet with the page's flags does before a pull. In kube, the same files meet Kubernetes' own types.
func askProvider(m *manual, image string, token func(audience string) string, annotations map[string]string) account {
	flag := func(name string) string { return m.quoted(name, name, "", "/etc/kubernetes", m.shell.home) }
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
	must(m.t, err)
	must(m.t, yaml.Unmarshal(text, &config))
	p, passed := config.Providers[0], map[string]string{}
	for _, key := range p.Token.Keys {
		passed[key] = annotations[key]
	}
	text, err = json.Marshal(map[string]any{"apiVersion": p.APIVersion, "kind": "CredentialProviderRequest", "image": image,
		"serviceAccountToken": token(p.Token.Audience), "serviceAccountAnnotations": passed})
	must(m.t, err)
	cmd := exec.CommandContext(m.t.Context(), filepath.Join(flag("--image-credential-provider-bin-dir="), p.Name), p.Args...)
	cmd.Stdin, cmd.Env = bytes.NewReader(text), []string{}
	text, err = cmd.Output()
	must(m.t, err)
	var answer struct {
		Auth map[string]struct{ Username, Password string }
	}
	must(m.t, json.Unmarshal(text, &answer))
	host, _, _ := strings.Cut(image, "/")
	return account{name: answer.Auth[host].Username, password: answer.Auth[host].Password}
}

func TestThePageAboutTheKubeletIsExecuted(t *testing.T) {
	t.Parallel()
	m, s := readManual(t, "admin/auth/kubelet"), newJobIssuers(t)
	g := newGated(t, newDirectory(t), options{first: 1, extra: s.standIn(m)}, "owner")
	door := at(g.nodes[0].url())
	image := door.as(person("owner").basic()).stock(t, "shop/app", "v1")
	g.govern(m.block("robots:", "rules:", `  - {name: web, trust: [{issuer: kubernetes, claims: {sub: "system:serviceaccount:shop:web"}}]}`+"\nrules:"))
	shipped, err := os.ReadFile("../deploy/access/kubelet-provider.yaml")
	must(t, err)
	m.save("kubelet-provider.yaml", string(shipped))
	m.must(m.block("install", "/etc/kubernetes", m.shell.home))

	name := jobAudience + "/" + image.repo
	pod := func(changes ...any) func(string) string {
		return func(audience string) string {
			return s.token("kubernetes", append(changes, "aud", []string{audience})...)
		}
	}
	pull := func(authorization string) error {
		_, err := door.as(authorization).image(t.Context(), image.repo, image.tag)
		return err
	}
	web := pod("sub", "system:serviceaccount:shop:web")
	key, robot, _ := strings.Cut(strings.Fields(m.quoted("kubectl annotate"))[4], "=")
	must(t, pull(door.bearer(t, askProvider(m, name, pod(), nil), image.repo)))
	must(t, pull(door.bearer(t, askProvider(m, name, web, map[string]string{key: robot}), image.repo)))
	for symptom, who := range map[string]account{
		"no credentials were sent":   askProvider(m, jobAudience+":5000/"+image.repo, pod(), nil),
		"no robot trusts its claims": askProvider(m, name, pod("kubernetes.io", map[string]string{"namespace": "other"}), map[string]string{key: robot}),
		"robots trust this ID token": askProvider(m, name, web, nil),
		"is signed by no key":        askProvider(m, name, func(string) string { return s.forged("kubernetes") }, nil),
	} {
		m.explains(pull(who.basic()), symptom)
	}
	m.on(g.nodes[0], g.balancer)
	eventually(t, 30*time.Second, "the audit trail to have the reason", func() error {
		pause(t.Context(), 250*time.Millisecond)
		trail, err := m.try(m.quoted("pontoon audit"))
		if err == nil && !strings.Contains(trail, "ID token") {
			return errors.New(trail)
		}
		return err
	})
}
