package payload

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// NewFindings is the action of a message that reports new vulnerabilities.
const NewFindings = "finding.new"

// ScanComplete is the action of a message that reports the end of a scan, also of one that found nothing.
const ScanComplete = "scan.complete"

// Scan summarizes a scan report.
type Scan struct {
	Scanner string `json:"scanner"`
	// Totals counts the vulnerabilities by severity.
	Totals  map[string]int32 `json:"totals"`
	Fixable int32            `json:"fixable"`
	Took    time.Duration    `json:"-"`
	// Partial is true if the packages of the operating system were not checked.
	Partial bool `json:"partial,omitempty"`
}

// severities are in ascending order, and capitalized as in Harbor.
var severities = []string{"Unknown", "Negligible", "Low", "Medium", "High", "Critical"}

// Findings describes the vulnerabilities that a scan has newly found in an image.
type Findings struct {
	Scanner string `json:"scanner"`
	Count   int32  `json:"count"`
	// Worst lists up to ten of them, the most severe first.
	Worst []Finding `json:"worst"`
	// Totals (by severity), Fixable, Took and Partial describe the whole scan report. Only the Harbor format uses them.
	Totals  map[string]int32 `json:"-"`
	Fixable int32            `json:"-"`
	Took    time.Duration    `json:"-"`
	Partial bool             `json:"-"`
}

// Finding is one vulnerability in one package.
type Finding struct {
	ID       string `json:"id"`
	Severity string `json:"severity"`
	Package  string `json:"package"`
	Version  string `json:"version,omitempty"`
	Fixed    string `json:"fixed,omitempty"`
}

// harborScanOverview returns Harbor's summary of a scan report. A missing report must not look like a clean one.
func harborScanOverview(m Message, f *Scan) object {
	const reportType = "application/vnd.security.vulnerability.report; version=1.1"
	if f == nil {
		return object{reportType: object{"scan_status": "Error"}}
	}
	status := "Success"
	if f.Partial {
		status = "Error" // Harbor has no status for a partial result
	}
	highest, total, counts := "None", int32(0), object{}
	for _, severity := range severities {
		if n := f.Totals[strings.ToLower(severity)]; n > 0 {
			highest, total, counts[severity] = severity, total+n, n
		}
	}
	return object{reportType: object{
		"report_id": m.ID(), "scan_status": status, "severity": highest, "complete_percent": 100, "scanner": object{"name": f.Scanner},
		"duration": int64(f.Took.Seconds()), "start_time": m.Time.Add(-f.Took).UTC(), "end_time": m.Time.UTC(),
		"summary": object{"total": total, "fixable": f.Fixable, "summary": counts},
	}}
}

// line describes the totals for a chat message.
func (s *Scan) line() string {
	var counts []string
	for _, severity := range slices.Backward(severities) {
		name := strings.ToLower(severity)
		if n := s.Totals[name]; n > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", n, name))
		}
	}
	if s.Partial {
		counts = append(counts, "not fully scanned")
	}
	return fmt.Sprintf("Vulnerabilities: %s (scanner: %s)", cmp.Or(strings.Join(counts, ", "), "none"), s.Scanner)
}
