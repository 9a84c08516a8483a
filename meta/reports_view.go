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

// severityNames are by number. They are part of the state, in events.
var severityNames = []string{"unknown", "negligible", "low", "medium", "high", "critical"}

// known takes what is no severity for unknown.
func known(s metav1.Severity) metav1.Severity {
	if s < 0 || int(s) >= len(severityNames) {
		return metav1.Severity_SEVERITY_UNSPECIFIED
	}
	return s
}

// SeverityName is critical, high, medium, low, negligible or unknown.
func SeverityName(s metav1.Severity) string { return severityNames[known(s)] }

// ParseSeverity reads such a name in any case.
func ParseSeverity(name string) (metav1.Severity, bool) {
	i := slices.Index(severityNames, strings.ToLower(strings.TrimSpace(name)))
	return metav1.Severity(max(i, 0)), i >= 0
}

// Line makes foreign text fit for a row, a header and a terminal: one printable line of at most n bytes.
func Line(s string, n int) string {
	s = units.Truncate(s, n)
	return strings.TrimSpace(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, s))
}

// Scanners answers those of the leader's settings, by name.
func (v *View) Scanners() ([]*metav1.Scanner, error) { return slices.Clone(v.scanners()), v.err }

// ScannersOf answers those that scan a repository.
func (v *View) ScannersOf(repository string) ([]*metav1.Scanner, error) {
	all, err := v.Scanners()
	return slices.DeleteFunc(all, func(s *metav1.Scanner) bool { return !reaches(s.GetRepositories(), repository) }), err
}

// Report is nil where there is none. It says nothing of who may see the manifest.
func (v *View) Report(d Digest, scanner string) (*metav1.Report, error) {
	return v.report(d, scanner), v.err
}

// ReportItem is a report with its manifest.
type ReportItem struct {
	Digest Digest
	*metav1.Report
}

// Reports lists all reports of at most n manifests, in digest order above after.
func (v *View) Reports(after Digest, n int) (rows []ReportItem, more bool, err error) {
	low := oneRow(nil, rangeReport)
	if after != "" {
		low = beyond(digestKey(nil, rangeReport, after))
	}
	v.walk(low, beyond(oneRow(nil, rangeReport)), func(k, value []byte) bool {
		it := ReportItem{Report: &metav1.Report{}}
		if it.Digest, _ = cutDigest(k[1:]); it.Digest != after {
			after, n = it.Digest, n-1
		}
		if more = n < 0; !more && v.decode(k, value, it.Report) {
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

// Findings lists at most n of a report, the most severe first and of those the ones with a fix. after is nil at the beginning.
func (v *View) Findings(d Digest, scanner string, after *metav1.Finding, n int) (rows []*metav1.Finding, more bool, err error) {
	return v.findings(d, scanner, after, n)
}

// reportStep is how many findings one step changes: a few milliseconds of Apply, and below MaxCommand.
const reportStep = 250

// PlanReport answers the commands that make a scan's result the report of a manifest, to be proposed in order. They carry only what
// differs from the rows. Texts are cleaned and cut; beyond MaxFindings the mildest are left out, and counted.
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
		rows, _, _ := v.findings(d, scanner, nil, 2*MaxFindings) // a failure sticks
		diffFindings(rows, found[:min(len(found), MaxFindings)], step)
	}
	step().Report = r
	return steps, v.err
}

// diffFindings removes last, so that between two steps a gate misses nothing that both scans found.
func diffFindings(rows, found []*metav1.Finding, step func() *metav1.PutReport) {
	left := map[string]*metav1.Finding{}
	for _, f := range rows {
		f.FirstSeen = 0
		left[findingName(f)] = f
	}
	replaced := map[*metav1.Finding]bool{}
	for _, f := range found {
		old := left[findingName(f)]
		if replaced[old] = true; proto.Equal(old, f) {
			continue
		}
		s := step()
		if s.Add = append(s.Add, f); old != nil {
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

// cleanFindings sorts them as their keys are. Of two with one name the graver stays.
func cleanFindings(found []*metav1.Finding) []*metav1.Finding {
	var all []*metav1.Finding
	for _, f := range found {
		all = append(all, &metav1.Finding{
			Id: cmp.Or(Line(f.GetId(), 128), "unnamed"), Package: Line(f.GetPackage(), maxName), Version: Line(f.GetVersion(), 128), Fixed: Line(f.GetFixed(), 128),
			Severity: known(f.GetSeverity()), Title: Line(f.GetTitle(), 200), Link: Line(f.GetLink(), 300), Vex: Line(f.GetVex(), 200), VexHonoured: f.GetVexHonoured(),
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

// cleanReport takes out the name of the repository where the scan was made: all who have the digest anywhere read the report.
func cleanReport(r *metav1.Report, repository string) *metav1.Report {
	const listed = 32
	name := regexp.MustCompile(`(^|[^\w.-]|%3A)` + strings.ReplaceAll(regexp.QuoteMeta(repository), "/", "(?:/|%2F)") + `($|[^\w-])`)
	nameless := func(s string, n int) string {
		return Line(name.ReplaceAllString(Line(s, 2*n), "${1}REPOSITORY${2}"), n)
	}
	out := &metav1.Report{
		Outcome: r.GetOutcome(), Trouble: nameless(r.GetTrouble(), 500), Program: Line(r.GetProgram(), 128), DatabaseTime: r.GetDatabaseTime(),
		Duration: r.GetDuration(), Omitted: r.GetOmitted(), Documents: r.GetDocuments()[:min(len(r.GetDocuments()), listed)],
	}
	for _, covered := range r.GetCovered()[:min(len(r.GetCovered()), listed)] {
		out.Covered = append(out.Covered, nameless(covered, 128))
	}
	return out
}
