package scan

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func TestOneImageIsScannedAgainWhenAnAdaptersDatabaseIsDue(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.cfg.InUse = 30 * day
		w.start()
		w.set(func() { w.updateDue = time.Now().Add(time.Hour) })
		w.image("a/x", "1")
		last := w.image("a/y", "2")
		w.wantScans(59*time.Minute, "1 2")
		w.wantScans(5*time.Minute, "2")
		w.wantScans(time.Hour, "2 2") // after 10 and 20 minutes
		w.do(`delete_manifest {repository: "a/y" digest: %s}`, digestText(last))
		w.wantScans(70*time.Minute, "1")
		w.set(func() { w.database, w.updateDue = time.Now(), time.Now().Add(day) })
		w.wantScans(5*time.Hour, "1") // with the new database
	})
}

// TestAnAdaptersDatabaseIsDueAtItsNextUpdateOrAfterADay uses the properties of goharbor/harbor-scanner-trivy,
// pkg/http/api/v1/handler.go.
func TestAnAdaptersDatabaseIsDueAtItsNextUpdateOrAfterADay(t *testing.T) {
	const updated = "2000-01-01T00:00:00Z"
	for next, want := range map[string]string{
		"2000-01-01T06:00:00Z": "2000-01-01T06:00:00Z", "2999-01-01T00:00:00Z": "2000-01-02T00:00:00Z", "": "2000-01-02T00:00:00Z",
	} {
		synctest.Test(t, func(t *testing.T) {
			info, err := adapterAt(t, func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w, `{"capabilities": [{"consumes_mime_types": ["images"], "produces_mime_types": [%q]}], "properties": {%q: %q, %q: %q}}`,
					typeReport, propertyDatabase, updated, propertyNextUpdate, next)
			}).info(t.Context())
			if got := info.updateDue.Format(time.RFC3339); err != nil || got != want {
				t.Errorf("next update %q: got %s and %v, want %s", next, got, err, want)
			}
		})
	}
}

func TestAScannersWarningIsPublishedWhileItLasts(t *testing.T) {
	withHarness(t, func(w *harness) {
		for _, warning := range []string{"too old", ""} {
			w.set(func() { w.warning = warning })
			w.wait(2 * time.Minute)
			if row := w.scanners()[0]; row.GetWarning() != warning || row.GetTrouble() != "" || w.scans.Failures()[0].Degraded != (warning != "") {
				t.Errorf("got %v and %v, want the warning %q", row, w.scans.Failures(), warning)
			}
		}
	})
}
