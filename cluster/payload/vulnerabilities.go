package payload

import (
	"strings"
	"time"
)

// NewFindings is the action of a message that reports new vulnerabilities.
const NewFindings = "finding.new"

// Findings describes the vulnerabilities that a scan has newly found in an image.
type Findings struct {
	Scanner string `json:"scanner"`
	Count   int32  `json:"count"`
	// Worst lists up to ten of them, the most severe first.
	Worst []Finding `json:"worst"`
	// Totals (by severity), Fixable and Took describe the whole scan report. Only the Harbor format uses them.
	Totals  map[string]int32 `json:"-"`
	Fixable int32            `json:"-"`
	Took    time.Duration    `json:"-"`
}

// Finding is one vulnerability in one package.
type Finding struct {
	ID       string `json:"id"`
	Severity string `json:"severity"`
	Package  string `json:"package"`
	Version  string `json:"version,omitempty"`
	Fixed    string `json:"fixed,omitempty"`
}

// harborScanOverview returns Harbor's summary of a scan report. Harbor capitalizes the severities.
func harborScanOverview(m Message) object {
	f, highest, total, counts := m.Findings, "None", int32(0), object{}
	for _, severity := range []string{"Unknown", "Negligible", "Low", "Medium", "High", "Critical"} {
		if n := f.Totals[strings.ToLower(severity)]; n > 0 {
			highest, total, counts[severity] = severity, total+n, n
		}
	}
	return object{"application/vnd.security.vulnerability.report; version=1.1": object{
		"report_id": m.ID(), "scan_status": "Success", "severity": highest, "complete_percent": 100, "scanner": object{"name": f.Scanner},
		"duration": int64(f.Took.Seconds()), "start_time": m.Time.Add(-f.Took).UTC(), "end_time": m.Time.UTC(),
		"summary": object{"total": total, "fixable": f.Fixable, "summary": counts},
	}}
}
