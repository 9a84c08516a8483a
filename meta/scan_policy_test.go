package meta

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const scans = metav1.Examination_EXAMINATION_SCAN

func cleanWith(more string) string { return strings.Replace(cleanProd, "}", " "+more+"}", 1) }

func TestDenialListsVulnerabilitiesToFix(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	d := c.scan(c.image("one"), vulnerability("CVE-1", "high", ""), vulnerability("CVE-2", "critical", "5.6.2"), vulnerability("CVE-3", "medium", "1"))
	c.expect(c.move(d), "denied", "vulnerability policy g: it has CVE-2 (critical) in xz 5.6.0, fixed in 5.6.2; CVE-1 (high) in xz 5.6.0, no fix yet", "!CVE-3")
	c.expectBlocking(d, "CVE-2", "CVE-1")
	c.expect(c.promote(d, "a/other"), "denied", "CVE-2")
	c.expect(c.move(c.scan(d, vulnerabilities(1000)...)), "denied", "CVE-00000", "fixed in 9…")
	if why := c.firstRuling(d).Why; !strings.HasSuffix(why, "CVE-00009 (high) in xz 5.6.0, fixed in 9; and possibly more") {
		t.Errorf("the full reason is %q", why)
	}
	believed := vulnerability("CVE-2", "critical", "5.6.2")
	believed.VexHonoured = true
	c.must(c.move(c.scan(d, believed, vulnerability("CVE-3", "medium", "1"))))
}

func TestUnfixedVulnerabilitiesCanBeIgnored(t *testing.T) {
	c := newAdmissionFixture(t, cleanWith("ignore_unfixed: true"))
	d := c.scan(c.image("one"), vulnerability("CVE-1", "critical", ""))
	c.must(c.move(d))
	c.expect(c.put(app, c.scan(d, vulnerability("CVE-1", "critical", "2")), "prod-2"), "denied")
}

func TestGracePeriodStartsWhenVulnerabilityIsFirstSeen(t *testing.T) {
	c := newAdmissionFixture(t, cleanWith("grace_days: 7"))
	c.must(c.move(c.scan(c.image("one"), vulnerability("CVE-1", "high", "2"))))
	c.wall += 7*units.Day - 1
	rebuilt := c.scan(c.image("two"), vulnerability("CVE-0", "high", "2"), vulnerability("CVE-1", "high", "2"))
	c.must(c.put(app, rebuilt, "prod-2"))
	c.wall++
	c.expect(c.move(rebuilt), "denied", "CVE-1", "!CVE-0")
}

func TestExemptionScopeAndExpiry(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	amd := c.scan(c.image("amd"), vulnerability("CVE-1", "high", "2"))
	index, other := c.indexOf(amd), c.image("other")
	for fields, want := range map[string]string{
		`id: "cve-1" repositories: "**"`:                                    "ok",
		`id: "CVE-1" repositories: "a/app" package: "xz"`:                   "ok",
		`id: "CVE-1" repositories: "a/app" package: "ssh"`:                  "denied",
		`id: "CVE-1" repositories: "a/other"`:                               "denied",
		`id: "CVE-2" repositories: "a/**"`:                                  "denied",
		`id: "CVE-1" repositories: "a/**" digest: ` + quoted(index.Bytes()): "ok",
		`id: "CVE-1" repositories: "a/**" digest: ` + quoted(other.Bytes()): "denied",
	} {
		t.Log(fields)
		c.must(c.exempt(fields))
		c.expect(c.view().MayMove(app, "prod", index, c.wall), want)
		c.expect(c.view().MayMove(app, "prod", amd, c.wall), want)
		c.wall += units.Day
		c.expect(c.move(index), "denied")
	}
	c.must(c.exempt(`id: "CVE-1" repositories: "a/**"`))
	c.must(c.text(`set_exemption {exemption {name: "e" repositories: "a/**"}}`))
	c.expect(c.move(index), "denied")
	c.expect(c.exempt(`id: "CVE-*" repositories: "**"`), "invalid")
	c.expect(c.text(`set_exemption {exemption {name: "e" repositories: "**" id: "x" reason: "r" until: %d}}`, c.wall+MaxExemption+1), "invalid", "400d")
}

func TestMissingScannerDoesNotBlock(t *testing.T) {
	for name, happens := range map[string]func(*admissionFixture, Digest){
		"none": func(c *admissionFixture, _ Digest) { c.must(c.text(`set_scanners {}`)) },
		"none for this": func(c *admissionFixture, _ Digest) {
			c.must(c.text(`set_scanners {scanners {name: "s" repositories: "b/**"}}`))
		},
		"it does not answer": func(c *admissionFixture, _ Digest) {
			c.must(c.text(`set_scanners {scanners {name: "s" trouble: "refused"}}`))
		},
		"the scan has failed": func(c *admissionFixture, d Digest) { c.report(c.planned(d, metav1.ScanOutcome_SCAN_OUTCOME_FAILED)...) },
		"it cannot scan this": func(c *admissionFixture, d Digest) {
			c.report(c.planned(d, metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE)...)
		},
		"its database is old": func(c *admissionFixture, d Digest) {
			c.must(c.text(`set_scanners {scanners {name: "s" database_time: 1 database_age: 1}}`))
			c.scan(d)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newAdmissionFixture(t, cleanProd)
			d := c.image("one")
			c.expect(c.move(d), "pending", "s has not scanned it")
			if wanted := c.ask(&metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: c.pushed[d]}}, scans); len(wanted) != 1 {
				t.Errorf("wanted: %v", wanted)
			}
			if happens(c, d); len(c.wanted(scans)) > 0 {
				t.Error("a scan is still wanted")
			}
			c.must(c.move(d))
		})
	}
}

func TestRestoreKeepsNewestPoliciesAndWaitsForNoScan(t *testing.T) {
	c := newAdmissionFixture(t, "")
	d, revoked := c.image("one"), c.image("revoked")
	moment, to := imported(t, c.State()), aRestoration
	c.policy(cleanProd + twoSigners + `requirements {name: "r" repositories: "**" tags: "v*" signers: "ci"}`)
	c.must(c.revoke("IMAGE", revoked.Bytes(), ""))
	to.Newest = imported(t, c.State())
	v := restored(t, moment, to).View()
	defer v.Close()
	c.must(v.MayMove(app, "prod", d, c.wall)) // scans are paused
	c.expect(v.MayMove(app, "v1", revoked, c.wall), "denied", "leaked")
}

func TestKnownVulnerabilitiesApplyAfterScanFailure(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	d := c.scan(c.image("one"), vulnerability("CVE-1", "high", "2"))
	c.report(c.planned(d, metav1.ScanOutcome_SCAN_OUTCOME_FAILED)...)
	c.must(c.text(`set_scanners {scanners {name: "s" trouble: "refused"}}`))
	c.expect(c.move(d), "denied", "CVE-1")
	if r := c.view().report(d, "s"); r.GetFailures() != 1 || r.GetDatabaseTime() != 1 || r.GetScanned() == nil {
		t.Errorf("report: %v", r)
	}
}

func TestIndexHasTheVulnerabilitiesOfItsPlatforms(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	amd, arm := c.scan(c.image("amd")), c.image("arm")
	index := c.indexOf(amd, c.indexOf(arm), c.attestation("sbom"))
	c.expect(c.move(index), "pending")
	c.scan(arm, vulnerability("CVE-1", "high", "2"))
	c.expect(c.move(index), "denied", "CVE-1")
	c.scan(arm)
	c.must(c.move(index))
	c.must(c.move(c.imageOf("application/vnd.cncf.helm.config.v1+json", "application/x-tar", "chart", "")))
	c.expect(c.move(c.stored(c.imageOf(imageConfigs[0], tarLayer, "disguised", `,"artifactType":"application/x"`))), "pending")
	twoFaced := c.manifest(MediaTypeIndex, `"manifests":[%s],"Manifests":[%s]`, descriptorJSON(MediaTypeImage, amd), descriptorJSON(MediaTypeImage, c.image("dirty")))
	c.expect(c.move(c.stored(twoFaced)), "denied", "capitals")
	if masked := c.stored(c.imageOf(imageConfigs[0], tarLayer, "masked", `,"Config":{"mediaType":"x"}`)); !c.view().nature(masked).runnable() {
		t.Error("an image passes for an artifact")
	}
	var many []Digest
	for i := range maxPlatforms + 1 {
		many = append(many, c.attestation(fmt.Sprint(i)))
	}
	c.expect(c.move(c.indexOf(append(many, c.image("hidden"))...)), "denied", "too many")
}

func TestImpossibleScanIsNotAwaited(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	c.expect(c.move(c.build("new")), "denied", newContentPrefix, "Push it under another tag", "pontoon promote")
	d := c.image("one")
	c.expect(c.promote(d, "a/other"), "pending")
	c.must(c.text(`set_scanners {scanners {name: "s" repositories: "a/other"}}`))
	c.expect(c.promote(d, "a/other"), "denied", newContentPrefix, "promote a/other@")
}

func TestNewVulnerabilityDeniesPullsOnlyIfConfigured(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	d := c.scan(c.image("one"))
	c.must(c.move(d))
	c.pulls("prod", d, "quiet")
	c.scan(d, vulnerability("CVE-1", "critical", "2"))
	c.pulls("prod", d, "warned")
	c.policy(`gates {name: "g" repositories: "a/**" severity: SEVERITY_HIGH refuse_pulls: true}`)
	c.pulls("", d, "denied")
	c.pulls("", c.image("just pushed"), "quiet")
	c.must(c.exempt(`id: "CVE-1" repositories: "a/**"`))
	c.pulls("", d, "quiet")
}

// meteredSource counts the rows that are read.
type meteredSource struct {
	rowSource
	n *int
}

func (s meteredSource) get(key, buf []byte) ([]byte, bool, error) {
	*s.n++
	return s.rowSource.get(key, buf)
}

func (s meteredSource) scan(low, high []byte, fn func(key, value []byte) bool) error {
	*s.n++
	return s.rowSource.scan(low, high, func(k, v []byte) bool { *s.n++; return fn(k, v) })
}

func TestAPullReadsFewRows(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	d := c.scan(c.release("one"), vulnerabilities(3000)...)
	for policy, most := range map[string]int{
		// Each count includes the row of the project's rules. A vulnerability rule also reads the manifest, to find encrypted layers.
		// A signature rule checks whether there are revocations, which could apply to an index of the image.
		// A rule that does not deny pulls checks whether the project has a cache, in which it would.
		"": 1, strings.Replace(cleanProd, "a/**", "b/**", 1): 1, signedProd: 8, cleanWith("grace_days: 1"): 6, cleanProd: 13,
	} {
		c.policy(policy)
		n, v := 0, c.view()
		v.SkipHotRows()
		v.src = meteredSource{v.src, &n}
		if _, err := v.JudgePull(app, "prod", d, c.wall); err != nil || n > most {
			t.Errorf("%s: %d rows were read, expected at most %d: %v", policy, n, most, err)
		}
	}
}

func TestTagMoveReadsABoundedNumberOfVulnerabilities(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	d := c.scan(c.image("one"), vulnerability("CVE-1", "high", "2"), vulnerability("CVE-2", "high", "2"))
	c.must(c.exempt(`id: "CVE-1" repositories: "**"`))
	j := c.view().evaluator(app, c.wall)
	j.budget = 0
	if r := j.rulings("prod", d)[0]; r.Standing != Unmet || !strings.Contains(r.Why, "too many exempt") {
		t.Errorf("got %+v", r)
	}
}

func TestRescanWritesOnlyChangesAndReportsNewVulnerabilities(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	d, found := c.image("one"), vulnerabilities(1000)
	c.must(c.put("a/other", d))
	steps := c.planned(d, metav1.ScanOutcome_SCAN_OUTCOME_DONE, vulnerability("CVE-low", "low", ""))
	c.report(&metav1.PutReport{Repository: app, Digest: d.Bytes(), Scanner: "s", Add: steps[0].GetAdd()})
	c.expect(c.move(d), "pending") // an incomplete report does not count
	c.scan(d, found...)
	if steps := c.planned(d, metav1.ScanOutcome_SCAN_OUTCOME_DONE, found...); len(steps) != 1 || len(steps[0].GetAdd())+len(steps[0].GetRemove()) > 0 {
		t.Errorf("an unchanged scan takes %d steps", len(steps))
	}
	found[0], found[1], found[2] = vulnerability("CVE-00000", "critical", "9"), vulnerability("CVE-00001", "low", "9"), vulnerability("CVE-new\x00\x1b[2J", "high", "")
	before := EndOf(c.view().Index())
	steps = c.planned(d, metav1.ScanOutcome_SCAN_OUTCOME_DONE, append(found, found[5])...)
	c.report(steps[0], &metav1.PutReport{Repository: app, Digest: d.Bytes(), Scanner: "s", Add: steps[0].GetAdd()}) // and a delayed duplicate
	events, _, err := c.view().Events(before, 10)
	c.must(err)
	var listed []string
	for _, e := range events {
		for _, f := range e.GetFindings().GetWorst() {
			listed = append(listed, e.GetRepository()+" "+f.GetId())
		}
	}
	if got := strings.Join(listed, ", "); got != "a/app CVE-00000, a/app CVE-new  [2J, a/other CVE-00000, a/other CVE-new  [2J" {
		t.Errorf("told: %s", got)
	}
	var counts []string
	for _, n := range c.view().report(d, "s").GetCounts() {
		counts = append(counts, fmt.Sprint(n.GetCount(), " ", SeverityName(n.GetSeverity())))
	}
	if got := strings.Join(counts, ", "); got != "1 critical, 997 high, 1 high, 1 low" || c.rowsIn(rangeFinding) != 1000 {
		t.Errorf("counts: %s, of %d rows", got, c.rowsIn(rangeFinding))
	}
}

func TestHugeReportDropsLeastSevereAndFitsIntoCommands(t *testing.T) {
	c := newAdmissionFixture(t, "")
	found, long := vulnerabilities(MaxFindings), strings.Repeat("é", 2000)
	found = append(found, &metav1.Finding{Id: long, Package: long, Version: long, Fixed: long, Title: long, Link: long, Vex: long, Severity: metav1.Severity_SEVERITY_CRITICAL})
	steps := c.planned(c.image("one"), metav1.ScanOutcome_SCAN_OUTCOME_DONE, found...)
	worst := steps[0].GetAdd()[0]
	if c.report(steps[0]); len(steps) != MaxFindings/reportStep+1 || steps[len(steps)-1].GetReport().GetOmitted() != 1 || worst.GetSeverity() != metav1.Severity_SEVERITY_CRITICAL ||
		2*reportStep*proto.Size(worst) > MaxCommand {
		t.Errorf("%d steps, which begin with %v", len(steps), worst)
	}
}

func TestReportIsDeletedWithLastCopyOfImage(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	d := c.scan(c.image("one"), vulnerabilities(3*cleanupStep)...)
	c.must(c.put("a/other", d))
	c.must(c.text(`delete_manifest {repository: "a/other" digest: %s}`, quoted(d.Bytes())))
	if n := c.rowsIn(rangeFinding); n != 3*cleanupStep {
		t.Errorf("%d findings are left", n)
	}
	c.remove(d)
	c.stored(d)
	c.must(c.text(`tidy {}`))
	if r, n := c.view().report(d, "s"), c.rowsIn(rangeFinding); n != 2*cleanupStep || int(totalFindings(r)) != n || !c.view().awaitsScan(app, d) {
		t.Errorf("an image that came back has %d findings and %v", n, r)
	}
	late := c.planned(d, metav1.ScanOutcome_SCAN_OUTCOME_DONE, vulnerability("CVE-late", "low", ""))
	c.must(c.text(`want_examinations {wanted {examination: EXAMINATION_SCAN repository: %q digest: %s}}`, app, quoted(d.Bytes())))
	c.remove(d)
	for range 3 {
		c.must(c.text(`tidy {}`))
	}
	c.report(late...)
	c.examine(app, d)
	if n := c.rowsIn(rangeFinding, rangeReport, rangeWanted, rangeVerdict); n > 0 {
		t.Errorf("%d rows are left", n)
	}
}
