package admin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestPausedJobsIncludeScanners(t *testing.T) {
	f := newAccessFixture(t)
	_, err := f.ledger.Propose(t.Context(), &metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{Scanners: []*metav1.Scanner{{Name: "trivy"}}}}})
	var waiting []string
	if err == nil {
		err = f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) (err error) { waiting, err = describePausedJobs(v); return err })
	}
	if !strings.Contains(fmt.Sprint(waiting), "scans by trivy") {
		t.Errorf("got %q: %v", waiting, err)
	}
}
