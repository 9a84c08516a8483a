package meta

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// database sets the date of the scanner's database, which expires after three days.
func (c *admissionFixture) database(built int64, more string) {
	c.must(c.text(`set_scanners {scanners {name: "s" database_time: %d database_age: %d %s}}`, built, 3*units.Day, more))
}

func (c *admissionFixture) scanWith(built int64, d Digest, found ...*metav1.Finding) Digest {
	steps := c.planned(d, metav1.ScanOutcome_SCAN_OUTCOME_DONE, found...)
	steps[len(steps)-1].Report.DatabaseTime = built
	c.report(steps...)
	return d
}

func TestATagMoveWaitsForTheRescanOfAnExpiredReport(t *testing.T) {
	for name, dated := range map[string]int64{"dated database": 1, "undated database": 0} {
		t.Run(name, func(t *testing.T) {
			c := newAdmissionFixture(t, failClosed)
			d := c.scanWith(dated*c.wall, c.image("one"))
			c.wall += 3 * units.Day
			c.database(dated*c.wall, "")
			c.must(c.put(app, d, "prod-1"))

			c.wall++
			c.expect(c.promote(d, "a/other"), "pending", "s has not scanned it recently")
			c.expect(c.move(d), "pending")
			if wanted := c.ask(&metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: c.pushed[d]}}, scans); len(wanted) != 1 {
				t.Errorf("wanted: %v", wanted)
			}
			c.pulls("prod-1", d, "quiet")
			for tag, want := range map[string]Compliance{"prod-1": Met, "prod": Pending} {
				if all, err := c.view().Rulings(app, tag, d, c.wall); err != nil || all[0].Standing != want {
					t.Errorf("%s: got %v, %v", tag, all, err)
				}
			}

			c.scanWith(dated*(c.wall-1), d, vulnerability("CVE-1", "critical", "2"))
			c.expect(c.move(d), "denied", "CVE-1")
			if len(c.wanted(scans)) > 0 {
				t.Error("a scan is still wanted")
			}
		})
	}
}

func TestAnExpiredReportThatCannotBeReplacedCountsAsMissing(t *testing.T) {
	for reason, happens := range map[string]func(*admissionFixture, Digest){
		"s is unavailable":    func(c *admissionFixture, _ Digest) { c.database(c.wall, `trouble: "refused"`) },
		"s failed to scan it": func(c *admissionFixture, d Digest) { c.outcome(d, metav1.ScanOutcome_SCAN_OUTCOME_FAILED) },
	} {
		c := newAdmissionFixture(t, failClosed)
		d := c.scanWith(c.wall-4*units.Day, c.image("one"))
		c.database(c.wall, "")
		happens(c, d)
		c.expect(c.move(d), "denied", reason)
		c.pulls("prod", d, "quiet")
		c.policy(cleanProd)
		c.must(c.move(d))
		if warning, err := c.view().FailOpenWarning(app, []string{"prod"}, d, c.wall); err != nil || !strings.Contains(warning, reason) {
			t.Errorf("got %q, %v", warning, err)
		}
	}
}

func TestAnExpiredReportCountsWithoutANewerDatabaseAndBeforeVersion12(t *testing.T) {
	c := newAdmissionFixtureOfVersion(t, version11)
	c.policy(failClosed)
	old := c.wall - 90*units.Day
	d := c.scanWith(old, c.image("one"))
	c.database(c.wall, "")
	c.must(c.put(app, d, "prod-1"))
	c.must(c.text(raiseTo12))
	c.expect(c.put(app, d, "prod-2"), "pending")
	c.database(old, "")
	c.must(c.put(app, d, "prod-2"))
}

func TestOnlyAnAssessmentOverridesAnUnassessedReport(t *testing.T) {
	c := newAdmissionFixture(t, failClosed)
	c.must(c.text(`set_scanners {scanners {name: "own"} scanners {name: "s"}}`))
	d := c.assess(c.image("one"), "fedora 40")
	for _, other := range []struct {
		covered     string
		unsupported int
	}{{"fedora 40", 1}, {assessed, 0}} {
		c.must(c.text(`put_report {repository: %q digest: %s scanner: "own" report {outcome: SCAN_OUTCOME_DONE covered: %q}}`,
			app, quoted(d.Bytes()), other.covered))
		c.pulls("prod", d, []string{"quiet", "denied"}[other.unsupported])
		if other.unsupported == 1 {
			c.expect(c.move(d), "denied", "fedora 40")
		}
		s, err := c.view().Summary(app, d, c.wall)
		c.must(err)
		o, err := c.browser().Overview(OverviewQuery{Spent: func() bool { return false }})
		c.must(err)
		page, err := c.browser().Images(ImageQuery{SearchQuery: SearchQuery{Size: 9}, Unscanned: true}, c.wall)
		c.must(err)
		got := fmt.Sprint(s.Unscannable, o.Totals.Unsupported, len(page.Items), c.view().IsPartlyScanned(app, d))
		if n := other.unsupported; got != fmt.Sprint(n, n, n, n == 1) || (n == 1 && !page.Items[0].IsUnsupported()) {
			t.Errorf("%+v: got %s", other, got)
		}
	}
}

func TestTheEndOfSupportOfAReleaseInUseHasAGracePeriod(t *testing.T) {
	const ended = ReasonEndOfSupport + "debian 11"
	c := newAdmissionFixture(t, cleanWith("refuse_pulls: true deny_unscanned: true grace_days: 30"))
	d := c.assess(c.assess(c.image("one"), ""), ended)
	c.pulls("prod", c.assess(c.image("never supported"), ReasonEndOfSupport+"debian 9"), "denied")
	c.pulls("prod", c.assess(c.assess(c.image("unsupported"), ""), "fedora 40"), "denied")

	c.wall += 30*units.Day - 1
	c.assess(d, ended)
	rebuilt := c.assess(c.image("rebuilt"), ended)
	c.must(c.move(rebuilt))
	want := "vulnerability policy g: it passes only until " + units.Time(c.wall+1) + ": " + ended
	if pull, err := c.view().JudgePull(app, "prod", d, c.wall); err != nil || pull.Refusal != nil || pull.FailOpen != want {
		t.Errorf("got %+v, %v", pull, err)
	}
	if warning, err := c.view().FailOpenWarning(app, []string{"prod"}, rebuilt, c.wall); err != nil || warning != want {
		t.Errorf("got %q, %v", warning, err)
	}
	c.wall++
	c.pulls("prod", d, "denied")
	c.pulls("prod", rebuilt, "denied")
}

//test:no-replay
func TestTheOverviewCountsOutdatedReports(t *testing.T) {
	c, images := newSummarizedFixture(t) // the reports have a database of 1970
	built := c.wall
	c.must(c.put("b/small", c.scanWith(built, images[0])))
	want := func(outdated int) {
		t.Helper()
		o, err := c.browser().Overview(OverviewQuery{Now: c.wall, Spent: func() bool { return false }})
		if err != nil || int(o.Outdated) != outdated {
			t.Errorf("got %d, %v; want %d", o.Outdated, err, outdated)
		}
	}
	c.database(built, "")
	want(len(images) - 1)
	c.database(built+1, "")
	want(len(images) + 1)
	c.database(built, "")
	c.wall += 4 * units.Day
	want(len(images) + 1)
}

func TestThePagesOfViolationsCountEachTagOnce(t *testing.T) {
	c := newAdmissionFixture(t, "")
	bad, good, pending := c.scan(c.image("bad"), vulnerability("CVE-1", "high", "2")), c.scan(c.image("good")), c.image("pending")
	failedRescan := c.outcome(c.scan(c.image("failed")), metav1.ScanOutcome_SCAN_OUTCOME_FAILED)
	for i, d := range []Digest{good, bad, pending, good, bad, bad, failedRescan} {
		c.must(c.put(app, d, fmt.Sprint("prod-", i), fmt.Sprint("dev-", i)))
	}
	c.policy(cleanProd)
	for _, outOfTime := range []bool{false, true} {
		var sum TagCoverage
		q := SearchQuery{Size: 1, Spent: func() bool { return outOfTime }, Tags: &TagCoverage{}}
		for more := true; more; more = q.Token != "" {
			page, err := Violations(c.browser(), q, c.wall, func(_ string, tag TagItem) (string, bool) { return tag.Name, true })
			c.must(err)
			q.Token, sum = page.Next, TagCoverage{sum.Tags + q.Tags.Tags, sum.Unchecked + q.Tags.Unchecked}
		}
		if sum != (TagCoverage{Tags: 7, Unchecked: 2}) {
			t.Errorf("out of time: %v: got %+v", outOfTime, sum)
		}
	}
}

func TestAnExpiredReportDoesNotAdmitAnImageToAnotherRepository(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	d := c.scanWith(c.wall-83*units.Day, c.image("one"))
	c.database(c.wall, "")
	c.expect(c.put("a/other", d, "prod"), "denied", newContentPrefix)
}

func TestPullsUseTheFormerScannersUntilANewOneHasReported(t *testing.T) {
	const both = `scanners {name: "new"} scanners {name: "s"}`
	c := newAdmissionFixture(t, "")
	good, bad := c.scan(c.image("good")), c.scan(c.image("bad"), vulnerability("CVE-1", "high", "2"))
	c.must(c.text(`set_scanners {%s}`, both))
	c.policy(failClosed)
	c.expect(c.move(good), "pending", "new has not scanned it")
	c.pulls("prod", c.scan(c.image("pushed after the change")), "pending")
	for _, scanners := range []string{both, "", `scanners {name: "s" repositories: "b/**"}`, `scanners {name: "new"}`} {
		c.must(c.text(`set_scanners {%s}`, scanners))
		c.policy(failClosed)
		c.pulls("prod", good, "quiet")
		c.policy(cleanProdPulls)
		c.pulls("prod", bad, "denied")
	}
	c.must(c.text(`put_report {repository: %q digest: %s scanner: "new" report {outcome: SCAN_OUTCOME_DONE}}`, app, quoted(bad.Bytes())))
	c.pulls("prod", bad, "quiet")
}

func TestAScannerThatWasRemovedBeforeVersion12DeniesNoPull(t *testing.T) {
	c := newAdmissionFixtureOfVersion(t, version11)
	c.policy(cleanProdPulls)
	bad := c.scan(c.image("bad"), vulnerability("CVE-1", "high", "2"))
	c.must(c.text(`set_scanners {}`))
	c.must(c.text(raiseTo12))
	c.pulls("prod", bad, "quiet")
}

func TestARulingNamesThePackagesThatWereNotChecked(t *testing.T) {
	const system = "debian 12.5 (third-party packages not checked: nginx)"
	c := newAdmissionFixture(t, failClosed)
	d := c.image("one")
	c.must(c.text(`put_report {repository: %q digest: %s scanner: "s" report {outcome: SCAN_OUTCOME_DONE covered: [%q, %q]}}`,
		app, quoted(d.Bytes()), assessed, system))
	c.pulls("prod", d, "quiet")
	r := c.view().evaluator(app, c.wall).checkVulnerabilities(&metav1.Gate{DenyUnscanned: true}, d)
	if r.Standing != Met || r.Why != "it passes partly scanned: "+system {
		t.Errorf("got %v, %s", r.Standing, r)
	}
}

func TestFormerReportsDenyCopiesWhileTheNewScannerFails(t *testing.T) {
	c := newAdmissionFixture(t, "")
	good, bad := c.scan(c.image("good")), c.scan(c.image("bad"), vulnerability("CVE-1", "high", "2"))
	c.must(c.text(`set_scanners {scanners {name: "new" trouble: "refused"}}`))
	c.must(c.promote(bad, "a/copy"))
	c.policy(cleanProdPulls)
	if pull, err := c.view().JudgePull("a/copy", "prod", bad, c.wall); err != nil || pull.Refusal == nil {
		t.Errorf("the copy can be pulled: %v", err)
	}
	c.expect(c.move(bad), "denied", "CVE-1")
	c.expect(c.promote(bad, "a/other"), "denied", "CVE-1")
	c.must(c.move(good))
	c.must(c.text(`put_report {repository: %q digest: %s scanner: "new" report {outcome: SCAN_OUTCOME_DONE}}`, app, quoted(bad.Bytes())))
	c.must(c.move(bad))
}

func TestAPullWaitsForAScanThatFailedElsewhere(t *testing.T) {
	c := newAdmissionFixture(t, "")
	d := c.outcome(c.image("one"), metav1.ScanOutcome_SCAN_OUTCOME_FAILED)
	c.must(c.promote(d, "a/copy"))
	c.policy(failClosed)
	for _, want := range []string{"pending", "denied"} {
		pull, err := c.view().JudgePull("a/copy", "prod", d, c.wall)
		c.must(err)
		c.expect(pull.Refusal, want)
		c.outcome(d, metav1.ScanOutcome_SCAN_OUTCOME_FAILED)
	}
}
