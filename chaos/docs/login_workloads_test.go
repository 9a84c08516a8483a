package docs

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// checkPassword logs in with the password and an arbitrary user name, and returns the error if that fails.
func checkPassword(t testing.TB, r *harness.Client, password string) error {
	return r.WithAuth(harness.Account{Name: "any", Password: password}.BasicAuth()).Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/")
}

// issuerConfig returns a guide's configuration with further OIDC entries, and with s as the issuer of every entry.
func issuerConfig(s *fakes.Issuers, m *docpage.Guide, further ...string) string {
	keys, err := json.Marshal(s.KeySet())
	harness.Must(s.T, err)
	var c map[string]map[string][]map[string]any
	harness.Must(s.T, yaml.Unmarshal([]byte(m.Block("auth:", "/etc/pontoon/kubernetes.json", m.Save("keys.json", string(keys)))), &c))
	for _, name := range further {
		c["auth"]["oidc"] = append(c["auth"]["oidc"], map[string]any{"name": name, "audience": fakes.Audience})
	}
	for _, entry := range c["auth"]["oidc"] {
		entry["issuer"] = fmt.Sprint(s.URL, "/", entry["name"])
	}
	text, err := yaml.Marshal(c)
	harness.Must(s.T, err)
	return string(text)
}

// pushLine returns a command that pushes an image with the stored login.
func pushLine(t *testing.T, host string) string {
	return fmt.Sprintf("%s push %s %s/shop/app:v1", harness.RequireProgram(t, "crane"), clienttools.RandomImage(t, "app", 1, 100).Dir, host)
}

// pipeline runs the workload identity guide on three nodes without an htpasswd file.
type pipeline struct {
	*docpage.Guide
	*harness.Cluster
	issuers *fakes.Issuers
	client  *harness.Client
}

func TestThePageAboutWorkloadsIsExecuted(t *testing.T) {
	t.Parallel()
	p := pipeline{issuers: fakes.NewIssuers(t), Guide: docpage.ReadGuide(t, "admin/auth/workloads", "https://", "http://", "docker login", "crane auth login",
		"--audience "+fakes.Audience, "--audience "+fakes.Audience, `"`+fakes.Audience, `"`+fakes.Audience)}
	p.Cluster = harness.NewCluster(t, harness.NewDirectory(t), harness.Options{ExtraYAML: issuerConfig(p.issuers, p.Guide, "hangs", "lies", "dies")})
	p.client = harness.NewClient(p.URL())
	p.OnNode(p.Nodes[0], p.BalancerAddr)
	p.Save("access.yml", p.Block("robots:"))
	p.MustRun(p.Block("access apply"))
	p.checkCIExamples(t)
	p.checkUntrustedTokens(t)
	p.revocations(t)
	p.outages(t)
	p.WaitConverged()
}

// step extracts the command from a YAML block of the guide.
func (p pipeline) step(t *testing.T, having string, values ...string) string {
	block := p.Block(having, values...)
	harness.Must(t, yaml.Unmarshal([]byte(block), new(any)))
	return regexp.MustCompile(`(printenv|pontoon) .*`).FindString(block)
}

func (p pipeline) checkCIExamples(t *testing.T) {
	s, push := p.issuers, pushLine(t, p.BalancerAddr)
	s.HandleFunc("/runner", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer runner" && r.FormValue("api-version") == "2.0" {
			fmt.Fprintf(w, `{"value": %q}`, s.Token("github", "aud", r.FormValue("audience")))
		}
	})
	p.Export("ACTIONS_ID_TOKEN_REQUEST_URL="+s.URL+"/runner?api-version=2.0", "ACTIONS_ID_TOKEN_REQUEST_TOKEN=runner")
	for _, lines := range []string{
		p.step(t, "permissions:"), p.step(t, "id_tokens:"),
		p.step(t, "projected:", "/run/identity/token", p.Save("token", s.Token("kubernetes", "aud", []string{fakes.Audience}))),
		"circleci() { echo " + s.Token("circleci") + "; }\n" + p.Block("circleci run"),
		"buildkite-agent() { echo " + s.Token("buildkite") + "; }\n" + p.Block("buildkite-agent"),
		p.Block("curl"),
	} {
		p.Export("ID_TOKEN=" + s.Token("gitlab"))
		p.MustRun(lines+"\n"+push+"\n"+p.Block("logout"), "The secret was revoked")
	}
	if _, err := p.Run(push); err == nil {
		t.Error("a push needs no login")
	}
	p.MustRun(p.Block("-u any") + push)
}

func (p pipeline) exchangeToken(token, flags string) (string, error) {
	return p.Run(fmt.Sprintf("echo %s | pontoon login %s --id-token - --print %s", token, p.BalancerAddr, flags))
}

func (p pipeline) checkUntrustedTokens(t *testing.T) {
	s := p.issuers
	for symptom, tokens := range map[string][]string{
		"no robot trusts its claims": {
			s.Token("github", "repository_id", "740"), s.Token("github", "ref", "refs/pull/1/merge"), s.Token("github", "iss", s.URL+"/gitlab"),
			s.Token("github", "event_name", "pull_request_target"), s.Token("github", "event_name", "workflow_run"),
			s.Token("gitlab", "pipeline_source", "merge_request_event"), s.Token("circleci", "oidc.circleci.com/vcs-ref", "refs/heads/pull/1"),
			s.Token("gitlab", "project_id", "21"), s.Token("gitlab", "ref_protected", "false"),
			s.Token("circleci", "oidc.circleci.com/vcs-origin", "github.com/fork/shop"), s.Token("buildkite", "organization_id", "other"),
		},
		"has the audience":          {s.Token("github", "aud", "another-service")},
		"which is not in auth.oidc": {s.Token("github", "iss", s.URL+"/github/")},
		"expired at":                {s.Token("github", "exp", time.Now().Unix()-62)},
		"is signed by no key":       {s.ForgedToken("github"), s.ForgedToken("kubernetes")},
	} {
		for _, token := range tokens {
			p.ExpectSymptom(checkPassword(t, p.client, token), symptom)
		}
		_, err := p.exchangeToken(tokens[0], "")
		p.ExpectSymptom(err, symptom)
	}
	p.Save("access.yml", p.Block("robots:", `repository_id: "74"`, "repository: acme/shop"))
	_, err := p.Run(p.Block("access apply"))
	p.ExpectSymptom(err, "a stranger's token could have these claims")
}

func (p pipeline) revocations(t *testing.T) {
	p.Save("access.yml", p.Block("robots:", "rules:", `  - {name: other, trust: [{issuer: gitlab, claims: {namespace_id: "72"}}]}`+"\nrules:\n"+
		`  - {name: other, who: "robot:other", role: viewer, repositories: shop/**}`))
	p.MustRun(p.Block("access apply"))
	token := p.issuers.Token("gitlab")
	_, err := p.exchangeToken(token, "")
	p.ExpectSymptom(err, "robots trust this ID token")
	out, err := p.exchangeToken(token, "--robot shop-ci --expires 1h -o json")
	harness.Must(t, err)
	var got struct {
		Username, Password string
		Until              time.Time `json:"expires_at"`
	}
	if harness.Must(t, json.Unmarshal([]byte(out), &got)); time.Until(got.Until).Round(time.Hour) != time.Hour {
		t.Errorf("--expires 1h lasts until %v", got.Until)
	}
	_, err = p.exchangeToken(token, "--robot shop-ci")
	p.ExpectSymptom(err, "was already exchanged")
	job := p.client.WithAuth(harness.Account{Name: got.Username, Password: got.Password}.BasicAuth())
	harness.Must(t, job.Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/"))
	p.MustRun(p.Code("pontoon robot revoke"))
	harness.Must(t, job.Check(t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/"))
}

// outages verifies that an unavailable issuer does not affect other issuers, and that cached keys keep working.
func (p pipeline) outages(t *testing.T) {
	s, node, waited := p.issuers, harness.NewClient(p.Nodes[0].URL()), make(chan error, 1)
	go func() { waited <- checkPassword(t, node, s.Token("hangs")) }()
	select {
	case <-s.Hanging:
	case err := <-waited:
		t.Fatalf("the issuer received no request: %v", err)
	}
	for _, name := range []string{"lies", "dies"} {
		p.ExpectSymptom(checkPassword(t, node, s.Token(name)), "is unavailable")
		harness.Must(t, checkPassword(t, node, s.Token("github")))
	}
	p.ExpectSymptom(<-waited, "is unavailable")
	p.MustRun(p.Code("pontoon status")+" 2>&1 || true", "lies", "names the issuer")

	began, before, forged := time.Now(), s.Fetches.Load(), s.ForgedToken("github")
	for range 15 {
		p.ExpectSymptom(checkPassword(t, node, forged), "is signed by no key")
	}
	if n := s.Fetches.Load() - before; n > 1+int64(time.Since(began)/(10*time.Second)) {
		t.Errorf("forged tokens caused %d fetches in %v", n, time.Since(began))
	}
	s.Close()
	harness.Must(t, checkPassword(t, node, s.Token("github")))
	p.MustRun(p.Code("pontoon robot disable"))
	if err := checkPassword(t, node, s.Token("github")); !strings.Contains(fmt.Sprint(err), "disabled") {
		t.Errorf("a disabled robot: got %v", err)
	}
}
