package scan

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const soon = 10 * time.Second

func TestPlatformsAreScannedOnceAndNothingElse(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.cfg.Scanners[0].Repositories = []string{"a/**"}
		w.start()
		w.set(func() { w.scanTime = 2 * time.Second })
		amd, arm := w.image("a/x", "amd"), w.image("a/x", "arm")
		provenance := w.put("a/x", "", object{"layers": []object{w.layer("a/x", "application/vnd.in-toto+json", "{ }")}})
		w.put("a/x", "all", object{"manifests": []object{describe(meta.MediaTypeImage, amd), describe(meta.MediaTypeImage, arm), describe(meta.MediaTypeImage, provenance)}})
		w.put("a/x", "chart", object{"config": w.layer("a/x", "application/vnd.cncf.helm.config.v1+json", "{}"), "layers": []object{}})
		w.image("a/copy", "amd")
		w.image("b/x", "uncovered")
		w.wantScans(soon, "amd arm")
		r := w.wantReport(amd, "DONE CVE-1")
		if r.GetDuration() != int64(2*time.Second) || r.GetDatabaseTime() != w.database.UnixNano() || r.GetProgram() != "Test 1" || len(r.GetCovered()) != 1 {
			t.Errorf("%v", r)
		}
		before := w.index()
		w.start()
		if w.wantScans(10*time.Minute, ""); w.index() != before {
			t.Errorf("%d commands while nothing happened", w.index()-before)
		}
	})
}

func TestPendingTagUpdateIsScannedFirstAndNewLeaderResumes(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.set(func() { w.scanTime = time.Minute })
		first := w.image("a/x", "1")
		w.image("a/x", "2")
		third := w.image("a/x", "3")
		w.wantScans(soon, "1")
		w.do(`want_examinations {wanted {examination: EXAMINATION_SCAN repository: "a/x" digest: %s}}`, digestText(third))
		w.wantScans(2*time.Minute, "3 2")
		w.start()
		w.wantScans(5*time.Minute, "2")
		w.wantReport(first, "DONE CVE-1")
	})
}

func TestBacklogLeavesWorkerForNewImages(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.stop()
		w.image("a/x", "old")
		w.image("a/y", "older")
		w.set(func() { w.scanTime = time.Minute })
		w.cfg.Scanners[0].Concurrency = 2
		w.start()
		w.wantScans(soon, "old")
		w.image("a/x", "new")
		w.image("a/x", "newer")
		w.wantScans(soon, "new")
	})
}

func TestNewDatabaseRescansImagesInUse(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.image("a/forgotten", "forgotten")
		w.image("a/gated", "gated")
		pinned, pulled := w.image("a/pinned", "pinned"), w.image("a/pulled", "pulled")
		w.do(`set_pin {repository: "a/pinned" digest: %s name: "runs" ttl: %d}`, digestText(pinned), day)
		w.do(`set_verdict_policy {policy {gates {name: "g" repositories: "a/gated" severity: SEVERITY_CRITICAL}}}`)
		w.wantScans(w.cfg.InUse+time.Minute, "forgotten gated pinned pulled")
		w.do(`add_pulls {pulls {repository: "a/pulled" digest: %s count: 1}}`, digestText(pulled))
		w.image("a/pushed", "pushed")
		w.wantScans(2*time.Minute, "pushed")
		w.set(func() { w.database = time.Now() })
		w.wantScans(2*time.Minute, "gated pinned pulled pushed")
		if s := w.scanners()[0]; s.GetDatabaseTime() != w.database.UnixNano() || s.GetDatabaseAge() != int64(day) {
			t.Errorf("%v", s)
		}
	})
}

func TestFutureDatabaseTimeIsIgnoredAndReportExpires(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.set(func() { w.database = time.Now().AddDate(1, 0, 0) })
		w.cfg.InUse = 30 * day
		w.start()
		d := w.image("a/x", "v")
		w.wantScans(soon, "v")
		if r := w.wantReport(d, "DONE CVE-1"); r.GetDatabaseTime() != 0 {
			t.Errorf("%v", r)
		}
		w.stop()
		w.wait(day)
		w.start()
		w.wantScans(soon, "v")
	})
}

func TestScannerOutageIsReportedAndLosesNoScan(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.set(func() { w.down = errors.New("refused") })
		w.wait(2 * time.Minute)
		d := w.image("a/x", "v")
		before := w.index()
		w.set(func() { w.down = errors.New("refused in other words") })
		if w.wantScans(5*time.Minute, ""); w.scanners()[0].GetTrouble() != "refused" || w.index() != before {
			t.Errorf("%v, after %d commands", w.scanners(), w.index()-before)
		}
		w.set(func() { w.down = nil })
		if w.wantScans(2*time.Minute, "v"); w.scanners()[0].GetTrouble() != "" {
			t.Errorf("%v", w.scanners())
		}
		w.wantReport(d, "DONE CVE-1")
		w.cfg.Scanners = nil
		if w.start(); len(w.scanners()) != 0 {
			t.Errorf("without scanners in the settings: %v", w.scanners())
		}
	})
}

func TestFailedScanKeepsVulnerabilitiesAndBacksOff(t *testing.T) {
	withHarness(t, func(w *harness) {
		d := w.image("a/x", "v")
		w.wantScans(soon, "v")
		w.set(func() { w.database, w.fails = time.Now(), errors.New("no\x1b[2J") })
		w.wantScans(10*time.Minute, "v v v")
		w.wantReport(d, "FAILED no [2J, with (hidden) CVE-1")
		w.set(func() { w.fails, w.scanTime = nil, time.Hour })
		w.wantScans(25*time.Minute, "v")
		w.wantReport(d, "FAILED no report within 10m0s, which is the scanner's timeout CVE-1")
	})
}

func TestSparseImageIsScannedWhenLayersArrive(t *testing.T) {
	withHarness(t, func(w *harness) {
		settings := meta.DefaultSettings()
		settings.SparseImages = true
		w.must(w.Configure(t.Context(), settings))
		d := w.named("v", w.put("a/x", "v", object{"layers": []object{describe(typeLayer, digestOf("late"))}}))
		w.wantScans(2*time.Minute, "")
		w.wantReport(d, "UNSPECIFIED")
		w.layer("a/x", typeLayer, "late")
		w.wantScans(2*time.Minute, "v")
	})
}

func TestARestoredClusterScansNothingUntilItIsResumed(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.stop()
		w.image("a/x", "v")
		w.must(w.Close())
		w.must(meta.Restore(w.store, meta.Restoration{ClusterID: "2", Epoch: "2", Life: "2", NodeID: "2", Configuration: []byte("2")}))
		w.openLedger()
		w.start()
		w.wantScans(time.Minute, "")
		w.do(`resume_webhooks {}`)
		w.wantScans(soon, "v")
	})
}

func TestSBOMsAndVEXAreFoundInAllLocations(t *testing.T) {
	withHarness(t, func(w *harness) {
		d, other := w.image("a/x", "v"), w.image("a/x", "other")
		w.wantScans(soon, "v other")
		annotated := func(m object, key, value string) object { m["annotations"] = object{key: value}; return m }
		attestation := w.put("a/x", "", object{"layers": []object{
			annotated(w.layer("a/x", "application/vnd.in-toto+json", "1"), "in-toto.io/predicate-type", "https://spdx.dev/Document"),
			annotated(w.layer("a/x", "application/vnd.in-toto+json", "2"), "in-toto.io/predicate-type", "https://slsa.dev/provenance/v0.2"),
		}})
		index := w.put("a/x", "all", object{"manifests": []object{
			describe(meta.MediaTypeImage, d), annotated(describe(meta.MediaTypeImage, attestation), "vnd.docker.reference.digest", d.String()),
		}})
		w.put("a/x", strings.Replace(d.String(), ":", "-", 1)+".att", object{"layers": []object{
			annotated(w.layer("a/x", "application/vnd.dsse.envelope.v1+json", "3"), "predicateType", "https://cyclonedx.org/vex"),
		}})
		w.attach("a/x", d, "application/vnd.cyclonedx+json", "4")
		w.attach("a/x", d, "application/vnd.cncf.notary.signature+json", "5")
		w.put("a/x", "", annotated(object{
			"subject": describe(meta.MediaTypeIndex, index), "layers": []object{w.layer("a/x", "application/vnd.dev.sigstore.bundle.v0.3+json", `{"statements": []}`)},
		}, "dev.sigstore.bundle.predicateType", "https://openvex.dev/ns"))
		w.wantScans(soon, "")
		w.wantReportIn("a/x", d, "DONE CVE-1 vex/openvex/referrer vex/cyclonedx/tag sbom/cyclonedx/referrer sbom/spdx/index")
		w.wantReportIn("a/x", other, "DONE CVE-1")
	})
}

const typeVEX = "application/vnd.openvex+json"

func vexOf(status, when string) string {
	return `{"timestamp": "` + when + `-01-01T00:00:00Z", "statements": [{"vulnerability": {"name": "CVE-1"}, "status": "` + status + `"}]}`
}

func statementsIn(body []byte) []statement {
	doc, _ := parseVEX(body) // the callers check the statements
	return doc.statements
}

func TestStatementAppliesOnlyToItsProducts(t *testing.T) {
	image := digestOf("image")
	here := strings.Replace(image.String(), ":", "%3A", 1)
	f := newFinding("CVE-1", "drip", "1:1.0", "", "High", "")
	for products, want := range map[string]bool{
		`"pkg:oci/app"`: true, `{"@id": "pkg:oci/app@` + here + `"}`: true, `{"identifiers": {"purl": "pkg:deb/debian/drip@1%3A1.0?arch=amd64"}}`: true,
		`{"@id": "pkg:oci/app", "subcomponents": [{"@id": "pkg:deb/debian/drip"}]}`:  true,
		`{"@id": "pkg:oci/app", "subcomponents": [{"@id": "pkg:deb/debian/other"}]}`: false,
		`"pkg:oci/app@` + digestOf("other").String() + `"`:                           false,
		`"pkg:deb/debian/drip@2.0"`:                                                  false, `"pkg:npm/%40scope/drip"`: false, `"something"`: false,
	} {
		all := statementsIn([]byte(byteOrderMark + `{"predicate": {"statements": [{"vulnerability": "CVE-1", "products": [` + products + `]}]}}`))
		if len(all) != 1 {
			t.Fatalf("%s: %v", products, all)
		}
		if all[0].from = (&document{subjects: []meta.Digest{image}, names: map[imageName]bool{{name: "app"}: true}}); all[0].appliesTo(f) != want {
			t.Errorf("%s: want %t", products, want)
		}
	}
	// The payload is {"predicate":{"statements":[{"vulnerability":{"name":"B","aliases":["A"]}}]}}.
	all := statementsIn([]byte(`{"dsseEnvelope": {"payload": "eyJwcmVkaWNhdGUiOnsic3RhdGVtZW50cyI6W3sidnVsbmVyYWJpbGl0eSI6eyJuYW1lIjoiQiIsImFsaWFzZXMiOlsiQSJdfX1dfX0="}}`))
	if len(all) != 1 || !slices.Equal(all[0].Vulnerability, vulnerabilityNames{"A", "B"}) {
		t.Errorf("a bundle has %v", all)
	}
}

func TestUnresponsiveScannerIsReportedAsDown(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.do(`set_verdict_policy {policy {gates {name: "g" repositories: "a/x" tags: "prod" severity: SEVERITY_CRITICAL}}}`)
		w.set(func() { w.checkTime = 5 * time.Minute })
		w.start()
		d := w.image("a/x", "v")
		w.wantScans(checkStallTime+soon, "")
		w.view(func(v *meta.View) error { return v.MayMove("a/x", "prod", d, time.Now().UnixNano()) })
		w.set(func() { w.checkTime = 0 })
		if w.wantScans(5*time.Minute, "v"); w.scanners()[0].GetTrouble() != "" {
			t.Errorf("%v", w.scanners())
		}
	})
}

func TestImagesWithExternalLayerURLsAreNotScanned(t *testing.T) {
	withHarness(t, func(w *harness) {
		const foreign = "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip"
		withURLs := func(layer object) []object {
			layer["urls"] = []string{"http://elsewhere.test/"}
			return []object{layer}
		}
		absent, padding := withURLs(describe(foreign, digestOf("absent"))), object{"a": strings.Repeat("a", meta.MaxInlineBody)}
		var refused []meta.Digest
		for _, m := range []object{{"layers": absent}, {"layers": absent, "annotations": padding}, {"layers": []object{}, "layerſ": absent}} {
			refused = append(refused, w.named("refused", w.put("a/x", "", m)))
		}
		w.named("here", w.put("a/x", "", object{"layers": withURLs(w.layer("a/x", foreign, "here")), "annotations": padding}))
		w.wantScans(soon, "here")
		for _, d := range refused {
			w.wantReport(d, "FAILED layer "+digestOf("absent").String()+" is stored outside the registry, and scanners are not sent to external URLs: push the layer too")
		}
	})
}

func TestTooExpensiveVEXDocumentIsIgnored(t *testing.T) {
	all := statementsIn([]byte(`{"statements": [{"vulnerability": "CVE-1", "products": [` + strings.Repeat(`"other",`, 1000) + `"pkg:oci/app"]}]}`))
	for findings, want := range map[int]int{10: 10, 1000: 0} {
		byID, d := map[string][]*metav1.Finding{}, &document{names: map[imageName]bool{{name: "app"}: true}}
		for range findings {
			byID["CVE-1"] = append(byID["CVE-1"], newFinding("CVE-1", "drip", "1.0", "", "High", ""))
		}
		if err := d.matchStatements(all, byID); len(d.latest) != want || (err == nil) != (want > 0) {
			t.Errorf("it is about %d of %d findings, want %d", len(d.latest), findings, want)
		}
	}
}
