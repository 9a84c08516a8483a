package terraform

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// as returns a registry client that logs in as a user.
func (r *registry) as(user string) *harness.Client {
	return r.client.WithAuth(harness.User(user).BasicAuth())
}

// file writes a temporary YAML file, and returns its path.
func (r *registry) file(text string) string {
	path := filepath.Join(r.T.TempDir(), "input.yml")
	harness.ReplaceFile(r.T, path, text)
	return path
}

// plan returns the plan of a configuration, without the line breaks that OpenTofu adds.
func (w *workspace) plan(config string) string {
	w.t.Helper()
	w.write("main.tf", config)
	return strings.Join(strings.Fields(w.must("plan")), " ")
}

// block returns a resource with one attribute on each line.
func block(kind, name string, attributes ...string) string {
	return fmt.Sprintf("resource \"pontoon_%s\" %q {\n%s\n}\n", kind, name, strings.Join(attributes, "\n"))
}

func TestAllFrontEndsShowTheSameConsequences(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, 1, "console: {enabled: true}\n")
	r.run("project create team")
	signer := harness.NewSigner(t)
	signer.Sign(t, r.as("root"), "team/app", harness.DigestOf(r.as("root").PushTiny(t, "team/app", "signed").Manifest))
	r.as("root").PushTiny(t, "team/web", "v1")
	r.as("root").PushTiny(t, "team/web", "v2")
	w := r.newWorkspace(t, "root", "")
	console, ui := harness.NewConsoleClient(t), "https://"+r.BalancerAddr+"/ui/"
	console.Transport = r.client.HTTP.Transport
	console.WaitForPage(ui+"login", harness.LoginForm(harness.User("root")), "Log out")

	t.Log("a new signer and rule deny pulls, in the registry's policy and in a project's")
	signers := "signers: [{name: release, key: " + signer.PublicKeyFile + "}]\n"
	policy := r.file(signers + "require: [{name: signed, repositories: team/**, signed_by: release, pulls: refuse}]\n")
	denied := []string{"team/web:v1", "team/web:v2", "PULLS OF 2 OF THEM WOULD BE DENIED"}
	for prefix, flag := range map[string]string{"": "", "team/": " --project team"} {
		expectText(t, r.run("policy apply --dry-run "+policy+flag), denied...)
		expectText(t, r.run("apply --dry-run -f "+policy+flag), denied...)
		config := block("signer", "release", `name = "`+prefix+`release"`, `key = file("`+signer.PublicKeyFile+`")`) +
			block("signature_rule", "signed", `name = "`+prefix+`signed"`, `repositories = ["team/**"]`, `pulls = "refuse"`,
				`signed_by = [pontoon_signer.release.name]`)
		expectText(t, w.plan(config), denied...)
	}
	r.run("policy apply --yes --project team " + r.file(signers+"require: []\n"))
	form := url.Values{
		"form": {"save-signature-rule"}, "preview": {"1"},
		"seen": {formFingerprint(t, console, ui+"projects/team/policies/signature-rule")},
		"name": {"signed"}, "repositories": {"team/**"}, "signers": {"release"}, "deny_pulls": {"on"},
	}
	for _, text := range denied[:2] {
		harness.Must(t, console.CheckPage(ui+"projects/team/policies/signature-rule", form, text))
	}

	t.Log("a pruned signer no longer lets its images pass")
	r.run("apply --yes -f " + policy)
	rotated := r.file(replace(t, readFile(t, policy), "release", "next", signer.PublicKeyFile, harness.NewSigner(t).PublicKeyFile))
	for _, command := range []string{"policy apply --dry-run ", "apply --dry-run --prune -f "} {
		expectText(t, r.run(command+rotated), "team/app:signed", "PULLS OF 3 OF THEM")
	}

	t.Log("a keep rule matches nothing")
	const keepRule = "rules:\n- {name: releases, repositories: [team/web, team/wbe], tags: V*, keep: always}\n"
	rules := r.file(keepRule + "- {name: rest, repositories: team/web, tags: '*', delete: now}\n")
	keep := block("retention_rule", "releases", `name = "team/releases"`, `repositories = ["team/web", "team/wbe"]`, `tags = ["V*"]`,
		`keep = { always = true }`)
	rest := block("retention_rule", "rest", `name = "team/rest"`, `repositories = ["team/web"]`, `tags = ["*"]`,
		`delete = { after = "now" }`, "# order")
	deleted := []string{
		"team/web:v1", "team/web:v2", "no tag remains in", "rule releases matches no tag", "team/wbe matches no repository",
	}
	expectText(t, r.run("retention update --dry-run --project team "+rules), deleted...)
	expectText(t, r.run("apply --dry-run -f "+rules), deleted...)
	expectText(t, w.plan(keep+rest), deleted...)
	w.write("main.tf", keep)
	w.must("apply", "-auto-approve")
	for _, text := range deleted {
		harness.Must(t, console.CheckPage(ui+"retention/rule?preview=1&name=rest&patterns=team/**&tags=*&after=0", nil, text))
	}

	t.Log("a keep rule of the same plan keeps the tags, until it is removed")
	corrected := replace(t, keep+rest, "V*", "v*", "# order", "depends_on = [pontoon_retention_rule.releases]")
	if plan := w.plan(corrected); strings.Contains(plan, "would delete") {
		t.Errorf("the plan ignores the keep rule: %s", plan)
	}
	w.must("apply", "-auto-approve")
	expectText(t, w.plan(rest), deleted[:3]...)
}

// formFingerprint returns the fingerprint that a console form must be submitted with.
func formFingerprint(t *testing.T, console harness.ConsoleClient, address string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
	harness.Must(t, err)
	res, err := console.Do(req)
	harness.Must(t, err)
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	harness.Must(t, err)
	_, rest, _ := strings.Cut(string(page), `name="seen" value="`)
	seen, _, _ := strings.Cut(rest, `"`)
	return seen
}

func TestAPlanRejectsInvalidValues(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, 1, "")
	invalid := []string{
		block("project", "name", `name = "Team"`),
		block("member", "role", `project = "PROJECT"`, `subject = "user:ann"`, `role = "boss"`),
		block("member", "subject", `project = "team"`, `subject = "ann"`, `role = "viewer"`),
		block("robot", "role", `name = "PROJECT/ci"`, `role = "boss"`),
		block("access_rule", "role", `name = "r"`, `who = ["group:PROJECT"]`, `role = "boss"`, `repositories = ["PROJECT/**"]`),
		block("retention_schedule", "schedule", `project = "PROJECT"`, `schedule = "nightly"`),
		block("immutable_tags", "tags", `name = "PROJECT/releases"`, `tags = ["v[0-9"]`),
		block("retention_rule", "tags", `name = "PROJECT/r"`, `repositories = ["PROJECT/**"]`, `tags = ["a b"]`, `keep = { always = true }`),
		block("mirror", "schedule", `name = "PROJECT/m"`, `source = "team/**"`, `target = "peer:"`, `schedule = "nightly"`),
		block("signer", "key", `name = "release"`, `key = "-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n"`),
	}
	w := r.newWorkspace(t, "root", block("project", "team", `name = "team"`))
	for _, project := range []string{"${pontoon_project.team.name}", "${pontoon_project.team.id}"} { // the ID is unknown
		config := strings.ReplaceAll(strings.Join(invalid, ""), "PROJECT", project)
		w.write("invalid.tf", config)
		w.expectFailure("plan", slices.Collect(maps.Keys(each(config, "")))...)
	}
}

func TestADestroyWithoutRefreshAcceptsInvalidValues(t *testing.T) {
	t.Parallel()
	config := block("project", "team", `name = "team"`) +
		block("immutable_tags", "releases", `name = "${pontoon_project.team.name}/releases"`, `tags = ["v*"]`)
	w := newRegistry(t, 1, "").newWorkspace(t, "root", config)
	w.apply(each(config, "created"))
	w.write("main.tf", replace(t, config, "v*", "v[0-9"))
	w.expectFailure("destroy -auto-approve", "tags:")
	expectText(t, w.must("destroy", "-auto-approve", "-refresh=false"), "2 destroyed")
}

func TestAFailedChangeKeepsTheRulesOfAProject(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, 1, "")
	config := `resource "terraform_data" "later" { input = "first" }` + "\n" + block("project", "team", `name = "team"`) +
		block("member", "ann", `project = pontoon_project.team.name`, `subject = "user:ann"`, `role = "admin"`) +
		block("quota", "team", `project = pontoon_project.team.name`, `bytes = "1GiB"`) +
		block("immutable_tags", "releases", `name = "${pontoon_project.team.name}/old"`, `tags = ["v*"]`)
	w := r.newWorkspace(t, "root", config)
	if plan := w.apply(each(config, "created")); strings.Contains(plan, "Warning") {
		t.Errorf("a correct plan has a warning:\n%s", plan)
	}
	r.as("root").PushTiny(t, "team/app", "v1")
	r.run("project immutable add team other --tags stable")
	before := r.run("export")
	for _, c := range []struct {
		command, want string
		edits         []string
	}{
		{"apply", "tags:", []string{"/old", "/new", "v*", "v[0-9"}},
		{"apply", "tags:", []string{"/old", "/new", `"v*"`, "terraform_data.later.output", "first", "v[0-9"}},
		{"apply", "already exists", []string{"/old", "/other"}},
		{"apply", "teem: not found", []string{"${pontoon_project.team.name}/old", "teem/old"}},
		{"apply", "is not empty", []string{`name = "team"`, `name = "squad"`}},
		{"destroy", "is not empty", nil},
	} {
		w.write("main.tf", replace(t, config, c.edits...))
		w.expectFailure(c.command+" -auto-approve", c.want)
		if got := r.run("export"); got != before {
			t.Fatalf("after %s with %q, the export is\n%s\nwant\n%s", c.command, c.edits, got, before)
		}
	}
	expectText(t, w.plan(replace(t, config, "/old", "/new", "v*", "V*")), "tags that lose protection", "team/app:v1")
	w.write("main.tf", replace(t, config, "/old", "/new"))
	w.apply(map[string]string{"pontoon_immutable_tags.releases": "updated"})
	if got := r.run("export"); got != replace(t, before, "old", "new") {
		t.Errorf("after the renaming, the export is\n%s", got)
	}
}

func TestAnAuditorGetsThePlanOfAnAdmin(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, 1, "")
	r.run("project create team", "project member add team user:bob --role auditor")
	config := block("remote", "peer", `name = "team/peer"`, `url = "https://`+r.BalancerAddr+`/"`, `user = "u"`, `password = "secret"`) +
		block("mirror", "dr", `name = "team/dr"`, `source = "team/**"`, `target = "${pontoon_remote.peer.name}:"`, `paused = true`) +
		block("webhook", "deploy", `name = "team/deploy"`, `url = "https://`+r.BalancerAddr+`/hook"`)
	r.as("root").PushTiny(t, "team/app", "v1")
	w := r.newWorkspace(t, "root", config)
	w.apply(each(config, "created"))
	w.env = append(w.env, "PONTOON_USERNAME=bob", "PONTOON_PASSWORD="+harness.User("bob").Password)
	w.expectEmptyPlan()
	config += block("retention_rule", "all", `name = "team/all"`, `repositories = ["team/**"]`, `tags = ["*"]`, `delete = { after = "now" }`)
	expectText(t, w.plan(config), "1 to add, 0 to change", "would delete 1 of 1 tags (team/app:v1)")
	w.write("main.tf", replace(t, config, `["*"]`, `["a b"]`))
	w.expectFailure("plan", "Cannot create pontoon_retention_rule team/all")
}

func TestAUserAppliesAgainAfterADestroy(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, 1, "projects: {creators: ['user:ann']}\n")
	config := block("project", "shop", `name = "shop"`) + block("robot", "ci", `name = "${pontoon_project.shop.name}/ci"`, `role = "viewer"`)
	w := r.newWorkspace(t, "ann", config)
	for range 2 {
		w.apply(each(config, "created"))
		w.must("destroy", "-auto-approve")
	}
}
