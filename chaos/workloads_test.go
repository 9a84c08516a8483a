package chaos

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

// standIn is the configuration of a page with further entries, and this server as the issuer of each.
func (s *jobIssuers) standIn(m *manual, further ...string) string {
	keys, err := json.Marshal(s.keys())
	must(s.t, err)
	var c map[string]map[string][]map[string]any
	must(s.t, yaml.Unmarshal([]byte(m.block("auth:", "/etc/pontoon/kubernetes.json", m.save("keys.json", string(keys)))), &c))
	for _, name := range further {
		c["auth"]["oidc"] = append(c["auth"]["oidc"], map[string]any{"name": name, "audience": jobAudience})
	}
	for _, entry := range c["auth"]["oidc"] {
		entry["issuer"] = fmt.Sprint(s.URL, "/", entry["name"])
	}
	text, err := yaml.Marshal(c)
	must(s.t, err)
	return string(text)
}

// pushLine is a command that pushes with the login that is stored.
func pushLine(t *testing.T, host string) string {
	return fmt.Sprintf("%s push %s %s/shop/app:v1", need(t, "crane"), freshImage(t, "app", 1, 100).dir, host)
}

// pipeline is the page about workloads, on three nodes that have no htpasswd file.
type pipeline struct {
	*manual
	*deployment
	issuers *jobIssuers
	door    *registry
}

func TestThePageAboutWorkloadsIsExecuted(t *testing.T) {
	t.Parallel()
	p := pipeline{issuers: newJobIssuers(t), manual: readManual(t, "admin/auth/workloads", "https://", "http://", "docker login", "crane auth login",
		"--audience "+jobAudience, "--audience "+jobAudience, `"`+jobAudience, `"`+jobAudience)}
	p.deployment = newDeployment(t, newDirectory(t), options{extra: p.issuers.standIn(p.manual, "hangs", "lies", "dies")})
	p.door = at(p.url())
	p.on(p.nodes[0], p.balancer)
	p.save("access.yml", p.block("robots:"))
	p.must(p.block("access apply"))
	p.recipes(t)
	p.strangers(t)
	p.revocations(t)
	p.outages(t)
	p.agree()
}

// step is the command in a block of YAML.
func (p pipeline) step(t *testing.T, having string, values ...string) string {
	block := p.block(having, values...)
	must(t, yaml.Unmarshal([]byte(block), new(any)))
	return regexp.MustCompile(`(printenv|pontoon) .*`).FindString(block)
}

func (p pipeline) recipes(t *testing.T) {
	s, push := p.issuers, pushLine(t, p.balancer)
	s.HandleFunc("/runner", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer runner" && r.FormValue("api-version") == "2.0" {
			fmt.Fprintf(w, `{"value": %q}`, s.token("github", "aud", r.FormValue("audience")))
		}
	})
	p.export("ACTIONS_ID_TOKEN_REQUEST_URL="+s.URL+"/runner?api-version=2.0", "ACTIONS_ID_TOKEN_REQUEST_TOKEN=runner")
	for _, lines := range []string{
		p.step(t, "permissions:"), p.step(t, "id_tokens:"),
		p.step(t, "projected:", "/run/identity/token", p.save("token", s.token("kubernetes", "aud", []string{jobAudience}))),
		"circleci() { echo " + s.token("circleci") + "; }\n" + p.block("circleci run"),
		"buildkite-agent() { echo " + s.token("buildkite") + "; }\n" + p.block("buildkite-agent"),
		p.block("curl"),
	} {
		p.export("ID_TOKEN=" + s.token("gitlab"))
		p.must(lines+"\n"+push+"\n"+p.block("logout"), "The secret was revoked")
	}
	if _, err := p.try(push); err == nil {
		t.Error("a push needs no login")
	}
	p.must(p.block("-u any") + push)
}

func (p pipeline) trade(token, flags string) (string, error) {
	return p.try(fmt.Sprintf("echo %s | pontoon login %s --id-token - --print %s", token, p.balancer, flags))
}

func (p pipeline) strangers(t *testing.T) {
	s := p.issuers
	for symptom, tokens := range map[string][]string{
		"no robot trusts its claims": {
			s.token("github", "repository_id", "740"), s.token("github", "ref", "refs/pull/1/merge"), s.token("github", "iss", s.URL+"/gitlab"),
			s.token("github", "event_name", "pull_request_target"), s.token("github", "event_name", "workflow_run"),
			s.token("gitlab", "pipeline_source", "merge_request_event"), s.token("circleci", "oidc.circleci.com/vcs-ref", "refs/heads/pull/1"),
			s.token("gitlab", "project_id", "21"), s.token("gitlab", "ref_protected", "false"),
			s.token("circleci", "oidc.circleci.com/vcs-origin", "github.com/fork/shop"), s.token("buildkite", "organization_id", "other"),
		},
		"has the audience":          {s.token("github", "aud", "another-service")},
		"which is not in auth.oidc": {s.token("github", "iss", s.URL+"/github/")},
		"expired at":                {s.token("github", "exp", time.Now().Unix()-62)},
		"is signed by no key":       {s.forged("github"), s.forged("kubernetes")},
	} {
		for _, token := range tokens {
			p.explains(p.door.takes(t, token), symptom)
		}
		_, err := p.trade(tokens[0], "")
		p.explains(err, symptom)
	}
	p.save("access.yml", p.block("robots:", `repository_id: "74"`, "repository: acme/shop"))
	_, err := p.try(p.block("access apply"))
	p.explains(err, "a stranger's token could have these claims")
}

func (p pipeline) revocations(t *testing.T) {
	p.save("access.yml", p.block("robots:", "rules:", `  - {name: other, trust: [{issuer: gitlab, claims: {namespace_id: "72"}}]}`+"\nrules:\n"+
		`  - {name: other, who: "robot:other", role: viewer, repositories: shop/**}`))
	p.must(p.block("access apply"))
	token := p.issuers.token("gitlab")
	_, err := p.trade(token, "")
	p.explains(err, "robots trust this ID token")
	out, err := p.trade(token, "--robot shop-ci --expires 1h -o json")
	must(t, err)
	var got struct {
		Username, Password string
		Until              time.Time `json:"expires_at"`
	}
	if must(t, json.Unmarshal([]byte(out), &got)); time.Until(got.Until).Round(time.Hour) != time.Hour {
		t.Errorf("--expires 1h lasts until %v", got.Until)
	}
	_, err = p.trade(token, "--robot shop-ci")
	p.explains(err, "was already exchanged")
	job := p.door.as(account{name: got.Username, password: got.Password}.basic())
	must(t, job.says(t.Context(), http.StatusOK, http.MethodGet, "/v2/"))
	p.must(p.quoted("pontoon robot revoke"))
	must(t, job.says(t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/"))
}

// outages of issuers keep nobody else out, and known keys carry on.
func (p pipeline) outages(t *testing.T) {
	s, node, waited := p.issuers, at(p.nodes[0].url()), make(chan error, 1)
	go func() { waited <- node.takes(t, s.token("hangs")) }()
	select {
	case <-s.hanging:
	case err := <-waited:
		t.Fatalf("the issuer was not asked: %v", err)
	}
	for _, name := range []string{"lies", "dies"} {
		p.explains(node.takes(t, s.token(name)), "is unavailable")
		must(t, node.takes(t, s.token("github")))
	}
	p.explains(<-waited, "is unavailable")
	p.must(p.quoted("pontoon status")+" 2>&1 || true", "lies", "names the issuer")

	began, before, forged := time.Now(), s.fetches.Load(), s.forged("github")
	for range 15 {
		p.explains(node.takes(t, forged), "is signed by no key")
	}
	if n := s.fetches.Load() - before; n > 1+int64(time.Since(began)/(10*time.Second)) {
		t.Errorf("forged tokens caused %d fetches in %v", n, time.Since(began))
	}
	s.Close()
	must(t, node.takes(t, s.token("github")))
	p.must(p.quoted("pontoon robot disable"))
	if err := node.takes(t, s.token("github")); !strings.Contains(fmt.Sprint(err), "disabled") {
		t.Errorf("a disabled robot: got %v", err)
	}
}
