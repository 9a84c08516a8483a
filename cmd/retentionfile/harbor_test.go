package retentionfile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/retention"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// retain builds a Harbor rule. A pattern that starts with ! excludes.
func harborRule(template string, n int, repositories, tags string) string {
	selector := func(pattern, decoration, excludes string) string {
		if rest, ok := strings.CutPrefix(pattern, "!"); ok {
			pattern, decoration = rest, excludes
		}
		return fmt.Sprintf(`[{"kind":"doublestar","decoration":%q,"pattern":%q,"extras":"{\"untagged\":true}"}]`, decoration, pattern)
	}
	return fmt.Sprintf(`{"disabled":false,"action":"retain","template":%q,"params":{%[1]q:%d},"tag_selectors":%s,"scope_selectors":{"repository":%s}}`,
		template, n, selector(tags, "matches", "excludes"), selector(repositories, "repoMatches", "repoExcludes"))
}

func harborPolicy(rules ...string) string {
	return `{"id":3,"algorithm":"or","rules":[` + strings.Join(rules, ",\n\t") +
		`],"trigger":{"kind":"Schedule","references":null,"settings":{"cron":"0 30 2 ? * 1"}},"scope":{"level":"project","ref":1}}`
}

// kept evaluates p for four tags of team/web/app on day 100. The two newest share an image, and only the oldest was pulled.
func keptTags(p *metav1.RetentionPolicy) string {
	tags := []*retention.Tag{
		{Name: "v1", Image: "1", Revision: 1, Pushed: 10 * units.Day, Pulled: 99 * units.Day},
		{Name: "dev", Image: "2", Revision: 2, Pushed: 50 * units.Day, Pulled: retention.Never},
		{Name: "v3", Image: "3", Revision: 3, Pushed: 90 * units.Day, Pulled: retention.Never},
		{Name: "latest", Image: "3", Revision: 4, Pushed: 90 * units.Day, Pulled: retention.Never},
	}
	retention.Judge(retention.For(p, "team/web/app"), tags, 100*units.Day, func() {})
	var names []string
	for _, tag := range tags {
		if !tag.Remove {
			names = append(names, tag.Name)
		}
	}
	return strings.Join(names, " ")
}

func TestHarborPolicyDeletesUnretainedTagsInMatchingRepositories(t *testing.T) {
	const all = "v1 dev v3 latest"
	nothing := harborRule("nothing", 0, "**", "**")
	system := func(decoration string) string {
		return strings.NewReplacer(`"project"`, `"system"`, `"repository"`, `"project"`, "repoMatches", decoration).Replace(harborPolicy(harborRule("nothing", 0, "te*", "**")))
	}
	for text, want := range map[string]string{
		harborPolicy():        all,
		harborPolicy(nothing): "",
		harborPolicy(harborRule("always", 0, "", "")):                                           all,
		harborPolicy(harborRule("latestPushedK", 2, "**", "**")):                                "dev v3 latest",
		harborPolicy(harborRule("latestPushedK", 0, "**", "**")):                                "",
		harborPolicy(harborRule("latestPulledN", 1, "**", "**")):                                "v1",
		harborPolicy(harborRule("latestActiveK", 2, "**", "**")):                                "v1 v3 latest",
		harborPolicy(harborRule("nDaysSinceLastPush", 20, "**", "**")):                          "v3 latest",
		harborPolicy(harborRule("nDaysSinceLastPull", 5, "**", "**")):                           "v1",
		harborPolicy(harborRule("lastXDays", 60, "**", "**")):                                   "dev v3 latest",
		harborPolicy(harborRule("lastXDays", 213504, "**", "**")):                               all,
		harborPolicy(harborRule("always", 0, "{a,web}/**", "{v[0-2],{d,e}**}")):                 "v1 dev",
		harborPolicy(harborRule("always", 0, "!db", "!{v*,dev}")):                               "latest",
		harborPolicy(harborRule("nothing", 0, "!web/*", "**")):                                  all,
		harborPolicy(harborRule("nothing", 0, "web**", "**")):                                   all,
		harborPolicy(harborRule("always", 0, "**", "v1"), harborRule("always", 0, "**", "dev")): "v1 dev",
		harborPolicy(harborRule("always", 0, "db", "**"), nothing):                              "",
		harborPolicy(strings.Replace(nothing, "false", "true", 1)):                              all,
		system("nsMatches"):  "",
		system("nsExcludes"): all,
	} {
		if got := keptTags(parsed(t, text, "team").Policy); got != want {
			t.Errorf("kept %q, want %q, by %s", got, want, text)
		}
		if got := keptTags(parsed(t, text, "other").Policy); got != all {
			t.Errorf("the policy of another project kept %q: %s", got, text)
		}
	}
}

func TestUnsupportedHarborRulesAreRejected(t *testing.T) {
	good := harborPolicy(harborRule("latestPushedK", 7, "app", "v1"))
	for _, c := range [][3]string{
		{"v1", "v?", "v?"}, {"v1", "[^v]*", "[^v]*"}, {"v1", "{a,b", "{a,b"}, {"v1", "a,b", "a,b"}, {"app", "**/app", "**/app"},
		{"v1", strings.Repeat("{a,b}", 40), "alternatives"}, {"doublestar", "label", "label"}, {`"or"`, `"and"`, "and"},
		{"retain", "immutable", "immutable"}, {"latestPushedK", "newest", "newest"}, {":7", ":null", "has no latestPushedK"},
		{":7", `:""`, "latestPushedK"}, {":7", ":-1", "-1"}, {"disabled", "disable", "disable"}, {"0 30", "30", "six fields"}, {"0 30", "* 30", "six fields"},
		{`"tag_selectors":[`, `"tag_selectors":[{},`, "tag_selectors"},
		{`"repository":[`, `"repository":[{"kind":"doublestar","decoration":"repoMatches","pattern":"a*"},`, "must both match"},
	} {
		wantRejected(t, strings.Replace(good, c[0], c[1], 1), "team", c[2])
	}
	wantRejected(t, good, "**", "--project")
}

func TestImportReplacesOnlyItsOwnRulesAndWarnsOfDifferences(t *testing.T) {
	rule := harborRule("always", 0, "**", "v*")
	p, _ := parsed(t, harborPolicy(rule, rule), "team").Onto(nil, true)
	p, _ = parsed(t, harborPolicy(rule), "team.1").Onto(p, true)
	p.Rules = append(p.Rules, parsed(t, rulePrefix+"  delete: now\n", "").Policy.GetRules()...)
	p, warnings := parsed(t, strings.Replace(harborPolicy(rule), "0 30 2 ? * 1", "", 1), "team").Onto(p, true)
	got := p.GetSchedule()
	for _, r := range p.GetRules() {
		got += " " + r.GetName()
	}
	if got != "CRON_TZ=UTC 30 2 * * 1 harbor.team.1.1 harbor.team.1.rest-1 a harbor.team.1 harbor.team.rest-1" {
		t.Errorf("got %s", got)
	}
	for _, want := range []string{"more than Harbor", "untagged", "immutable", "one schedule", "rule a is kept"} {
		if !strings.Contains(fmt.Sprint(warnings), want) {
			t.Errorf("no %q in %q", want, warnings)
		}
	}
}
