package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const signedOrNoPull = twoSigners + `requirements {name: "r" repositories: "a/**" signers: "ci" refuse_pulls: true}`

func TestSignedIndexDoesNotCoverRevokedPlatform(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	amd := c.image("amd")
	index := c.indexOf(c.image("arm"), c.indexOf(amd))
	c.sign(index, "ci")
	c.examine(app, index)
	c.must(c.move(index))
	c.must(c.move(c.release("next")))
	c.must(c.revoke("IMAGE", amd.Bytes(), ""))
	c.expect(c.put(app, index, "prod-2"), "denied", amd.String()[:19]+" was revoked", "!sign it")
	c.expect(c.move(index), "denied", "revoked")
}

func TestPromotionChecksSourceRevocations(t *testing.T) {
	for _, kind := range []string{"IMAGE", "KEY"} {
		c := newAdmissionFixture(t, signedProd)
		d := c.release("one")
		id := map[string][]byte{"IMAGE": d.Bytes(), "KEY": sumOf("ci")}[kind]
		c.must(c.text(`set_revocation {revocation {what: REVOKED_%s id: %s repositories: %q reason: "bad"}}`, kind, quoted(id), app))
		c.expect(c.promote(d, "a/released"), "denied", "revoked (bad)")
	}
}

func TestImageResignedAfterRevocationCanBeRestored(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners+`requirements {name: "r" repositories: "a/**" tags: "prod" signers: ["ci", "qa"]}`)
	d := c.release("old")
	c.must(c.move(d))
	c.must(c.move(c.release("new")))
	c.must(c.revoke("KEY", sumOf("ci"), ""))
	second := c.sign(d, "qa")
	c.examine(app, d)
	c.remove(d)
	c.must(c.revoke("SIGNATURE", c.signed[second].GetSignature(), ""))
	c.expect(c.restore(), "denied", "revoked")
	c.must(c.revoke("SIGNATURE", c.signed[second].GetSignature(), "lift: true"))
	c.must(c.restore())
}

func TestRollbackExceptionEndsWhenTrashReleasesImage(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	d := c.release("old")
	c.must(c.move(d))
	c.must(c.move(c.release("new")))
	c.remove(d)
	c.must(c.revoke("KEY", sumOf("ci"), ""))

	v := c.view()
	tx, _, err := v.try(nil)
	c.must(err)
	tx.trash().release(v.lastValues(v.life(app), "prod")[0], metav1.Release_RELEASE_QUOTA)
	tx.trash().unhold(v.life(app), d)
	c.pushed[d].Tags = []string{"prod"}
	_, err = tx.execute(&metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: c.pushed[d]}})
	c.expect(err, "denied")
}

func TestSharedPlatformIsCoveredByAnySignedIndex(t *testing.T) {
	c := newAdmissionFixture(t, signedOrNoPull)
	amd := c.image("amd")
	var last Digest
	for i := range 4 * maxSearched {
		last = max(last, c.indexOf(amd, c.attestation(fmt.Sprint(i))))
	}
	c.sign(last, "ci")
	c.examine(app, last)
	c.pulls("", amd, "quiet")
	c.must(c.move(amd))
	c.expect(c.promote(amd, "a/other"), "denied", "promote its index first")
}

func TestAttestationWithSubjectIsNotAPlatform(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	amd := c.image("amd")
	attestation := c.stored(c.imageOf("application/vnd.oci.empty.v1+json", "application/vnd.in-toto+json", "sbom", `,"subject":`+descriptorJSON(MediaTypeImage, amd)))
	index := c.indexOf(amd, attestation)
	c.sign(index, "ci")
	c.examine(app, index)
	c.expect(c.move(attestation), "denied")
}

func TestSignatureTagDoesNotBypassDenial(t *testing.T) {
	c := newAdmissionFixture(t, signedOrNoPull)
	subject := c.release("subject")
	tags, referrer := tagsOfSubject(subject), c.sign(subject, "qa")
	var bare Digest
	for i := 0; bare <= referrer; i++ { // an index stores its children in digest order
		bare = c.image(fmt.Sprint(i))
	}
	for _, one := range []struct {
		tag  string
		d    Digest
		want string
	}{
		{tags[0], c.indexOf(referrer), "quiet"},
		{tags[0], c.indexOf(referrer, bare), "denied"},
		{tags[2], bare, "denied"},
		{tags[2], c.attestation("provenance"), "quiet"},
		{tags[3], c.imageOf(imageConfigs[0], "text/spdx", "sbom", ""), "quiet"},
	} {
		c.must(c.put(app, one.d, one.tag))
		c.pulls(one.tag, one.d, one.want)
	}
}

func TestAnImageIsScannedUnderEachTypeOfConfigThatDockerRuns(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	for _, config := range []string{"", "text/html", "application/json"} {
		c.expect(c.move(c.stored(c.imageOf(config, tarLayer, "odd", ""))), "pending")
	}
	c.must(c.move(c.indexOf()))
}

func TestVulnerabilityPolicyReportsAdmittingUnscannedImage(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	failed, clean := c.image("failed"), c.scan(c.image("clean"))
	c.report(c.planned(failed, metav1.ScanOutcome_SCAN_OUTCOME_FAILED)...)
	c.must(c.text(`set_scanners {scanners {name: "s" trouble: "refused"}}`))
	for d, want := range map[Digest]string{failed: "it passes unscanned: s failed to scan it", c.image("new"): "it passes unscanned: s is unavailable", clean: ""} {
		if all, err := c.view().Rulings(app, "prod", d, c.wall); err != nil || all[0].Standing != Met || all[0].Why != want {
			t.Errorf("got %+v, %v; expected %q", all, err, want)
		}
	}
}

func TestAnExemptionDoesNotEndThatOfAnotherImage(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	const here = `id: "CVE-1" repositories: "a/app" `
	one, two := "digest: "+quoted(c.image("one").Bytes()), "digest: "+quoted(c.image("two").Bytes())
	c.must(c.exempt(here + one))
	c.must(c.exempt(here + one))
	c.expect(c.exempt(here+two), "conflict", "another name")
	c.must(c.exempt(here))
	c.expect(c.exempt(here+`package: "xz"`), "conflict")
	c.expect(c.exempt(`id: "CVE-2" repositories: "a/app"`), "conflict")
	c.expect(c.text(`set_exemption {exemption {name: "\033[2J" %s reason: "r" until: %d}}`, here, c.wall+1), "invalid", "one line")
}

func TestBlockingIDsMakeAWorkingExemption(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	d := c.scan(c.image("one"), vulnerability("RHSA-2023:5455: glibc security update (Important)", "high", "2"))
	c.expectBlocking(d, "RHSA-2023:5455")
	c.expect(c.exempt(`id: "RHSA-2023:5455,CVE-1" repositories: "a/app"`), "invalid", "one vulnerability")
	c.must(c.exempt(`id: "RHSA-2023:5455" repositories: "a/app"`))
	c.must(c.move(d))
	for _, id := range []string{"a;reboot;b", "$(x)", "--lift"} {
		c.expectBlocking(c.scan(c.image(id), vulnerability(id, "high", "2")), "ID")
	}
}

func TestOneProjectCannotUseUpTheRevocationsOfAKey(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	c.must(c.text(`apply_policy {end_initial: true sections: "rules" policy {rules {name: "root" who: "user:root" role: "admin" repositories: "**"}
		rules {name: "lead" who: "user:lead" role: "admin" repositories: ["a/**", "b/**"]}}}`))
	c.by = &metav1.Actor{Subject: "user:lead"}
	revoke := func(pattern string) error {
		return c.text(`set_revocation {revocation {what: REVOKED_KEY id: %s repositories: %q reason: "r"}}`, quoted(sumOf("ci")), pattern)
	}
	for i := range maxProjectRevocations {
		c.must(revoke(fmt.Sprint("a/", i)))
	}
	c.expect(revoke("a/more"), "too_large", "revoke it in a/**")
	c.must(revoke("a/**"))
	c.must(revoke("b/app"))
}

func TestReportDoesNotRevealScannedRepository(t *testing.T) {
	c := newAdmissionFixture(t, "")
	said := &metav1.Report{
		Scanner: "s", Outcome: metav1.ScanOutcome_SCAN_OUTCOME_FAILED, Covered: []string{"host/a/app@sha256:1 (alpine)"},
		Trouble: "GET /v2/a/app/blobs/x, scope=repository%3Aa%2Fapp%3Apull: data/application is not in a/app",
	}
	steps, err := c.view().PlanReport(app, c.image("one"), said, nil)
	c.must(err)
	got := steps[0].GetReport()
	if want := strings.NewReplacer("/a/app", "/REPOSITORY", "a%2Fapp", "REPOSITORY", " a/app", " REPOSITORY"); got.GetTrouble() != want.Replace(said.GetTrouble()) ||
		got.GetCovered()[0] != want.Replace(said.GetCovered()[0]) {
		t.Errorf("got %v", got)
	}
}
