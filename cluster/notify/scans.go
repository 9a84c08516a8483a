package notify

import (
	"time"

	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// summarizeReport returns the totals of a report, which may be nil.
func summarizeReport(report *metav1.Report) *payload.Scan {
	out := &payload.Scan{Scanner: report.GetScanner(), Totals: map[string]int32{}, Took: time.Duration(report.GetDuration())}
	for _, c := range report.GetCounts() {
		out.Totals[meta.SeverityName(c.GetSeverity())] += c.GetCount()
		if c.GetFixable() {
			out.Fixable += c.GetCount()
		}
	}
	return out
}

// worstScan summarizes the current report with the most severe vulnerability of an event's image. It returns nil if no
// report is left, if one cannot be read, or if nothing was found in an unassessed image, which would look clean.
func worstScan(v *meta.View, e *metav1.Event) *payload.Scan {
	var worst *metav1.Report
	scanners, _ := v.ScannersOf(e.GetRepository()) // PartialReportIn returns the same error
	for _, s := range scanners {
		switch report, err := v.PartialReportIn(e.GetRepository(), meta.Digest(e.GetAfter()), s.GetName()); {
		case err != nil:
			return nil
		case report.GetScanned() == nil, report.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE:
		case worst == nil || highestSeverity(report) > highestSeverity(worst):
			worst = report
		}
	}
	if worst == nil || (len(worst.GetCounts()) == 0 && v.IsUnassessed(e.GetRepository(), meta.Digest(e.GetAfter()))) {
		return nil
	}
	scan := summarizeReport(worst)
	scan.Partial = v.IsPartlyScanned(e.GetRepository(), meta.Digest(e.GetAfter()))
	return scan
}

// highestSeverity returns -1 for a report without vulnerabilities.
func highestSeverity(report *metav1.Report) metav1.Severity {
	if len(report.GetCounts()) == 0 {
		return -1
	}
	return report.GetCounts()[0].GetSeverity()
}
