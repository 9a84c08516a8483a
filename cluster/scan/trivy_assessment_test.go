package scan

import (
	"strings"
	"testing"
	"time"
)

// chaos/soak/scan checks the same kinds of images with the real Trivy.
func TestTrivyReportsAnOperatingSystemThatItDidNotAssess(t *testing.T) {
	const listed, empty = `{"Class": "os-pkgs", "Packages": [{"Name": "drip"}]}`, `{"Class": "os-pkgs"}`
	const language = `{"Class": "lang-pkgs", "Vulnerabilities": [{"VulnerabilityID": "CVE-1"}]}`
	for _, c := range []struct{ family, name, results, want string }{
		{"", "", "", ""},
		{"", "", language, ""},
		{"activestate", "1", language, ""},
		{"debian", "12.5", listed, ""},
		{"debian", "12.5", empty, "no package database of debian 12.5"},
		{"debian", "forky/sid", listed, "does not support debian forky/sid"},
		{"debian", "kali-rolling", listed, "does not support debian kali-rolling"},
		{"coreos", "4", listed, "does not support coreos 4"},
		{"fedora", "40", language, "does not support fedora 40"},
		{"none", "", "", "does not recognize the operating system"},
	} {
		y := fakeTrivy(t, "0.70.0", `echo '{"SchemaVersion": 2, "ArtifactName": "`+sampleTarget().reference()+`",
			"Metadata": {"OS": {"Family": "`+c.family+`", "Name": "`+c.name+`"}}, "Results": [`+c.results+`]}'`)
		got, err := y.scan(t.Context(), scannerInfo{}, sampleTarget())
		if err != nil || !strings.HasSuffix(got.unassessed, c.want) || (got.unassessed == "") != (c.want == "") {
			t.Errorf("%+v: got %q, %v", c, got.unassessed, err)
		}
	}
}

func TestASystemThatTrivyDoesNotRecognizeIsUnassessed(t *testing.T) {
	y := fakeTrivy(t, "0.70.0", `case "$*" in *--file-patterns*) family=debian;; esac
		echo '{"SchemaVersion": 2, "ArtifactName": "`+sampleTarget().reference()+`", "Metadata": {"OS": {"Family": "'$family'"}}}'`)
	got, err := y.scan(t.Context(), scannerInfo{}, sampleTarget())
	if err != nil || !strings.Contains(got.unassessed, "does not recognize") {
		t.Errorf("got %q, %v", got.unassessed, err)
	}
}

func TestAReportWithoutAnAssessmentIsReplacedOnce(t *testing.T) {
	withHarness(t, func(w *harness) {
		d := w.image("a", "fedora")
		w.wantScans(time.Minute, "fedora")
		w.do(`put_report {repository: "a" digest: %s scanner: "s" report {outcome: SCAN_OUTCOME_DONE program: "Trivy 0.70.0" database_time: %d}}`,
			digestText(d), w.database.UnixNano())
		w.set(func() { w.unassessed = "unsupported" })
		w.start()
		w.wantScans(time.Minute, "fedora")
		w.wantReportIn("a", d, "UNSCANNABLE unsupported CVE-1")
		w.start()
		w.wantScans(time.Minute, "")

		w.set(func() { w.database = time.Now() }) // its language packages can have new vulnerabilities
		w.wantScans(2*time.Minute, "fedora")
	})
}

func TestWindowsAndReleasesWithoutSupportAreUnassessed(t *testing.T) {
	const results = `[{"Class": "os-pkgs", "Vulnerabilities": [{"VulnerabilityID": "CVE-1"}]}]`
	for metadata, want := range map[string]string{
		`{"ImageConfig": {"os": "windows"}}`:                           "does not support Windows",
		`{"OS": {"Family": "ubuntu", "Name": "23.04", "EOSL": true}}`:  "end of support of ubuntu 23.04",
		`{"OS": {"Family": "alpine", "Name": "3.18.2", "EOSL": true}}`: "end of support of alpine 3.18",
	} {
		var report trivyReport
		err := decode([]byte(`{"Metadata": `+metadata+`, "Results": `+results+`}`), &report)
		if got := report.unassessed(); err != nil || !strings.HasSuffix(got, want) {
			t.Errorf("%s: got %q, %v", metadata, got, err)
		}
	}
}

func TestAnImageThatIsNotInUseIsScannedAgainForATagMove(t *testing.T) {
	withHarness(t, func(w *harness) {
		d := w.image("a", "unused")
		w.wantScans(time.Minute, "unused")
		w.stop()
		w.wait(2 * day)
		w.set(func() { w.database = time.Now() })
		w.start()
		w.wantScans(time.Minute, "")
		for _, want := range []string{"unused", ""} {
			w.do(`want_examinations {wanted {examination: EXAMINATION_SCAN repository: "a" digest: %s}}`, digestText(d))
			w.wantScans(time.Minute, want)
		}
	})
}
