package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func reportOfTrivy() *metav1.Report {
	return &metav1.Report{Scanner: "s", Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE, Program: "Trivy dev"} // conda-forge's build
}

func (c *admissionFixture) assess(d Digest, reason string, found ...*metav1.Finding) Digest {
	report := reportOfTrivy()
	SetAssessment(report, reason)
	steps, err := c.view().PlanReport(app, d, report, found)
	c.must(err)
	c.report(steps...)
	return d
}

func TestAnUnassessedImageKeepsItsVulnerabilities(t *testing.T) {
	c := newAdmissionFixture(t, cleanProdPulls)
	d := c.assess(c.image("one"), "fedora 40", inPackage("CVE-1", "log4j", "critical"))
	c.expect(c.move(d), "denied", "CVE-1")
	s, err := c.view().Summary(app, d, c.wall)
	if err != nil || s.Scanned != 0 || s.Unscannable != 1 || s.Findings[metav1.Severity_SEVERITY_CRITICAL] != 1 {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestTheNameOfARepositoryDoesNotChangeAnAssessment(t *testing.T) {
	for _, repository := range []string{"not", "assessed", "fedora"} {
		report := reportOfTrivy()
		SetAssessment(report, "fedora 40")
		if got := assessmentOf(cleanReport(report, repository)); got != "not assessed: fedora 40" {
			t.Errorf("%s: got %q", repository, got)
		}
	}
}

func TestUnassessedImagesAreListedBeforeFinalizationAndDeniedAfterIt(t *testing.T) {
	c := newAdmissionFixtureOfVersion(t, version11)
	expectFinding := func(want string) {
		t.Helper()
		findings, err := c.view().CheckUpgrade(c.wall)
		if err != nil || len(findings) != min(1, len(want)) || !strings.Contains(fmt.Sprint(findings), want) {
			t.Errorf("got %v, %v; want %q", findings, err, want)
		}
	}
	c.policy(failClosed)
	fedora, static := c.image("fedora"), c.image("static")
	for tag, d := range map[string]Digest{"prod-fedora": fedora, "prod-static": static} {
		steps, err := c.view().PlanReport(app, d, reportOfTrivy(), nil)
		c.must(err)
		c.report(steps...)
		c.must(c.put(app, d, tag))
	}
	expectFinding("scanned again: " + app + ":prod-fedora, " + app + ":prod-static:")

	c.assess(fedora, "fedora 40")
	c.assess(static, "")
	expectFinding("cannot assess: " + app + ":prod-fedora:")
	c.pulls("prod-fedora", fedora, "quiet")
	c.must(c.move(fedora))
	if c.view().IsPartlyScanned(app, fedora) {
		t.Error("the image is partly scanned before finalization")
	}
	c.policy(cleanProdPulls)
	expectFinding("")

	c.policy(failClosed)
	c.must(c.text(raiseTo12))
	c.pulls("prod-fedora", fedora, "denied")
	c.expect(c.put(app, fedora, "prod-2"), "denied", "fedora 40")
	c.pulls("prod-static", static, "quiet")
}

func TestTheUpgradeCheckNamesAnImageThatIsPulledByDigest(t *testing.T) {
	c := newAdmissionFixtureOfVersion(t, version11)
	d := c.assess(c.image("untagged"), ReasonEndOfSupport+"debian 9")
	c.policy(`gates {name: "g" repositories: "**" severity: SEVERITY_HIGH refuse_pulls: true deny_unscanned: true}`)
	if got, err := c.view().CheckUpgrade(c.wall); len(got) != 1 || !strings.HasSuffix(got[0].Message, app+"@"+d.String()) {
		t.Errorf("got %v, %v", got, err)
	}
	c.pulls("", d, "quiet")
	c.must(c.text(raiseTo12))
	c.pulls("", d, "denied")
	if c.view().IsPartlyScanned(app, d) {
		t.Error("Harbor's clients get an error for a release that Trivy has checked")
	}
}
