package meta

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// severityNames is indexed by metav1.Severity. The names are stored in events, so they must not change.
var severityNames = []string{"unknown", "negligible", "low", "medium", "high", "critical"}

// normalizeSeverity maps an invalid severity to SEVERITY_UNSPECIFIED.
func normalizeSeverity(s metav1.Severity) metav1.Severity {
	if s < 0 || int(s) >= len(severityNames) {
		return metav1.Severity_SEVERITY_UNSPECIFIED
	}
	return s
}

// SeverityName returns critical, high, medium, low, negligible or unknown.
func SeverityName(s metav1.Severity) string { return severityNames[normalizeSeverity(s)] }

// ParseSeverity parses a severity's name, ignoring case.
func ParseSeverity(name string) (metav1.Severity, bool) {
	i := slices.Index(severityNames, strings.ToLower(strings.TrimSpace(name)))
	return metav1.Severity(max(i, 0)), i >= 0
}

// Line sanitizes untrusted text for a row, a header or a terminal. It returns one printable line of at most n bytes.
func Line(s string, n int) string {
	s = units.Truncate(s, n)
	return strings.TrimSpace(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, s))
}

// Scanners returns the scanners in the leader's configuration, sorted by name.
func (v *View) Scanners() ([]*metav1.Scanner, error) { return slices.Clone(v.scanners()), v.err }

// ScannersOf returns the scanners that cover a repository.
func (v *View) ScannersOf(repository string) ([]*metav1.Scanner, error) {
	all, err := v.Scanners()
	return slices.DeleteFunc(all, func(s *metav1.Scanner) bool { return !appliesTo(s.GetRepositories(), repository) }), err
}

// Report returns a scanner's report on a manifest, or nil if there is none. It does not check permissions.
func (v *View) Report(d Digest, scanner string) (*metav1.Report, error) {
	return v.report(d, scanner), v.err
}

// ReportItem is a report with the digest of its manifest.
type ReportItem struct {
	Digest Digest
	*metav1.Report
}

// Reports lists all reports of at most n manifests, in digest order, starting after the given digest.
func (v *View) Reports(after Digest, n int) (rows []ReportItem, more bool, err error) {
	low := prefixKey(nil, rangeReport)
	if after != "" {
		low = prefixEnd(digestKey(nil, rangeReport, after))
	}
	v.scanRange(low, prefixEnd(prefixKey(nil, rangeReport)), func(k, value []byte) bool {
		it := ReportItem{Report: &metav1.Report{}}
		it.Digest, _ = cutDigest(k[1:])
		if it.Digest != after {
			after, n = it.Digest, n-1
		}
		more = n < 0
		if !more && v.decode(k, value, it.Report) {
			rows = append(rows, it)
		}
		return !more
	})
	return rows, more, v.err
}

func (r *rows) findings(d Digest, scanner string, after *metav1.Finding, n int) ([]*metav1.Finding, bool, error) {
	var low []byte
	if after != nil {
		low = findingKey(d, scanner, after)
	}
	return list(r, reportKey(nil, rangeFinding, d, scanner), low, n, func(rest, value []byte) (*metav1.Finding, bool) {
		f := &metav1.Finding{}
		return f, r.decode(rest, value, f)
	})
}

// Findings lists at most n vulnerabilities of a report, most severe first, and fixable ones first within a severity.
// after is nil for the first page.
func (v *View) Findings(d Digest, scanner string, after *metav1.Finding, n int) (rows []*metav1.Finding, more bool, err error) {
	return v.findings(d, scanner, after, n)
}

// reportStep is the number of vulnerabilities that one command changes. It takes Apply a few milliseconds and fits in
// MaxCommand.
const reportStep = 250

// PlanReport returns the commands that store a scan's result as the report of a manifest. They must be proposed in order,
// and contain only the differences from the stored rows. Texts are sanitized and truncated. Beyond MaxFindings, the least
// severe vulnerabilities are omitted and counted.
func (v *View) PlanReport(repository string, d Digest, r *metav1.Report, found []*metav1.Finding) ([]*metav1.PutReport, error) {
	r, scanner := cleanReport(r, repository), r.GetScanner()
	var steps []*metav1.PutReport
	step := func() *metav1.PutReport {
		if n := len(steps); n == 0 || max(len(steps[n-1].GetAdd()), len(steps[n-1].GetRemove())) >= reportStep {
			steps = append(steps, &metav1.PutReport{Repository: repository, Digest: d.Bytes(), Scanner: scanner})
		}
		return steps[len(steps)-1]
	}
	if r.GetOutcome() != metav1.ScanOutcome_SCAN_OUTCOME_FAILED {
		found = cleanFindings(found)
		r.Omitted += int32(max(0, len(found)-MaxFindings))
		rows, _, _ := v.findings(d, scanner, nil, 2*MaxFindings) // the error is kept in rows.err
		diffFindings(rows, found[:min(len(found), MaxFindings)], step)
	}
	step().Report = r
	return steps, v.err
}

// diffFindings adds the differences between the stored and the found vulnerabilities to steps. Removals come last, so
// that a policy check between two steps misses nothing that both scans found.
func diffFindings(rows, found []*metav1.Finding, step func() *metav1.PutReport) {
	left := map[string]*metav1.Finding{}
	for _, f := range rows {
		f.FirstSeen = 0
		left[findingName(f)] = f
	}
	replaced := map[*metav1.Finding]bool{}
	for _, f := range found {
		old := left[findingName(f)]
		replaced[old] = true
		if proto.Equal(old, f) {
			continue
		}
		s := step()
		s.Add = append(s.Add, f)
		if old != nil {
			s.Remove = append(s.Remove, old)
		}
	}
	for _, old := range rows {
		if !replaced[old] {
			s := step()
			s.Remove = append(s.Remove, old)
		}
	}
}

// cleanFindings sanitizes vulnerabilities and sorts them in key order. Of two with the same name it keeps the more
// severe.
func cleanFindings(found []*metav1.Finding) []*metav1.Finding {
	var all []*metav1.Finding
	for _, f := range found {
		all = append(all, &metav1.Finding{
			Id:           cmp.Or(Line(f.GetId(), 128), "unnamed"),
			Package:      Line(f.GetPackage(), maxName),
			Version:      Line(f.GetVersion(), 128),
			Fixed:        Line(f.GetFixed(), 128),
			Severity:     normalizeSeverity(f.GetSeverity()),
			Title:        Line(f.GetTitle(), 200),
			Link:         Line(f.GetLink(), 300),
			Vex:          Line(f.GetVex(), 200),
			VexHonoured:  f.GetVexHonoured(),
			VexDocuments: f.GetVexDocuments(),
		})
	}
	slices.SortStableFunc(all, func(a, b *metav1.Finding) int { return bytes.Compare(findingKey("", "", a), findingKey("", "", b)) })
	seen := map[string]bool{}
	return slices.DeleteFunc(all, func(f *metav1.Finding) bool {
		twice := seen[findingName(f)]
		seen[findingName(f)] = true
		return twice
	})
}

// cleanReport sanitizes a report and removes the name of the scanned repository, because anyone who has the digest in any
// repository can read the report.
func cleanReport(r *metav1.Report, repository string) *metav1.Report {
	const listed = 32
	name := regexp.MustCompile(`(^|[^\w.-]|%3A)` + strings.ReplaceAll(regexp.QuoteMeta(repository), "/", "(?:/|%2F)") + `($|[^\w-])`)
	redact := func(s string, n int) string {
		return Line(name.ReplaceAllString(Line(s, 2*n), "${1}REPOSITORY${2}"), n)
	}
	out := &metav1.Report{
		Outcome:      r.GetOutcome(),
		Trouble:      redact(r.GetTrouble(), 500),
		Program:      Line(r.GetProgram(), 128),
		DatabaseTime: r.GetDatabaseTime(),
		Duration:     r.GetDuration(),
		Omitted:      r.GetOmitted(),
		Documents:    r.GetDocuments()[:min(len(r.GetDocuments()), listed)],
	}
	for _, covered := range r.GetCovered()[:min(len(r.GetCovered()), listed)] {
		out.Covered = append(out.Covered, redact(covered, 128))
	}
	if assessment := assessmentOf(r); assessment != "" { // it names no repository, and redaction could make it unrecognizable
		out.Covered[0] = Line(assessment, 200)
	}
	return out
}
