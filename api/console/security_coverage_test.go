package console

import (
	"math"
	"net/http"
	"net/url"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestASearchOfNoImageIsNoAllClear(t *testing.T) {
	d := imageFixtureOn(t, newLoginHarness)
	d.grant("user:ann", "auditor", "**")
	d.scanned("shop/app", d.plain("shop/app", "a", "v1"), log4Shell)
	check := func(filter, reason string) {
		t.Helper()
		for _, query := range []string{"?q=CVE-2021-44228&", "?show=unscanned&", "?"} {
			p := d.get(securityPath + query + filter)
			p.has(reason, "No image was searched")
			p.lacks("No scanned image matches", "No vulnerabilities were found", "Critical 0", "shop")
			if notes := d.get(securityExportPath + query + filter).csvColumns("note"); !strings.Contains(strings.Join(notes, ""), reason) {
				t.Errorf("the export of %s has the notes %q", query, notes)
			}
		}
	}
	check("", "You are not logged in")
	d.get(securityPath + "?show=violations").has("You are not logged in")
	d.get(packageSearchPath + "?name=log4j").has("You are not logged in")
	d.logIn("ann")
	check("", "Only the repositories that you can pull from")
	d.logIn("root")
	check("project=typo", "Images searched: 0 of 0.")
}

func TestASearchCountsTheImagesThatItCannotDecide(t *testing.T) {
	d := newActionFixture(t)
	d.scanned("bank/app", d.plain("bank/app", "a"))
	d.plain("shop/app", "new")
	for name, report := range map[string]*metav1.Report{
		"unsupported": {Outcome: metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE},
		"truncated":   {Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE, Omitted: 1},
	} {
		d.command(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
			Repository: "shop/app", Digest: packedDigest(d.plain("shop/app", name)).Bytes(), Scanner: "trivy", Report: report,
		}}})
	}
	for _, query := range []string{"?q=CVE-1&", "?"} {
		d.get(securityPath+query).has("Only the repositories", "Images searched: 1 of 3. Not scanned: 1. Not supported by any scanner: 1.",
			"least severe vulnerabilities: 1.")
		d.get(securityPath + query + "project=shop").lacks("Only the repositories")
	}
}

func TestTheVulnerabilitySearchUnderstandsOrRejectsItsText(t *testing.T) {
	d := newActionFixture(t)
	d.scanned("shop/app", d.plain("shop/app", "a"), log4Shell, vulnerable("odd, ID", "libwebp7", metav1.Severity_SEVERITY_LOW))
	find := func(text string) testPage { return d.get(securityPath + "?q=" + url.QueryEscape(text)) }
	for _, text := range []string{"log4j-core@1.0", "pkg:maven/org.apache.logging.log4j/log4j-core", "libwebp", "libwe*"} {
		find(text).lists("shop/app")
	}
	find("GHSA-jfh8-c2jp-5v3q").has("Aliases are not resolved")
	find("log4j-core@1.1").has("No scanned image matches")
	for _, text := range []string{
		"CVE-2021-44228,CVE-2021-45046", "CVE-2021-44228 log4j", "CVE-2021", "CVE-2021-*", "log4j<2.17", "log4j,xz", "pkg:log4j",
		"https://example.com/CVE-2021-44228", "CVE-2021-44228: title, CVE-2021-45046", "pkg:npm/*",
		"odd, ID", // the response must not reveal that some repository has this ID
	} {
		find(text).wantStatus(http.StatusBadRequest)
	}
}

func TestAFailedRescanDoesNotCountAsSearched(t *testing.T) {
	d := newActionFixture(t)
	image := d.plain("shop/app", "a")
	d.scanned("shop/app", image, log4Shell)
	d.command(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
		Repository: "shop/app", Digest: packedDigest(image).Bytes(), Scanner: "trivy",
		Report: &metav1.Report{Outcome: metav1.ScanOutcome_SCAN_OUTCOME_FAILED},
	}}})
	d.get(securityPath + "?q=CVE-2027-1111").has("Images searched: 0 of 1. Not scanned: 1.")
	d.get(securityPath + "?show=unscanned").has("The scan failed")
	d.get(securityPath + "?q=CVE-2021-44228").lists("shop/app")
	d.scanned("shop/app", image)
	d.get(securityPath + "?q=CVE-2027-1111").has("Images searched: 1 of 1.")
}

func TestTheVulnerabilitiesOfAnImageAreFilteredAsInTheSearch(t *testing.T) {
	s := newImageFixture(t)
	const low = metav1.Severity_SEVERITY_LOW
	s.scanned("shop/app", s.plain("shop/app", "a", "v1"),
		vulnerable("CVE-1", "libssl3", low), vulnerable("CVE-2", onlyPackage[0].GetName(), low), vulnerable("CVE-3", "xz", low))
	for _, text := range []string{"libssl*", "libssl@1.0"} {
		p := s.get(shopApp.SecurityURL("v1") + "&q=" + text)
		p.has("CVE-1", "CVE-2") // unfinishedIndex returns onlyPackage for every text
		p.lacks("CVE-3")
	}
}

func TestAFailedRescanDoesNotLookClean(t *testing.T) {
	d := newImageFixture(t)
	image := d.plain("shop/app", "a", "v1")
	d.scanned("shop/app", image)
	d.get(shopApp.URL()).has("No vulnerabilities")
	d.command(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
		Repository: "shop/app", Digest: packedDigest(image).Bytes(), Scanner: "trivy",
		Report: &metav1.Report{Outcome: metav1.ScanOutcome_SCAN_OUTCOME_FAILED},
	}}})
	for _, path := range []string{shopApp.URL(), shopApp.SecurityURL("v1")} {
		p := d.get(path)
		p.has("Not scanned")
		p.lacks("No vulnerabilities")
	}
}

func TestAnOutdatedScanIsNoAllClear(t *testing.T) {
	d := newImageFixture(t)
	d.scanned("shop/app", d.plain("shop/app", "a", "v1"))
	d.get(securityPath + "?q=CVE-1").lacks("outdated")
	d.command(&metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{
		Scanners: []*metav1.Scanner{{Name: "trivy", DatabaseTime: math.MaxInt64}},
	}}})
	d.get(securityExportPath+"?show=unscanned").exports("repository tags scan", "shop/app|v1|outdated")
	const gap = "may lack recent vulnerabilities: 1."
	for _, query := range []string{"?q=CVE-1", ""} {
		d.get(securityPath + query).has(gap)
		if notes := d.get(securityExportPath + query).csvColumns("note"); !strings.Contains(strings.Join(notes, ""), gap) {
			t.Errorf("the export of %q has the notes %q", query, notes)
		}
	}
	for _, path := range []string{shopApp.URL(), shopApp.SecurityURL("v1"), securityPath + "?show=unscanned"} {
		p := d.get(path)
		p.has("The scan is outdated")
		p.lacks("No vulnerabilities")
	}
}

func TestOnlyCheckedTagsHaveNoViolations(t *testing.T) {
	d := newActionFixture(t)
	d.scanned("shop/app", d.plain("shop/app", "a", "v1"))
	unscanned := d.plain("shop/app", "b", "v2")
	d.command(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: &metav1.VerdictPolicy{
		Gates: []*metav1.Gate{{Name: "g", Repositories: []string{"**"}, Severity: metav1.Severity_SEVERITY_HIGH}},
	}}}})
	check := func(project, empty, checked string) {
		t.Helper()
		query := "?show=violations&project=" + project
		d.get(securityPath + "?project=" + project).has(empty)
		d.get(securityPath+query).has(empty, checked)
		if notes := d.get(securityExportPath + query).csvColumns("note"); !strings.Contains(strings.Join(notes, ""), checked) {
			t.Errorf("the export of %s has the notes %q", project, notes)
		}
	}
	check("typo", "No tag was checked", "images checked: 0 of 0")
	check("shop", "some images could not be checked", "images checked: 1 of 2")
	d.scanned("shop/app", unscanned)
	check("shop", "No policy violations were found", "images checked: 2 of 2")
}

func TestViolationsIncludeUntaggedImages(t *testing.T) {
	d := newActionFixture(t)
	replaced := d.plain("shop/app", "a", "v1")
	d.scanned("shop/app", replaced, &metav1.Finding{Id: "CVE-1", Package: "xz", Severity: metav1.Severity_SEVERITY_HIGH})
	d.scanned("shop/app", d.plain("shop/app", "b", "v1"))
	d.command(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: &metav1.VerdictPolicy{
		Gates: []*metav1.Gate{{Name: "g", Repositories: []string{"**"}, Severity: metav1.Severity_SEVERITY_HIGH, RefusePulls: true}},
	}}}})
	d.get(securityPath+"?show=violations").has("Pulls blocked", "checked: 2 of 2")
	d.get(securityPath + "?show=violations&severity=critical").lacks("No policy violations were found")
	d.get(securityExportPath+"?show=violations").exports("digest rule", packedDigest(replaced).String()+"|g")
}
