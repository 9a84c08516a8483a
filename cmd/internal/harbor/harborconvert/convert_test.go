package harborconvert

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harbortest"
	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// recordedAt is shortly after the recordings were made.
var recordedAt = time.Date(2026, 12, 30, 0, 0, 0, 0, time.UTC)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type converted struct {
	*Result
	t *testing.T
	// text is the content of all files, with single spaces for white space.
	text string
}

// noNode is a harbor.Resolver without a node. Package cli tests the names that a node finds.
type noNode struct{}

func (noNode) ResolveUser(context.Context, *adminv1.ResolveUserRequest) (*adminv1.ResolveUserResponse, error) {
	return nil, harbor.ErrUnresolved
}

func (noNode) ResolveGroup(context.Context, *adminv1.ResolveGroupRequest) (*adminv1.ResolveGroupResponse, error) {
	return nil, harbor.ErrUnresolved
}

// convert converts a Harbor, and checks that the files can be loaded.
func convert(t *testing.T, h *harbortest.Server) converted {
	t.Helper()
	client, err := harbor.Open(t.Context(), harbor.Config{Address: h.URL, Login: remote.Login{User: harbortest.User, Password: harbortest.Password}})
	must(t, err)
	defer client.Close()
	result, err := Convert(t.Context(), client, noNode{}, recordedAt, func(int, int) {})
	must(t, err)
	c, dir := converted{Result: result, t: t}, t.TempDir()
	must(t, result.Write(dir))
	if problems := objectfile.Load([]string{dir}, objectfile.Options{KeepSecrets: true}).Problems; len(problems) > 0 {
		t.Fatal(problems)
	}
	must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		body, _ := os.ReadFile(path) // fails for directories
		c.text += strings.Join(strings.Fields(string(body)), " ")
		return err
	}))
	return c
}

// want checks that the files contain each text, or lack it if it starts with !.
func (c converted) want(texts ...string) {
	c.t.Helper()
	for _, text := range texts {
		if part, absent := strings.CutPrefix(text, "!"); strings.Contains(c.text, part) == absent {
			c.t.Errorf("expected %q in\n%s", text, c.text)
		}
	}
}

// wantNote checks the starts of all objects of a topic.
func (c converted) wantNote(topic *topic, objects ...string) {
	c.t.Helper()
	all := c.Report().Differences
	i := slices.IndexFunc(all, func(d Difference) bool { return d.Text == topic.text })
	if i < 0 || !slices.EqualFunc(all[i].Objects, objects, strings.HasPrefix) {
		c.t.Errorf("expected %q for %q in\n%s", objects, topic.text, c.Report().Text(0))
	}
}

func TestInexactConversionsAreReported(t *testing.T) {
	h := harbortest.Start(t, "main")
	c := convert(t, h)
	c.wantNote(signatures, "empty", "signed")
	c.wantNote(invalidReplication, "approved-only: the label filter")
	c.wantNote(invalidRetention, "data_science.v2: ")
	c.wantNote(protectsMore, "secure/harbor-5")
	c.wantNote(protectsExisting, "shop/harbor-4")
	c.wantNote(lostTags, "team/app:dev-1") // its image also has the tag keep-me
	c.wantNote(exemptionsEnd, "library/** until 2027-12-01")
	c.wantNote(robotLosses, "robot$push-only", "robot$system-only", "robot$team+cleaner", "robot$team+scan-only", "robot$tools")
	c.want("!team/approved-only", "tags: [v*.*]", "repositories: [shop/promoted, shop/web] tags: ['*'] except_tags: [dev-*, latest]",
		"name: library/harbor-CVE-2026-1004", "!secure/harbor-CVE-2026-1004", "!name: harbor-CVE",
		"source: upstream:base/debian target: library/debian except_tags: ['*-rc*'] schedule: 0 3 * * * overwrite: always bandwidth: 1MiB/s",
		"!webhook-secret", "!/hook/")
	if convert(t, h).text != c.text {
		t.Error("a second run wrote other files")
	}
}

func TestAccountsOfIdentityProviders(t *testing.T) {
	convert(t, harbortest.Start(t, "ldap")).want("group:Platform Team: maintainer", "user:lena: admin", "who: ['group:registry-admins', 'user:admin']")
	convert(t, harbortest.Start(t, "oidc")).want("group:/org/qa: viewer", "user:olga@example.com: admin", "who: ['group:registry-admins', 'user:admin']")
}

const firstPage = "page_size=100&page=1"

func TestUnverifiedLDAPGroupsOfOneNameGetNoRoles(t *testing.T) {
	c := convert(t, harbortest.Start(t, "v2.7"))
	c.wantNote(ambiguousGuess, "cn=developers,ou=external", "cn=developers,ou=payments")
	c.wantNote(unresolvedGroups, "cn=admins", "cn=gone", "cn=readers", "cn=shop-team")
	c.want("group:Readers: viewer", "!group:Developers", "!group:developers")
}

func TestSettingsHaveTheMeaningOfHarborsVersion(t *testing.T) {
	const imagesOnly, robotRule = "name: shop/images-only", "harbor-robot-inventory"
	h := harbortest.Start(t, "v2.7")
	c := convert(t, h)
	c.wantNote(chartMuseum, "shop")
	c.wantNote(invalidReplication, "images-only: the resource filter")
	c.wantNote(ignoredRobotProjects, "robot$inventory")
	c.wantNote(adminsReplicate, "shop/promote")
	c.want("!"+imagesOnly, "!"+robotRule, "harbor-robot-deploy", "!Notary", "!"+unknownVersion.text)
	for version, texts := range map[string][]string{
		"v2.8.0-89ef156d": {imagesOnly, "!" + robotRule},
		"v2.10.0":         {imagesOnly, robotRule},
		"custom":          {"!" + imagesOnly, "!" + robotRule, "version custom"},
	} {
		h.Set("/systeminfo", `{"with_notary":true,"harbor_version":"`+version+`"}`)
		convert(t, h).want(append(texts, "Notary")...)
	}
}

// In Harbor 2.7.4, server/middleware/security/basic_auth.go treats a failed login as anonymous, and common/security/robot/context.go
// grants public projects only together with a robot's other permissions in projects.
func TestDifferencesInPublicPullsAreReported(t *testing.T) {
	h := harbortest.Start(t, "v2.7")
	c := convert(t, h)
	c.wantNote(wrongLogins, "library")
	c.wantNote(robotsPullPublic, "robot$inventory")
	h.Set("/systeminfo", `{"harbor_version":"v2.10.0"}`)
	convert(t, h).want("!These robots can pull from public")
}

func TestFiltersAreNeverDropped(t *testing.T) {
	h := harbortest.Start(t, "main")
	h.Edit("/replication/policies?sort=id&"+firstPage, `"v\*"`, `"v?"`)
	h.Edit("/projects?"+firstPage, `\},"name":"proxy"`, `,"proxy_cache_filter_pattern":"base/a.*","proxy_cache_filter_kind":"regex"},"name":"proxy"`)
	h.Edit("/projects/3/immutabletagrules?sort=id&"+firstPage, `dev-\*|many`, "dev-?")
	c := convert(t, h)
	c.wantNote(invalidReplication, "approved-only", "push releases: the tag filter")
	c.wantNote(invalidCache, "proxy")
	c.want("!upstream:backup", "!prefix: proxy", "name: shop/harbor-4 repositories: [shop/**] tags: ['*'] move: [nobody]")
}

func TestReferenceToADeletedRetentionPolicyIsReported(t *testing.T) {
	h := harbortest.Start(t, "main")
	h.Set("/retentions/2", harbortest.InternalError)
	convert(t, h).wantNote(invalidRetention, "data_science.v2", "team: Harbor cannot read")
}

func TestReplicationOfACacheIsOmitted(t *testing.T) {
	h := harbortest.Start(t, "main")
	h.Edit("/replication/policies?sort=id&"+firstPage, `"team/\*\*"`, `"{proxy,team}/**"`)
	c := convert(t, h)
	c.wantNote(invalidReplication, "approved-only", "push releases: Pontoon does not replicate")
	c.want("!source: proxy/**", "source: team/**")
}

func TestPrivateKeyInTheDescriptionOfARobotIsOmitted(t *testing.T) {
	h := harbortest.Start(t, "main")
	h.Set("/robots?"+firstPage, `[{"id":1,"name":"robot$ci","editable":true,"description":"-----BEGIN `+`PRIVATE KEY-----"}]`)
	convert(t, h).wantNote(invalidDescription, "robot$ci")
}

func TestReplicationKeepsTheNamesAtTheTarget(t *testing.T) {
	for _, c := range []struct {
		pattern string
		levels  int
		want    string
	}{
		{"**", 0, "** ns/**"}, {"a/b/**", 1, "a/b/** ns/b/**"}, {"a/b/c", -1, "a/b/c ns/c"}, {"a/**", -1, "a/* ns/*"},
		{"**", 1, " "}, {"**", -1, " "}, {"a/**", 2, " "}, {"a/*/c", 2, " "},
	} {
		if from, to, err := route(harbor.Replication{Namespace: "ns", Flatten: &c.levels}, c.pattern); from+" "+to != c.want {
			t.Errorf("%v: got %s %s, %v", c, from, to, err)
		}
	}
}

func TestRetentionByPullsIsReported(t *testing.T) {
	h := harbortest.Start(t, "main")
	h.Edit("/retentions/2", "latestPushedK", "latestPulledN")
	c := convert(t, h)
	c.wantNote(pullRetention, "shop", "team")
	c.wantNote(lostTags, "team/app:dev-1")
}

func TestGroupsOfAFormerModeGetNoRoles(t *testing.T) {
	h := harbortest.Start(t, "oidc")
	h.Edit("/usergroups?"+firstPage, `"group_type":3,"id":1`, `"group_type":1,"id":1,"ldap_group_dn":"cn=developers,dc=example,dc=com"`)
	c := convert(t, h)
	c.want("!group:developers", "group:/org/qa")
	c.wantNote(unknownMember, "team/developers")
}

func TestChangedPrefixAndUnusualText(t *testing.T) {
	h := harbortest.Start(t, "main")
	h.Edit("/configurations", `robot\$`, "bot_")
	h.Edit("/robots?q=Level%3Dproject%2CProjectID%3D2&"+firstPage, `robot\$`, "bot_")
	h.Edit("/projects/2/webhook/policies?sort=id&"+firstPage, "Deploy hook", `\u001b[2J: #`)
	h.Edit("/projects/2/webhook/policies?sort=id&"+firstPage, "QUOTA_EXCEED", "PUSH_ARTIFACT")
	h.Edit("/projects?"+firstPage, `"name":"empty"`, `"name":"Not/Valid"`)
	c := convert(t, h)
	c.wantNote(invalidProject, "Not/Valid")
	c.want("name: team/ci description", "!\x1b", "format: slack", "!slacksecret")
}

func TestOtherFilesAreNotReplaced(t *testing.T) {
	c, dir := convert(t, harbortest.Start(t, "ldap")), t.TempDir()
	must(t, os.MkdirAll(filepath.Join(dir, SettingsDir, "mine"), 0o700))
	err := c.Write(dir)
	if _, statErr := os.Stat(filepath.Join(dir, SettingsDir, "mine")); err == nil || statErr != nil {
		t.Errorf("got %v, %v", err, statErr)
	}
}

func TestRulesThatMayNeverWorkAreReported(t *testing.T) {
	h := harbortest.Start(t, "main")
	h.Edit("/retentions/2", `"cron":"[^"]*"`, `"cron":""`)
	h.Edit("/replication/policies?sort=id&"+firstPage, `"backup"`, `"Up/"`)
	c := convert(t, h)
	c.wantNote(unscheduledRetention, "shop", "team")
	c.wantNote(needsCatalog, "library/pull-all")
	c.wantNote(invalidReplication, "approved-only", "push releases: its namespace is invalid")
}

func TestLimitsOfReplicationAreReported(t *testing.T) {
	h := harbortest.Start(t, "main")
	h.Set("/registries?sort=id&"+firstPage, `[{"id":1,"name":"dr","type":"harbor","url":"https://dr.example"}]`)
	h.Set("/replication/policies?sort=id&"+firstPage, `[{"id":1,"name":"all","dest_registry":{"id":1}}]`)
	report := convert(t, h).Report().Text(0)
	for _, want := range []string{"omit untagged images", "push to another Harbor"} {
		if !strings.Contains(report, want) {
			t.Errorf("expected %q in\n%s", want, report)
		}
	}
}
