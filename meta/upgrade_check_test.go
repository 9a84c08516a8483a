package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	raiseTo12       = `raise_version {version: 12}`
	annAdminOfAAndB = `apply_policy {sections: "rules" policy {rules {name: "r" who: "user:ann" role: "admin" repositories: ["a/**", "b/**"]}}}`
)

func keepRuleFor(repositories string) string {
	return `set_retention {policy {rules {name: "r" repositories: [` + repositories + `] tags: "*" keep_always: true}}}`
}

func ruleForTags(tags, role string) string {
	const rule = `name: "r" who: "user:ann" repositories: "**"`
	return fmt.Sprintf(`apply_policy {revision: 1 sections: "rules" policy {rules {%s tags: %q role: %q}}}`, rule, tags, role)
}

// expectUpgradeFinding checks that the only finding names these objects, or that there is none.
func (l timeline) expectUpgradeFinding(objects string) {
	l.t.Helper()
	v := l.View()
	defer v.Close()
	findings, err := v.CheckUpgrade(v.WallTime())
	closed(l.t, err)
	var got []string
	for _, f := range findings {
		names := f.Message[strings.LastIndex(f.Message, ": ")+2:]
		got = append(got, names)
	}
	if strings.Join(got, "; ") != objects {
		l.t.Errorf("got %v, want a finding for %q", findings, objects)
	}
}

func TestTheUpgradeCheckNamesAffectedObjects(t *testing.T) {
	const admin = `set_project_member {project: "a" subject: "user:ann" role: "admin"}`
	const remote, mirror = `put_remote {remote {name: "r"}}`, `create_mirror {name: "a/m" rule {repositories: "a/x" remote: "r" remote_repositories: "x"}}`
	const cache = `set_proxy {proxy {allow: "**" repositories: "a/hub/**" remote: "r"}}`
	const forbid = `open_term {term: 9 settings {grace: 1 upload_lifetime: 1 forbid_anonymous_push: true}}`
	rule := func(who, role string) string {
		return fmt.Sprintf(`apply_policy {revision: 1 sections: "rules" policy {rules {name: "r" who: %q role: %q repositories: "**"}}}`, who, role)
	}
	for name, c := range map[string]struct {
		want     string
		commands []string
	}{
		"revoked secret":       {"", []string{revokeRobotCI}},
		"secret issued again":  {"a/ci", []string{revokeRobotCI, deleteRobotCI, createRobotCI, issueTo("a/ci", "leaked", "")}},
		"shared secret":        {"b/other", []string{issueTo("b/other", "leaked", ""), revokeRobotCI}},
		"secret in an overlap": {"", []string{issueTo("a/ci", "new", "others_expire: 9000000000000000000")}},
		"reserved remote":      {"replication rule a/m, cache a/hub/**", []string{admin, remote, mirror, cache}},
		"no project admin":     {"", []string{remote, mirror, cache}},
		"registry-wide admin":  {"", []string{admin, rule("user:ann", "admin"), remote, mirror}},
		"role without account": {"user:ann", []string{admin, `note_account {subject: "user:bob" account {source: "ldap" id: "1"}}`}},
		"role with an account": {"", []string{admin, `note_account {subject: "user:ann" account {source: "ldap" id: "1"}}`}},
		"ECR login":            {"remote a/ecr", []string{admin, `put_remote {remote {name: "a/ecr" ecr {}}}`}},
		"operator's retention": {"retention rule a/r", []string{admin, keepRuleFor(`"a/**"`)}},
		"project's retention":  {"", []string{admin, byAnn + keepRuleFor(`"a/**"`)}},
		"anonymous pushes":     {"pushes to **", []string{forbid, rule("anonymous", "developer")}},
		"anonymous pulls":      {"", []string{forbid, rule("anonymous", "viewer")}},
		"deletes some tags":    {"r", []string{ruleForTags("dev-*", "maintainer")}},
		"deletes all tags":     {"", []string{ruleForTags("*", "maintainer")}},
		"pushes some tags":     {"", []string{ruleForTags("dev-*", "developer")}},
		"stored option": {`"allow_pushes" in the registry-wide policies`, []string{
			`set_verdict_policy {policy {gates {name: "g" repositories: "**" severity: SEVERITY_HIGH refuse_pulls: true allow_pushes: true}}}`}},
	} {
		t.Run(name, func(t *testing.T) {
			l := newRobotTimeline(t)
			l.do(c.commands...)
			l.expectUpgradeFinding(c.want)
			l.do(raiseTo12)
			l.expectUpgradeFinding("")
		})
	}
}

func TestTheUpgradeCheckNamesImagesUnderStricterPolicies(t *testing.T) {
	vexIn := func(body string) []*metav1.Document {
		return []*metav1.Document{{Kind: "vex", Manifest: digestOf(body).Bytes()}}
	}
	suppressed := []*metav1.Finding{{Id: "CVE-1", Severity: metav1.Severity_SEVERITY_HIGH, Vex: "not_affected", VexHonoured: true}}
	for name, c := range map[string]struct {
		want      string
		documents []*metav1.Document
		found     []*metav1.Finding
		omitted   bool
	}{
		"clean":                     {},
		"own VEX":                   {documents: vexIn("{}"), found: suppressed},
		"VEX of another repository": {want: "a/b:prod", documents: vexIn("other"), found: suppressed},
		"truncated report":          {want: "a/b:prod", omitted: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newTimeline(t)
			l.do(`raise_version {version: 9}`, l.push("ann", "prod", "{}"), l.push("ann", "unselected", "{}"), `set_scanners {scanners {name: "s"}}`,
				`set_verdict_policy {policy {`+cleanProd+`}}`)
			v := l.View()
			report := &metav1.Report{Scanner: "s", Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE, Documents: c.documents}
			steps, err := v.PlanReport("a/b", digestOf("{}"), report, c.found)
			v.Close()
			closed(t, err)
			if c.omitted {
				steps[len(steps)-1].Report.Omitted = 1
			}
			for _, step := range steps {
				l.do(fmt.Sprintf("put_report {%v}", step))
			}
			l.expectUpgradeFinding(c.want)
		})
	}
}

func TestProjectAdminsKeepTheirEarlierRetentionRules(t *testing.T) {
	for _, c := range []struct {
		version      int
		by, patterns string
		want         metav1.Kind
	}{
		{9, byAnn, `"a/**"`, metav1.Kind_KIND_UNSPECIFIED},
		{10, byAnn, `"a/**", "b/**"`, metav1.Kind_KIND_UNSPECIFIED},
		{10, "", `"a/**"`, metav1.Kind_KIND_DENIED},
		{11, "", `"a/**", "b/**"`, metav1.Kind_KIND_DENIED},
	} {
		t.Run(fmt.Sprint(c.version, c.patterns), func(t *testing.T) {
			l := newTimeline(t)
			l.do(fmt.Sprintf(`raise_version {version: %d}`, c.version), annAdminOfAAndB, c.by+keepRuleFor(c.patterns))
			restored := l.back(raiseTo12)
			change := strings.NewReplacer("{policy", "{revision: 1 policy", `tags: "*"`, `tags: "v*"`)
			l.expect(c.want, byAnn+change.Replace(keepRuleFor(c.patterns)))
			restored.expect(c.want, byAnn+change.Replace(keepRuleFor(c.patterns)))
		})
	}
}

func TestTheUpgradeCheckNamesCachesThatWillDenyPushers(t *testing.T) {
	for option, want := range map[string]string{"": "a/c/**", "deny_unscanned: true": ""} {
		l := newCacheTimeline(t)
		l.do(`set_verdict_policy {policy {gates {name: "g" repositories: "**" severity: SEVERITY_HIGH refuse_pulls: true ` + option + `}}}`)
		l.expectUpgradeFinding(want)
	}
}

func TestTheUpgradeCheckNamesPossiblePlatformsOfAPurgedIndex(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners+signedPulls)
	platform, other := c.release("platform"), c.release("other")
	c.must(c.move(c.releaseIndex(other)))
	c.must(c.revoke("IMAGE", digestOf("purged").Bytes(), ""))
	c.release("later")
	before, err := c.view().Suppose()
	c.must(err)
	before.system = &metav1.System{Version: version11}
	findings, err := before.CheckUpgrade(c.wall)
	if len(findings) != 1 || !strings.HasSuffix(findings[0].Message, ": "+app+"@"+platform.String()) {
		t.Errorf("got %v, %v", findings, err)
	}
}

func TestTheUpgradeCheckNamesSelfTagsUntilTheyArePinned(t *testing.T) {
	c := newAdmissionFixtureOfVersion(t, version11)
	index, _ := c.cosignCopy()
	if findings, err := c.view().CheckUpgrade(c.wall); !strings.Contains(fmt.Sprint(findings), "sha256-DIGEST") {
		t.Errorf("without retention rules: got %v, %v", findings, err)
	}
	c.must(c.text(`set_pin {repository: %q digest: %s name: "prod" ttl: %d}`, app, quoted(index.Bytes()), hour))
	if findings, err := c.view().CheckUpgrade(c.wall); len(findings) > 0 || err != nil {
		t.Errorf("with a pin: got %v, %v", findings, err)
	}
}

func TestTheUpgradeCheckListsManyObjectsAndItsLimitSeparately(t *testing.T) {
	got := upgradeCheck{}.findings(append(strings.Split("abcdefghijkl", ""), uncheckedImages))
	if len(got) != 2 || !strings.Contains(got[0].Advice, "policy status --failing") {
		t.Fatalf("got %v", got)
	}
	if !strings.HasSuffix(got[1].Message, "j, k, l") || !strings.HasSuffix(got[1].Summary, "j, and 2 more") {
		t.Errorf("got %#v", got[1])
	}
}
