package meta

import (
	"slices"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// rename starts a rename of app, and returns the result of its first step, which is enough for a few images.
func (c *admissionFixture) rename(to string) error {
	c.Helper()
	c.must(c.text(`start_rename {from: %q repository: %q}`, app, to))
	return c.do(RenameStep(app, to))
}

func TestRenameWaitsForTheSignersOfItsTarget(t *testing.T) {
	for key, want := range map[string]string{"team": "ok", "other": "denied"} {
		c := newAdmissionFixture(t, twoSigners)
		c.must(c.setOwn("b", ownSigner("b", "team")))
		d := c.signedWith(key)
		c.must(c.move(d))
		c.must(c.rename("b/app"))
		wanted := c.wanted(metav1.Examination_EXAMINATION_SIGNATURES)
		if c.view().rename(app).GetWaitingFor() != "prod" || len(wanted) != 1 || wanted[0].GetRepository() != app || wanted[0].GetProject() != "b" {
			t.Fatalf("the rename is %v, and has requested %v", c.view().rename(app), wanted)
		}
		c.verifyAs(key, app, "b", d)
		c.expect(c.do(RenameStep(app, "b/app")), want)
		rulings, _ := c.view().Rulings("b/app", "prod", d, c.wall)
		if ok := want == "ok"; (rulings[0].Standing == Met) != ok || (c.view().alias(app) != nil) != ok {
			t.Errorf("key %s: %v, alias %v", key, rulings, c.view().alias(app))
		}
	}
}

func TestRenameFailsIfAScanNeverCompletes(t *testing.T) {
	c := newAdmissionFixture(t, strings.Replace(cleanProd, "a/**", "b/**", 1))
	c.must(c.move(c.image("unscanned")))
	c.must(c.rename("b/app"))
	c.wall += renameWaitTimeout
	c.expect(c.do(RenameStep(app, "b/app")), "denied", "a/app:prod was not verified or scanned")
}

func TestRenameIgnoresOnlyViolationsThatItDoesNotCause(t *testing.T) {
	for _, exempt := range []bool{false, true} {
		c := newAdmissionFixture(t, cleanProd)
		d := c.scan(c.image("old"))
		c.must(c.move(d))
		c.scan(d, vulnerability("CVE-1", "high", ""))
		if exempt {
			c.must(c.exempt(`repositories: "a/app" id: "CVE-1"`))
			c.expect(c.rename("a/new"), "denied", "CVE-1")
			continue
		}
		c.must(c.rename("a/new"))
		row, err := c.view().Manifest("a/new", d)
		if err != nil || !slices.Equal(CopyOf(row).GetPromotedFrom(), []string{app}) {
			t.Errorf("a VEX document would be trusted as if it was pushed to the new name: %v, %v", row, err)
		}
	}
}

func TestMovedHistoryExemptsNoTagFromANewRule(t *testing.T) {
	for pattern, want := range map[string]string{"b/**": "denied", "**": "ok"} {
		c := newAdmissionFixture(t, twoSigners)
		unsigned := c.image("unsigned")
		c.must(c.move(unsigned))
		c.must(c.move(c.release("signed")))
		c.policy(strings.Replace(signedProd, "a/**", pattern, 1))
		c.must(c.rename("b/app"))
		c.expect(c.put("b/app", unsigned, "prod"), want)
	}
}

func TestOnlyTheOperatorMovesARepositoryOutOfTheOperatorsRules(t *testing.T) {
	for name, rule := range map[string]string{
		"policy g":         `set_verdict_policy {revision: 1 policy {gates {name: "g" repositories: "a/app" severity: SEVERITY_HIGH}}}`,
		"replication a/m":  `create_mirror {name: "a/m" rule {repositories: "a/app" remote: "far" remote_repositories: "a/app"}}`,
		"scanner s":        `set_scanners {scanners {name: "s" repositories: "a/app"}}`,
		"revocation of":    `set_revocation {revocation {what: REVOKED_KEY id: ` + quoted(sumOf("k")) + ` repositories: "a/app" reason: "leaked"}}`,
		"retention rule":   `set_retention {policy {rules {name: "r" repositories: "a/**" except_repositories: "a/new" tags: "*" keep_always: true}}}`,
		"tag protection p": `apply_policy {revision: 1 sections: "protect" policy {protections {name: "p" repositories: "a/app" tags: "*" delete: "nobody"}}}`,
	} {
		const start = `start_rename {from: "a/app" repository: "a/new"}`
		c := newAdmissionFixture(t, twoSigners)
		c.image("one")
		c.must(c.text(`put_remote {remote {name: "far" url: "https://far.example.com"}}`))
		as := c.withUsers()
		as("lead")
		c.must(c.text(start))
		c.by = nil
		c.must(c.text("%s", rule))
		c.expect(c.do(RenameStep(app, "a/new")), "denied", name)
		c.must(c.text(`cancel_rename {from: "a/app"}`))
		c.must(c.do(RenameStep(app, "a/new")))
		as("lead")
		c.expect(c.text(start), "denied", name, "only an admin of **")
		as("root")
		c.must(c.text(start))
	}
}

func TestAnEarlierViolationDoesNotExcuseARevocationInTheTarget(t *testing.T) {
	for to, want := range map[string]string{"a/new": "ok", "b/app": "denied"} {
		c := newAdmissionFixture(t, strings.Replace(signedProd, "a/**", "**", 1))
		d := c.release("bad")
		c.must(c.move(d))
		c.must(c.text(`set_revocation {revocation {what: REVOKED_IMAGE id: %s repositories: "b/**" reason: "malware"}}`, quoted(d.Bytes())))
		c.must(c.revoke("KEY", sumOf("ci"), "")) // an admin of the source can cause this violation
		c.expect(c.rename(to), want)
	}
}

func TestRenameMovesVEXStatementsOnlyOutOfATrustedRepository(t *testing.T) {
	for trusted, want := range map[bool]string{true: "ok", false: "denied"} {
		c := newAdmissionFixture(t, strings.Replace(cleanProd, "a/**", "**", 1))
		d := c.scan(c.image("one"), vulnerability("CVE-1", "high", ""))
		statement := vulnerability("CVE-1", "high", "")
		statement.Vex, statement.VexHonoured = "not_affected", true
		put, err := c.view().PlanAttachments(app, d, "s", &metav1.AttachmentReport{
			Trusted: trusted, Documents: []*metav1.Document{{Kind: "vex"}}, Statements: []*metav1.Finding{statement},
		})
		c.must(err)
		c.report(put)
		c.must(c.move(d))
		if !trusted && !c.view().RenameAffectsPulls(&metav1.StartRename{From: app, Repository: "b/app"}) {
			t.Error("a preview would miss the loss of the statement")
		}
		c.expect(c.rename("b/app"), want)
	}
}

func TestOnlyAProjectAdminMovesARepositoryOutOfTheProjectsRules(t *testing.T) {
	for name, rule := range map[string]string{
		"webhook of project a applies": `create_webhook {webhook {name: "a/w" repositories: "a/**"}}`,
		"retention rule a/r applies":   `set_retention {project: "a" policy {rules {name: "r" repositories: "a/**" tags: "*" keep_always: true}}}`,
	} {
		c := newAdmissionFixture(t, twoSigners)
		c.image("one")
		c.must(c.text(`apply_policy {end_initial: true sections: "rules" policy {
			rules {name: "root" who: "user:root" role: "admin" repositories: "**"}
			rules {name: "lead" who: "user:lead" role: "admin" repositories: ["a/**", "b/**"]}
			rules {name: "dev" who: "user:dev" role: "admin" repositories: ["a/app", "b/**"]}}}`))
		c.must(c.text("%s", rule))
		c.by = &metav1.Actor{Subject: "user:dev"}
		c.expect(c.text(`start_rename {from: "a/app" repository: "b/app"}`), "denied", name, "only an admin of a/**")
		c.by = &metav1.Actor{Subject: "user:lead"}
		c.must(c.text(`start_rename {from: "a/app" repository: "b/app"}`))
	}
}
