package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harborconvert"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harbortest"
	"github.com/pontoon-registry/pontoon/meta/metatest"
)

// Requests for the project team in the recording.
const (
	harborFirstPage   = "page_size=100&page=1"
	harborTeamMembers = "/projects/2/members?" + harborFirstPage
	harborTeamRobots  = "/robots?q=Level%3Dproject%2CProjectID%3D2&" + harborFirstPage
)

// harborImport is a node, and a recorded Harbor to import into it.
type harborImport struct {
	t      testing.TB
	node   *testNode
	harbor *harbortest.Server
	dir    string
}

func newHarborImport(t testing.TB) *harborImport { return newHarborImportOf(t, "main") }

func newHarborImportOf(t testing.TB, recording string) *harborImport {
	h := &harborImport{t: t, harbor: harbortest.Start(t, recording), dir: socketDir(t)}
	h.harbor.DockerLogin()
	h.start("")
	return h
}

// start starts the node. providers are further keys of its auth section.
func (h *harborImport) start(providers string) {
	h.node = startNode(h.t, h.dir, fmt.Sprintf(`version: 0.1
http: {addr: "127.0.0.1:0", debug: {addr: none}, tls: none}
auth: {local: {requiretotp: none}, %s}
egress: {allow: [127.0.0.1/32]}
cluster: {datadir: %s/data}
`, providers, h.dir))
}

func (h *harborImport) try(line string) (string, error) {
	return h.node.run(h.t.Context(), strings.Fields(strings.NewReplacer("DIR", h.dir, "HARBOR", h.harbor.URL).Replace(line))...)
}

// want runs a command that must succeed and print the texts.
func (h *harborImport) want(line string, texts ...string) string {
	h.t.Helper()
	out, err := h.try(line)
	if err != nil {
		h.t.Fatalf("%s: %v\n%.3000s", line, err, out)
	}
	for _, text := range texts {
		if !strings.Contains(out, text) {
			h.t.Errorf("%s: expected %q in\n%.3000s", line, text, out)
		}
	}
	return out
}

func (h *harborImport) apply(set string, texts ...string) {
	h.t.Helper()
	h.want("apply -f DIR/"+set+" --source harbor-"+set+" --prune --yes", texts...)
}

func (h *harborImport) importSecrets(dump string) {
	h.t.Helper()
	must(h.t, os.WriteFile(filepath.Join(h.dir, "dump"), []byte(h.harbor.Localize(dump)), 0o600))
	h.want("import harbor credentials DIR/dump --key-file ../harbor/harbordump/testdata/secretkey")
	var printed struct{ Secrets []harborconvert.Secret }
	must(h.t, json.Unmarshal([]byte(h.want("import harbor webhook-secrets HARBOR -o json")), &printed))
	for _, s := range printed.Secrets {
		h.t.Setenv(s.Variable, s.Value)
	}
}

func (h *harborImport) recordedDump() string {
	dump, err := os.ReadFile("../harbor/harbordump/testdata/main.sql")
	must(h.t, err)
	return string(dump)
}

// wantAccess checks lines of the form "SUBJECT REPOSITORY VERB...", which list all allowed verbs.
func (h *harborImport) wantAccess(lines ...string) {
	h.t.Helper()
	for _, line := range lines {
		got := strings.Fields(line)[:2]
		for _, verb := range []string{"pull", "push", "delete", "administer"} {
			if _, err := h.try("access check " + verb + " " + got[1] + " --as " + got[0]); err == nil {
				got = append(got, verb)
			}
		}
		if strings.Join(got, " ") != line {
			h.t.Errorf("got %s, expected %s", got, line)
		}
	}
}

// push pushes an image to team/app with a robot's secret from Harbor, and returns the status.
func (h *harborImport) push(url, tag, content string) int {
	send := func(method, path, body string) int {
		req, err := http.NewRequestWithContext(h.t.Context(), method, url+"/v2/team/app/"+path, strings.NewReader(body))
		must(h.t, err)
		req.SetBasicAuth("robot$team+ci", "f1gYDMbiNW4hcA8Wp3vcWrNV6cqSM3Te")
		req.Header.Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
		res, err := http.DefaultClient.Do(req)
		must(h.t, err)
		res.Body.Close()
		return res.StatusCode
	}
	d := digest.FromString(content)
	send(http.MethodPost, "blobs/uploads/?digest="+d.String(), content)
	return send(http.MethodPut, "manifests/"+tag, metatest.Image(content))
}

func TestImportedHarborAccessFollowsRemovals(t *testing.T) {
	h := newHarborImport(t)
	h.want("import harbor HARBOR --dir DIR", "10 projects", "Allows more than Harbor")
	h.apply("access")
	h.importSecrets(h.recordedDump())
	h.apply("access", "nothing to change")
	h.wantAccess("user:alice team/a pull push delete administer", "user:bob team/a pull push delete", "user:carol team/a pull push",
		"user:dave team/a pull", "user:erin team/a pull", "user:grace team/a", "user:frank secure/a pull push delete administer",
		"anonymous shop/a pull", "anonymous team/a", "user:alice secure/a", "robot:alice secure/a pull",
		"robot:team/ci team/a pull push", "robot:team/ci secure/a", "robot:team/push-only team/a pull push", "robot:push-only team/a",
		"robot:team/full team/a pull push delete", "robot:team/cleaner team/a pull", "robot:team/denied team/a pull", "robot:team/disabled team/a",
		"robot:promote shop/a pull push", "robot:promote team/a pull", "robot:all-but-secure team/a pull", "robot:all-but-secure secure/a")

	h.want("project member add team user:grace --role viewer")
	h.want("robot create team/own --role viewer")
	h.want("robot disable team/full")
	h.harbor.Edit(harborTeamMembers, `\{"entity_id":4,.*?\},`, "")
	h.harbor.Edit(harborTeamRobots, `team\+ci"`, `team+next"`)
	h.harbor.Set("/robots?"+harborFirstPage, "[]")
	h.harbor.Edit("/projects?"+harborFirstPage, `^\[\{.*?"name":"data_science.v2".*?\},`, "[")
	h.wantAccess("user:carol data_science.v2/a pull push delete administer")
	h.want("import harbor HARBOR --dir DIR")
	h.apply("access")
	h.wantAccess("user:bob team/a", "robot:team/ci team/a", "robot:promote team/a", "user:carol data_science.v2/a", "robot:team/full team/a",
		"user:grace team/a pull", "robot:team/own team/a pull", "robot:team/next team/a pull push")

	h.harbor.Set(harborTeamMembers, "")
	if _, err := h.try("import harbor HARBOR --dir DIR"); err == nil {
		t.Error("an import without a project's members succeeded")
	}
	h.apply("access", "nothing to change")
	h.want("apply --source harbor-access --release --yes", "~ member team/user:alice: released")
}

func TestImportedHarborSettingsTakeEffect(t *testing.T) {
	h := newHarborImport(t)
	delivery, deliver := context.WithCancelCause(t.Context())
	defer deliver(nil)
	h.harbor.Others.HandleFunc("POST /hook/team", func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		deliver(fmt.Errorf("%s %s", r.Header.Get("Authorization"), body))
	})
	h.want("import harbor HARBOR --dir DIR", "team/app:dev-1\n")
	h.apply("access")
	h.importSecrets(h.recordedDump())
	h.want("import harbor webhook-secrets HARBOR", "export HARBOR_WEBHOOK_1_1_HEADERS='Authorization: Bearer webhook-secret-1'\n")
	url := h.node.url(t)
	for _, tag := range []string{"v1", "dev-1", "dev-2", "dev-3"} {
		h.push(url, tag, tag)
	}
	h.apply("settings", "repositories do not exist: ")
	h.apply("settings", "nothing to change")
	if mutable, immutable := h.push(url, "dev-3", "new"), h.push(url, "v1", "new"); mutable != http.StatusCreated || immutable != http.StatusForbidden {
		t.Fatalf("overwriting dev-3 got %d, and v1 got %d", mutable, immutable)
	}
	select {
	case <-delivery.Done():
	case <-time.After(time.Minute):
	}
	if got := fmt.Sprint(context.Cause(delivery)); !strings.HasPrefix(got, "Bearer webhook-secret-1 ") || !strings.Contains(got, "PUSH_ARTIFACT") {
		t.Errorf("the webhook got %s", got)
	}
	h.want("repo show team/app", `"quotes", <b>HTML</b>`)
	h.want("vulnerability exemption list", "CVE-2026-1004")
	h.want("export", "bytes: 10GiB", "pushes: allow", "prefix: proxy", "target: upstream:backup/**")

	// The switch disables Harbor's webhooks, and retention is activated later, in another shell.
	h.harbor.Edit("/projects/2/webhook/policies?sort=id&"+harborFirstPage, `"enabled":true`, `"enabled":false`)
	h.want("import harbor webhook-secrets HARBOR", "HARBOR_WEBHOOK_1_1_URL")
	h.want("retention run --yes")
	h.want("tag list team/app", "dev-1")
	must(t, os.Remove(filepath.Join(h.dir, "settings", "retention-inactive.yml")))
	h.apply("settings")
	h.want("retention run --yes")
	if tags := h.want("tag list team/app", "dev-2", "dev-3"); strings.Contains(tags, "dev-1") {
		t.Errorf("active retention kept dev-1:\n%s", tags)
	}

	h.want("repo update team/app --description Edited")
	h.apply("settings", "- description: Edited")
	h.harbor.Edit("/projects/team/repositories?sort=repository_id&"+harborFirstPage, `"description":"[^"]*",`, "")
	h.want("import harbor HARBOR --dir DIR")
	h.apply("settings", "- description team/app")
	h.want("repo update team/app --description Mine")
	h.apply("settings", "nothing to change")
}
