package notify

import (
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

func TestOnlyFirstAndRequestedScansAreReportedAsComplete(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.start(Endpoint{Name: "configured", URL: "https://configured/", Timeout: time.Second, Backoff: time.Second})
		w.do(`set_scanners {scanners {name: "fast"} scanners {name: "slow"}}`)
		w.create("a/ci", "", "scan.complete")
		w.create("a/alerts", "", "finding")
		w.wantDelivered("configured", "")
		w.push("a/x", "v1 v2")
		w.push("b/x", "v1")
		scan := func(image, scanner, outcome, findings, want string) {
			t.Helper()
			w.do(`put_report {repository: "a/x" digest: "\x01%32s" scanner: %q report {outcome: SCAN_OUTCOME_%s} %s}`,
				image, scanner, outcome, findings)
			w.wantDelivered("ci", strings.Repeat("scan.complete", min(1, len(want))))
			w.mu.Lock()
			defer w.mu.Unlock()
			if !strings.Contains(w.lastAt["ci"], want) {
				t.Errorf("got %s, want %s", w.lastAt["ci"], want)
			}
		}
		const clean, nothing = `"totals":{}`, ""
		scan("v1", "fast", "DONE", "", nothing)
		scan("v1", "slow", "FAILED", "", nothing)
		scan("v1", "slow", "DONE", "", clean)
		scan("v1", "slow", "DONE", "", nothing)

		w.do(`request_scan {request {repositories: "b/**"}}`)
		w.do(`request_scan {request {repositories: "a/x" digest: "\x01%32s"}}`, "v2")
		scan("v1", "slow", "DONE", "", nothing)
		w.do(`request_scan {request {repositories: "a/x" digest: "\x01%32s"}}`, "v1")
		scan("v1", "slow", "FAILED", "", nothing)
		scan("v1", "slow", "DONE", "", clean)
		scan("v1", "slow", "DONE", "", nothing)
		w.do(`request_scan {request {repositories: "**"}}`)
		scan("v1", "slow", "DONE", "", clean)
		w.wantDelivered("alerts", "")
		w.wantDelivered("configured", "v1 v2 v1")

		scan("v2", "slow", "DONE", `add {id: "CVE-1" severity: SEVERITY_HIGH}`, nothing)
		scan("v2", "fast", "DONE", "", `"scanner":"slow","totals":{"high":1}`)

		const unassessed, rescan = `DONE covered: "not assessed: fedora 40"`, `request_scan {request {repositories: %q}}`
		w.do(rescan, "a/**")
		scan("v2", "slow", unassessed, "", `"totals":{"high":1},"fixable":0,"partial":true}`) // the other scanner's coverage is unknown
		w.do(rescan, "a/x*")
		scan("v2", "fast", `DONE covered: "assessed"`, "", `"totals":{"high":1},"fixable":0}`)
		w.do(`set_scanners {scanners {name: "slow"}}`)
		w.do(rescan, "a/x")
		scan("v2", "slow", unassessed, "", `"totals":{"high":1},"fixable":0,"partial":true}`)
		for _, outcome := range []string{unassessed, `DONE covered: "not assessed: ` + meta.ReasonEndOfSupport + `debian 9"`} {
			scan("v1", "slow", outcome, "", "scan.complete")
			w.mu.Lock()
			if strings.Contains(w.lastAt["ci"], clean) {
				t.Errorf("an unassessed image is reported as clean: %s", w.lastAt["ci"])
			}
			w.mu.Unlock()
			w.do(rescan, "a/*")
		}
	})
}

func TestAScannedImageIsAnnouncedInEachNewRepository(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.do(`set_scanners {scanners {name: "s"}}`)
		w.create("b/alerts", "", "finding", "manifest.push", "tag.push")
		w.push("a/x", "v1")
		w.do(`put_report {repository: "a/x" digest: "\x01%32s" scanner: "s" report {outcome: 1} add {id: "CVE-1" severity: SEVERITY_HIGH}}`, "v1")
		w.push("b/x", "v1 v1")
		w.wantDelivered("alerts", "v1 finding.new v1")
		w.do(`promote_content {repository: "b/y" from: "a/x" manifests: "\x01%32s"}`, "v1")
		w.wantDelivered("alerts", "manifest.push finding.new")
	})
}
