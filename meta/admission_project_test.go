package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ownSigner returns a project's policy that requires the signer ci, with the given key, for the tag prod.
func ownSigner(project, key string) string {
	return fmt.Sprintf(`signers {name: "ci" key {pem: %q}} requirements {name: "r" repositories: "%s/**" tags: "prod*" signers: "ci"} `, key, project)
}

func (c *admissionFixture) setOwn(project, text string) error {
	old, _ := c.view().ProjectPolicy(project)
	return c.text(`set_project_policy {project: %q revision: %d policy {%s}}`, project, old.GetRevision(), text)
}

// verifyAs stores the result of verifying an image whose signatures were all made with one key. If target is set, it uses
// the signers of that project.
func (c *admissionFixture) verifyAs(key, repository, target string, d Digest) {
	c.Helper()
	v, verdict := c.view(), &metav1.Verdict{}
	signers, _ := v.SignersOf(repository)
	if target != "" {
		signers, _ = v.ProjectSigners(target)
	}
	signatures, _ := v.signatures(repository, d)
	for _, signature := range signatures {
		verdict.Seen = append(verdict.Seen, signature.Bytes())
	}
	for _, s := range signers {
		verdict.Signers = append(verdict.Signers, SignerID(s))
		j := &metav1.Judgement{Manifest: signatures[0].Bytes(), Result: metav1.SignatureResult_SIGNATURE_RESULT_UNTRUSTED, Reason: "for " + s.GetName()}
		if s.GetKey().GetPem() == key {
			j.Signer, j.Signature, j.Keys, j.Result = SignerID(s), sumOf(key+string(d)), [][]byte{sumOf(key)}, metav1.SignatureResult_SIGNATURE_RESULT_VALID
		}
		verdict.Judgements = append(verdict.Judgements, j)
	}
	c.must(c.do(&metav1.Command{Kind: &metav1.Command_PutVerdict{PutVerdict: &metav1.PutVerdict{Repository: repository, Digest: d.Bytes(), Verdict: verdict, Project: target}}}))
}

func (c *admissionFixture) signedWith(key string) Digest {
	d := c.image(key)
	c.sign(d, key)
	c.verifyAs(key, app, "", d)
	return d
}

func (c *admissionFixture) withUsers() (as func(user string)) {
	c.must(c.text(`apply_policy {end_initial: true sections: "rules" policy {rules {name: "root" who: "user:root" role: "admin" repositories: "**"}
		rules {name: "lead" who: "user:lead" role: "admin" repositories: "a/**"}}}`))
	return func(user string) { c.by = &metav1.Actor{Subject: "user:" + user} }
}

func TestProjectRulesApplyToMovesAndPullsInTheirProjectOnly(t *testing.T) {
	c := newAdmissionFixture(t, "")
	early := c.image("early")
	c.must(c.put(app, early, "prod-0"))
	c.must(c.setOwn("a", strings.Replace(ownSigner("a", "team"), `signers: "ci"`, `signers: "ci" refuse_pulls: true`, 1)))
	c.expect(c.move(early), "denied", "signature policy a/r", "by a/ci")
	c.pulls("prod-0", early, "denied")
	c.must(c.move(c.signedWith("team")))
	for _, repository := range []string{"a", "ab/app", "b/app"} {
		c.must(c.put(repository, early, "prod"))
	}
	c.must(c.setOwn("a", cleanProd))
	c.expect(c.move(c.scan(c.image("holed"), vulnerability("CVE-1", "high", ""))), "denied", "vulnerability policy a/g")
	c.must(c.text(`set_scanners {scanners {name: "s" repositories: "b/**"}}`))
	if gates, _ := c.view().UnwatchedGates(); len(gates) != 1 || gates[0].GetName() != "a/g" {
		t.Errorf("the rules without a scanner are %v", gates)
	}
	c.must(c.setOwn("a", ""))
	if c.pulls("prod-0", early, "quiet"); c.rowsIn(rangeProjectRules, rangeProjectSigners) != 0 {
		t.Error("an empty policy has left rules behind")
	}
	c.expect(c.text(`set_project_policy {project: "a" policy {}}`), "conflict")
}

func TestProjectSignerNeverSatisfiesARegistryWideRule(t *testing.T) {
	c := newAdmissionFixture(t, strings.Replace(signedProd, `signers: "ci"`, `signers: "ci" refuse_pulls: true`, 1))
	c.must(c.setOwn("a", ownSigner("a", "team")))
	d := c.signedWith("team")
	c.expect(c.move(d), "denied", "signature policy r:", "!a/r")
	c.expect(c.move(c.signedWith("ci")), "denied", "signature policy a/r:", "!policy r:")
	c.sign(d, "junk") // an image that a signer of that name has signed before stays available during a verification
	c.pulls("prod", d, "pending")

	c.must(c.setOwn("a", ownSigner("a", "ci"))) // the same key in both policies is two signers
	d = c.signedWith("ci")
	c.must(c.move(d))
	if s, _ := c.view().Summary(app, d, c.wall); fmt.Sprint(s.Signers) != "[ci a/ci]" {
		t.Errorf("signed by %v", s.Signers)
	}
	if row, _ := c.view().Verdict(app, d); row.GetJudgements()[0].GetSignerName() != "ci" {
		t.Errorf("the registry-wide signer shares its result: %v", row)
	}
}

func TestPromotionIsVerifiedAgainstTheSignersOfItsTarget(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners)
	c.must(c.setOwn("a", ownSigner("a", "team")))
	c.must(c.setOwn("b", ownSigner("b", "team")))
	c.must(c.setOwn("c", ownSigner("c", "other")))
	d := c.signedWith("team")
	source, _ := c.view().Verdict(app, d)

	plan, err := Promotion{From: app, Digest: d, Repository: "b/app", Tag: "prod"}.Plan(c.view())
	c.must(err)
	wanted := c.ask(&metav1.Command{Kind: &metav1.Command_PromoteContent{PromoteContent: plan.Steps[0]}}, metav1.Examination_EXAMINATION_SIGNATURES)
	if len(wanted) != 1 || wanted[0].GetRepository() != app || wanted[0].GetProject() != "b" {
		t.Fatalf("requested %v", wanted)
	}
	c.verifyAs("team", app, "b", d)
	if now, _ := c.view().Verdict(app, d); now.String() != source.String() || len(c.wanted(metav1.Examination_EXAMINATION_SIGNATURES)) > 0 {
		t.Errorf("the source's result is now %v, or the request is still open", now)
	}
	c.must(c.promote(d, "b/app"))
	copied, _ := c.view().Verdict("b/app", d)
	if examined, _ := c.view().Examined("b/app", d); !examined || len(copied.GetJudgements()) != 1 || strings.Contains(copied.String(), "a/ci") {
		t.Errorf("the target's result is %v", copied)
	}

	c.expect(c.promote(d, "c/app"), "pending")
	c.verifyAs("team", app, "c", d)
	c.expect(c.promote(d, "c/app"), "denied", "signature policy c/r")
	c.must(c.promote(d, "d/app"))
	if copied, _ := c.view().Verdict("d/app", d); strings.Contains(copied.String(), "a/ci") {
		t.Errorf("another project sees %v", copied)
	}
	if c.remove(d); c.rowsIn(rangeTargetVerdict) != 0 {
		t.Error("the results for targets outlive the manifest")
	}
}

func TestRegistryWideRuleCanDenyProjectExemptions(t *testing.T) {
	const strict = `gates {name: "g" repositories: "**" tags: "prod*" severity: SEVERITY_HIGH deny_project_exemptions: true} `
	c := newAdmissionFixture(t, cleanProd)
	as, found := c.withUsers(), vulnerability("CVE-1", "high", "")
	d := c.scan(c.image("holed"), found)
	as("lead")
	c.must(c.exempt(`id: "CVE-1" repositories: "a/**" by_registry_admin: true`))
	c.must(c.put(app, d, "prod-1"))

	as("root")
	c.policy(strict)
	c.expect(c.move(d), "denied")
	if !c.firstRuling(d).DenyProjectExemptions {
		t.Error("the result does not say that an exemption needs a registry-wide admin")
	}
	all, _ := c.view().Exemptions(c.wall)
	if shown, _ := c.view().Exemption(app, d, d, found, c.wall); shown != nil || fmt.Sprint(c.view().IgnoredBy(all[0])) != "[g]" {
		t.Errorf("the exemption is shown as %v", shown)
	}
	as("lead")
	c.expect(c.exempt(`id: "CVE-1" repositories: "a/app"`), "denied", "does not accept exemptions by project admins")
	c.expect(c.setOwn("a", strings.Replace(strict, "**", "a/**", 1)), "invalid", "only a registry-wide rule")
	c.must(c.setOwn("a", `gates {name: "dev" repositories: "a/**" tags: "dev" severity: SEVERITY_HIGH}`))
	c.must(c.exempt(`id: "CVE-1" repositories: "a/app"`)) // for the project's own rule
	c.must(c.put(app, d, "dev"))
	c.expect(c.move(d), "denied")

	as("root")
	c.must(c.exempt(`id: "CVE-1" repositories: "a/app"`))
	c.must(c.move(d))
}

func TestAProjectAdminDoesNotReplaceAnApprovedExemption(t *testing.T) {
	const exemption = `id: "CVE-1" repositories: "a/**"`
	c := newAdmissionFixtureOfVersion(t, version11)
	c.policy(`gates {name: "g" repositories: "a/app" severity: SEVERITY_HIGH deny_project_exemptions: true}`)
	as := c.withUsers()
	c.must(c.setOwn("a", `gates {name: "own" repositories: "a/**" severity: SEVERITY_HIGH}`))
	replace := func() error {
		as("root")
		c.must(c.exempt(exemption))
		c.must(c.exempt(exemption))
		as("lead")
		return c.exempt(exemption)
	}
	c.must(replace()) // old log entries keep their results

	c.by = nil
	c.must(c.text(raiseTo12))
	c.expect(replace(), "denied", "would ignore your replacement")
	if all, _ := c.view().Exemptions(c.wall); len(all) != 1 || !all[0].GetByRegistryAdmin() {
		t.Errorf("got %v, want the approved exemption", all)
	}

	as("root")
	c.policy(cleanProd)
	c.must(replace())
}

func TestProjectPolicyIsConfinedAndLimitedPerProject(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	signers := func(n int) (text string) {
		for i := range n {
			text += fmt.Sprintf(`signers {name: "s%d" key {pem: "k"}} `, i)
		}
		return text
	}
	c.must(c.setOwn("b", signers(maxSigners)))
	c.withUsers()("lead")
	c.must(c.setOwn("a", signers(maxSigners)))
	c.expect(c.setOwn("a", signers(maxSigners+1)), "too_large")
	c.expect(c.setOwn("b", ""), "denied")
	c.expect(c.setOwn("a/app", ""), "invalid", "project:")
	for _, pattern := range []string{"**", "a", "ab/**", "b/app"} {
		c.expect(c.setOwn("a", strings.Replace(cleanProd, "a/**", pattern, 1)), "invalid", "not within the project")
		c.expect(c.setOwn("a", strings.Replace(ownSigner("a", "k"), "a/**", pattern, 1)), "invalid", "not within the project")
	}
	c.expect(c.setOwn("a", `requirements {name: "r" repositories: "a/**" signers: "ci"}`), "invalid", "no signer named")
	c.expect(c.setOwn("a", `signers {name: "b/s0" key {pem: "k"}}`), "invalid", "lower-case")
}

func TestDeletedProjectLeavesNoPolicy(t *testing.T) {
	c := newAdmissionFixture(t, "")
	c.must(c.setOwn("b", ownSigner("b", "k")))
	c.withUsers()("lead")
	c.must(c.setOwn("a", ownSigner("a", "k")))
	c.must(c.exempt(`id: "CVE-1" repositories: "a/**"`))
	c.must(c.revoke("KEY", sumOf("k"), ""))
	after, _, err := c.view().try(nil)
	c.must(err)
	if !after.hasProjectPolicy("a") {
		t.Error("the name can be claimed")
	}
	if after.dropProjectPolicy("a"); after.hasProjectPolicy("a") || after.projectPolicy("a") != nil || !after.hasProjectPolicy("b") {
		t.Error("got the wrong policies after the deletion")
	}
}

func TestProjectPolicyNeedsVersion10AndSurvivesARestore(t *testing.T) {
	const set = `set_project_policy {project: "a" policy {` + cleanProd + `}}`
	l := newTimeline(t)
	l.do(`raise_version {version: 9}`)
	l.expect(metav1.Kind_KIND_UNSUPPORTED, set)
	l.do(`raise_version {version: 10}`)
	v := l.back(set).View()
	defer v.Close()
	if own, _ := v.ProjectPolicy("a"); own.GetRevision() != 1 || !v.Gated(app, "prod") {
		t.Errorf("the restore has rolled the policy back to %v", own)
	}
}

func TestRestoreOfABackupFromBeforeTheUpgradeEnforcesProjectRules(t *testing.T) {
	l := newTimeline(t)
	l.do(l.push("ann", "dev", "one"), `raise_version {version: 9}`)
	l = l.back(`raise_version {version: 10}`, `set_project_policy {project: "a" policy {`+signedProd+`}}`)
	v := l.View()
	defer v.Close()
	if !v.Gated(app, "prod") || !v.has(prefixKey(nil, rangeActivityBackfill)) {
		t.Errorf("version %d does not enforce the project's rule, or skips a backfill", v.system.GetVersion())
	}
}
