package payload

import (
	"strings"
	"time"
)

// NewFindings is the action of a message with Findings.
const NewFindings = "finding.new"

// Findings are those that a scan added to an image.
type Findings struct {
	Scanner string `json:"scanner"`
	Count   int32  `json:"count"`
	// Worst are the first ten, the most severe first.
	Worst []Finding `json:"worst"`
	// Totals by severity, Fixable and Took are of the whole report, for Harbor's format.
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

// overview is Harbor's summary of a report, whose severities are capitalized.
func overview(m Message) object {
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
