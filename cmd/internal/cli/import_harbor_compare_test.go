package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harborcompare"
)

// cutOverRig also imports dumps and compares. output collects everything that commands have printed.
type cutOverRig struct {
	*testing.T
	*harborImport
	output string
	// known are the differences of the last comparison.
	known []string
}

const harborKeyFile = "../harbor/harbordump/testdata/secretkey"

func newCutOverRig(t *testing.T, recording string) *cutOverRig {
	return &cutOverRig{T: t, harborImport: newHarborImportOf(t, recording)}
}

func (r *cutOverRig) pipe(input, command string) (out string, err error) {
	var stdout, stderr syncBuffer
	args := append(strings.Fields(strings.NewReplacer("HARBOR", r.harbor.URL, "DIR", r.dir).Replace(command)), "--config", r.node.config)
	err = run(r.Context(), args, stdio{strings.NewReader(input), &stdout, &stderr})
	r.output += fmt.Sprint(stdout.String(), stderr.String(), err)
	return stdout.String(), err
}

// expect runs a command, and checks its exit code, and that its output or error matches a pattern.
func (r *cutOverRig) expect(input, command string, code int, pattern string) {
	r.Helper()
	out, err := r.pipe(input, command)
	if err != nil {
		out += errorMessage(err)
	}
	if exitCode(err) != code || !regexp.MustCompile(pattern).MatchString(out) {
		r.Errorf("%s: got exit code %d, want %d and %q:\n%s", command, exitCode(err), code, pattern, out)
	}
}

func (r *cutOverRig) do(commands ...string) {
	r.Helper()
	for _, command := range commands {
		r.expect("", command, exitOK, "")
	}
}

func (r *cutOverRig) applyAccess() {
	r.Helper()
	r.do("import harbor HARBOR --dir DIR/files", "apply -f DIR/files/access --source harbor-access --yes")
}

func (r *cutOverRig) dump(name string) string {
	data, err := os.ReadFile("../harbor/harbordump/testdata/" + name + ".sql")
	must(r, err)
	return r.harbor.Localize(string(data))
}

// wantNew compares the registries. The differences that the last comparison did not have must match the patterns, in order.
func (r *cutOverRig) wantNew(flags string, patterns ...string) (report harborcompare.Report) {
	r.Helper()
	out, err := r.pipe("", "import harbor compare HARBOR -o json "+flags)
	if json.Unmarshal([]byte(out), &report) != nil || exitCode(err) != min(report.Total+len(report.Unverified), 1) {
		r.Fatalf("got %v: %s", err, out)
	}
	var all, added []string
	for _, d := range slices.Concat(report.Differences, report.Unverified) {
		line := fmt.Sprintf("%s %s: %s / %s", d.Kind, d.Name, orDash(d.Harbor), orDash(d.Pontoon))
		all = append(all, line)
		if !slices.Contains(r.known, line) {
			added = append(added, line)
		}
	}
	r.known = all
	got, want := strings.Join(added, "\n"), strings.Join(patterns, "\n")
	if !regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*") + "$").MatchString(got) {
		r.Errorf("got the differences\n%s\nwant\n%s", got, want)
	}
	return report
}

func TestHarborComparisonFindsPlantedAccessDifferences(t *testing.T) {
	r := newCutOverRig(t, "main")
	r.applyAccess()
	r.expect("", "import harbor compare HARBOR --only access", exitFailure, `login-missing +robot:team/ci \(robot\$team\+ci\)`)
	r.expect(r.dump("main"), "import harbor credentials -", exitOK, "33 imported")
	const flags = "--only access --exclude-project open --exclude-project store --exclude-account robot$promote"
	r.wantNew(flags, "permission-missing robot:push-only: push team/** / -") // no role allows only pushes

	r.do("robot disable k8s", "robot rotate team/ci", "robot delete team/cleaner --yes", "robot enable team/disabled",
		"robot rotate team/expired", "user reset alice", "user create zoe", "project member remove secure user:bob",
		"project member add team user:dave --role developer", "project member add signed group:sre --role viewer",
		"robot create new --role developer --repositories shop/web --tags dev-*")
	r.harbor.Edit("/robots?q=Level%3Dproject%2CProjectID%3D3&"+harborFirstPage, `"expires_at":-1`, `"expires_at":4102444800`)
	report := r.wantNew(flags,
		"login-revoked robot:k8s: can log in / disabled",
		"login-revoked robot:team/ci: can log in / credential is retired",
		"login-revoked robot:team/cleaner: can log in / credential is retired",
		"login-revoked user:alice: can log in / credential is retired",
		"permission-missing robot:team/cleaner: pull team/** / -",
		"permission-missing user:bob: pull secure/** / -",
		"login-different robot:shop/ci: expires 2100-01-01T00:00:00Z / never expires",
		"login-extra robot:new: - / can log in",
		"login-extra robot:team/disabled: disabled / can log in",
		"login-extra robot:team/expired: expired / can log in",
		"login-extra user:zoe: - / can log in",
		"permission-extra group:sre: - / pull signed/**",
		"permission-extra robot:new: - / push some tags to shop/web",
		"permission-extra user:dave: - / push team/**")
	if got := fmt.Sprint(report.NewSecrets); got != "[robot:new robot:team/ci robot:team/expired]" {
		t.Errorf("got new secrets of %s", got)
	}

	r.do("robot rotate shop/ci --overlap 7d")
	r.wantNew(flags, "login-revoked robot:shop/ci: expires 2100-01-01T00:00:00Z / expires …")

	r.do("project member add team user:bob --role admin", "project member add team user:alice --role developer")
	r.wantNew(flags,
		"permission-missing user:alice: administer team/** / -",
		"permission-missing user:alice: delete team/** / -",
		"permission-extra user:bob: - / administer team/**")

	// A permission of all accounts is one difference.
	r.do("project update library --visibility private", "project update empty --visibility public",
		"project member add signed everybody --role viewer")
	r.wantNew(flags,
		"permission-missing anonymous: pull library/** / -",
		"permission-extra anonymous: - / pull empty/**",
		"permission-extra everybody: - / pull signed/**")

	r.harbor.Set("/projects/2/members?"+harborFirstPage, "<html>")
	r.expect("", "import harbor compare HARBOR --retry-timeout 0 "+flags, exitUnavailable, "^read Harbor's accounts")
}

func TestHarborComparisonWithoutDirectoryAndWithSecondFactors(t *testing.T) {
	r := newCutOverRig(t, "ldap")
	r.applyAccess()
	r.expect(r.dump("ldap"), "import harbor credentials -", exitOK, "\n2 imported")
	const lastLine = `(?s)login-missing +ldap_auth.*permission-missing +group:cn=developers.*` +
		`unverified +user:lena .*auth.ldap is not configured.*differences, 6 not verified\n$`
	r.expect("", "import harbor compare HARBOR --only access", exitFailure, lastLine)

	// Registry clients cannot use a password that needs a second factor.
	config, err := os.ReadFile(r.node.config)
	must(t, err)
	must(t, r.node.shutDown(t))
	r.node = startNode(t, r.dir, strings.Replace(string(config), "requiretotp: none", "requiretotp: all", 1))
	r.expect("", "import harbor compare HARBOR --only access", exitFailure, "login-revoked +user:admin +can log in +needs a second factor")
}

func TestHarborComparisonFindsPlantedImageDifferences(t *testing.T) {
	r := newCutOverRig(t, "main")
	const images = "import layout ../harbor/harborcompare/testdata/images.tar.gz"
	r.do(images)
	const repositories = "/projects/team/repositories?sort=repository_id&" + harborFirstPage
	r.harbor.Set("/projects?"+harborFirstPage, `[{"project_id":2,"name":"team"}]`)
	r.harbor.Set(repositories, `[{"id":1,"name":"team/app"},{"id":2,"name":"team/multi"}]`)
	r.expect("", "import harbor compare HARBOR --only images", exitOK, "^compared 17 tags, 16 manifests: 0 differences, 0 not verified")

	const policies = `vulnerability_policies:
  - {name: closed, repositories: team/**, tags: v1, severity: high, pushes: allow, pulls: deny, unscanned: deny}
  - {name: open, repositories: team/**, severity: high, pushes: allow, pulls: deny}
  - {name: warning, repositories: team/**, severity: high, pushes: allow, unscanned: deny}
`
	r.expect(policies, "apply -f - --yes", exitOK, "")
	r.wantNew("--only images", "scan-missing team/app:v1: - / policy closed denies pulls", "scan-missing team/multi:v1: …")

	r.do("tag delete team/app:dev-2 --yes", "promote team/app:v1 team/app:dev-3", "promote team/app:v1 team/app:new",
		"promote team/app:dev-4 team/multi:other", "promote team/app:dev-4 team/copy:v1",
		"manifest delete team/app@sha256:def4fc09136bb6fdfdd89303b78283d7616c69beeb065e7255b6dd63f1ac30ac --yes") // an untagged SBOM
	r.harbor.Edit(repositories, `\]`, `,{"id":3,"name":"team/backend/api/server"}]`)
	r.harbor.Edit("/projects?"+harborFirstPage, `\]`, `,{"project_id":7,"name":"empty","registry_id":1}]`)
	r.wantNew("--only images",
		"cache-different empty: pull-through cache / -",
		"repository-missing team/backend/api/server: 2 tags, 1 manifest / -",
		"tag-missing team/app:dev-2: sha256:… / -",
		"manifest-missing team/app@sha256:…: present / -",
		"tag-different team/app:dev-3: sha256:… / sha256:…",
		"repository-extra team/copy: - / 1 tag, 1 manifest",
		"tag-extra team/app:new: - / sha256:…",
		"tag-extra team/multi:other: - / sha256:…",
		"manifest-extra team/multi@sha256:…: - / present")

	r.expect(strings.Replace(policies, "tags: v1, ", "", 1), "apply -f - --yes", exitOK, "")
	r.expect("", "import harbor compare HARBOR --only images", exitFailure, "scan-missing +team/app@sha256:")
}

func TestHarborComparisonDoesNotVerifyCachedImages(t *testing.T) {
	r := newCutOverRig(t, "main")
	r.do("remote create up HARBOR")
	r.expect("caches: [{prefix: hub, remote: up, allow: '**'}]", "apply -f - --yes", exitOK, "")
	const repositories = "/projects/hub/repositories?sort=repository_id&" + harborFirstPage
	r.harbor.Set("/projects?"+harborFirstPage, `[{"project_id":2,"name":"hub","registry_id":1}]`)
	r.harbor.Set(repositories, "[]")
	r.wantNew("--only images")
	r.harbor.Set(repositories, `[{"id":1,"name":"hub/db"}]`)
	r.wantNew("--only images", "unverified hub: cached images / …pontoon import registry…")
}

// Each project has five robots, and half of the projects are public. The mock fails the test on any request beyond the lists of
// each project. The default size needs two pages of Pontoon's lists; set HARBOR_PROJECTS for more.
func TestHarborComparisonOfManyRobots(t *testing.T) {
	count, err := strconv.Atoi(cmp.Or(os.Getenv("HARBOR_PROJECTS"), "201"))
	must(t, err)
	r := newCutOverRig(t, "ldap")
	r.harbor.Edit("/configurations", "ldap_auth", "db_auth")
	r.harbor.Set("/users?"+harborFirstPage, "[]")
	var projects, rows, projectSpecs, robotSpecs []string
	for id := 100; id < 100+count; id++ {
		var robots []string
		projects = append(projects, fmt.Sprintf(`{"project_id":%d,"name":"p%[1]d","metadata":{"public":"%t"}}`, id, id%2 == 0))
		projectSpecs = append(projectSpecs, fmt.Sprintf("{name: p%d, visibility: %s}", id, []string{"public", "private"}[id%2]))
		for n := id * 5; n < id*5+5; n++ {
			robots = append(robots, fmt.Sprintf(`{"id":%d,"name":"robot$p%d+r%[1]d","level":"project","editable":true,"expires_at":-1,
				"permissions":[{"kind":"project","namespace":"p%[2]d","access":[{"resource":"repository","action":"push"}]}]}`, n, id))
			rows = append(rows, fmt.Sprintf("%d\tp%d+r%[1]d\t\t%[2]d\t-1\tf\t\t\tt\t%032[1]d\t%032[1]d\t-1\t1\tlocal\n", n, id))
			robotSpecs = append(robotSpecs, fmt.Sprintf("{name: p%d/r%d, role: developer}", id, n))
		}
		r.harbor.Set(fmt.Sprintf("/projects/%d/members?%s", id, harborFirstPage), "[]")
		r.harbor.Set(fmt.Sprintf("/robots?q=Level%%3Dproject%%2CProjectID%%3D%d&%s", id, harborFirstPage), "["+strings.Join(robots, ",")+"]")
	}
	for i := 0; i <= count; i += 100 {
		r.harbor.Set(fmt.Sprint("/projects?page_size=100&page=", i/100+1), "["+strings.Join(projects[i:min(i+100, count)], ",")+"]")
	}
	file := fmt.Sprintf("remove_initial_rule: true\nprojects: [%s]\nrobots: [%s]\n",
		strings.Join(projectSpecs, ","), strings.Join(robotSpecs, ","))
	r.expect(file, "apply -f - --yes --force", exitOK, "")
	dump := regexp.MustCompile(`1\tteam\+ci.*\n`).ReplaceAllString(r.dump("ldap"), strings.Join(rows[1:], ""))
	begin := time.Now()
	r.expect(dump, "import harbor credentials -", exitOK, fmt.Sprint(5*count, " imported"))
	imported := time.Now()
	r.wantNew("--only access --exclude-account admin",
		"login-missing robot:p100/r500: can log in / no imported credential")
	t.Logf("%d robots: import %v, comparison %v", 5*count, imported.Sub(begin), time.Since(imported))
}
