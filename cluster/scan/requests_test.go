package scan

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (w *harness) wantRequests(n int) {
	w.t.Helper()
	w.view(func(v *meta.View) error {
		all, err := v.ScanRequests(func(*metav1.ScanRequest) bool { return true })
		if len(all) != n {
			w.t.Errorf("the pending requests are %v, want %d", all, n)
		}
		return err
	})
}

func TestARequestScansCurrentImagesOnce(t *testing.T) {
	withHarness(t, func(w *harness) {
		one := w.image("a/x", "1")
		w.image("a/y", "2")
		w.image("b/x", "3")
		index := w.put("a/x", "all", object{"manifests": []object{describe(meta.MediaTypeImage, one)}})
		w.attach("a/x", one, "application/vnd.in-toto+json", "note")
		w.wantScans(time.Minute, "1 2 3")
		w.do(`request_scan {request {repositories: "a/x" digest: %s}}`, digestText(index))
		w.wantScans(time.Minute, "1")
		w.do(`request_scan {request {repositories: "a/**"}}`)
		w.wantScans(time.Minute, "1 2")
		w.wantRequests(0)

		w.set(func() { w.fails = errors.New("broken") })
		w.do(`request_scan {request {repositories: "b/x"}}`)
		w.wantScans(10*time.Second, "3")
		w.wantRequests(0)
	})
}

func TestARequestWaitsForItsScannerAndSurvivesTheLeader(t *testing.T) {
	withHarness(t, func(w *harness) {
		const images = 2*requestBatch + 5
		for i := range images {
			w.image("a/x", fmt.Sprint(i))
		}
		w.wait(time.Minute)
		w.set(func() { w.scanned, w.down, w.scanTime = nil, errors.New("away"), time.Minute })
		w.wait(2 * time.Minute)
		w.do(`request_scan {request {repositories: "a/**"}}`)
		w.wantScans(10*time.Minute, "")
		w.wantRequests(1)

		w.set(func() { w.down = nil })
		w.wait(10*time.Minute + 30*time.Second)
		w.image("b/x", "pushed")
		w.wait(15 * time.Minute)
		w.start()
		w.wait(time.Hour)
		w.wantRequests(0)
		w.set(func() {
			if at := slices.Index(w.scanned, "pushed"); at < 0 || at > 12 {
				t.Errorf("the pushed image waited for the request: %v", w.scanned)
			}
			const interrupted, pushed = 1, 1
			if distinct := len(slices.Compact(slices.Sorted(slices.Values(w.scanned)))); distinct != images+pushed || len(w.scanned) > distinct+interrupted {
				t.Errorf("scanned were %v", w.scanned)
			}
		})
	})
}

func TestAnOlderDatabaseDoesNotReplaceAReport(t *testing.T) {
	withHarness(t, func(w *harness) {
		d := w.image("a/x", "1")
		w.wantScans(time.Minute, "1")
		w.set(func() { w.database = w.database.Add(-time.Hour) })
		w.start()
		w.do(`request_scan {request {repositories: "a/x"}}`)
		w.wantScans(10*time.Second, "1")
		w.wantReport(d, "FAILED the scanner's database is older than that of the last report: update it CVE-1")
		w.wantRequests(0)
		w.set(func() { w.database = time.Now() })
		w.wait(10 * time.Minute)
		w.wantReport(d, "DONE CVE-1")
	})
}
