package meta

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Trivy completes a scan even if it cannot assess the image's operating system. The first entry of Report.covered records whether
// it could. A new field would not be stored before finalization, which is when the upgrade check needs it.
const assessed, notAssessed = "assessed", "not assessed: "

// ReasonEndOfSupport starts the reason for SetAssessment if the packages were checked, but their release gets no new advisories.
const ReasonEndOfSupport = "OS packages get no advisories since the end of support of "

// SetAssessment records in the report of a completed scan why the operating system was not assessed. reason is empty if it was
// assessed, or if the image has none.
func SetAssessment(r *metav1.Report, reason string) {
	switch {
	case reason != "":
		r.Covered = slices.Insert(r.GetCovered(), 0, notAssessed+reason)
	case LacksAssessment(r):
		r.Covered = slices.Insert(r.GetCovered(), 0, assessed)
	}
}

// assessmentOf returns the entry that SetAssessment added, or "".
func assessmentOf(r *metav1.Report) string {
	covered := r.GetCovered()
	if len(covered) > 0 && (covered[0] == assessed || strings.HasPrefix(covered[0], notAssessed)) {
		return covered[0]
	}
	return ""
}

// LacksAssessment reports whether an earlier release stored a report of the Trivy program, which may therefore look clean by
// mistake.
func LacksAssessment(r *metav1.Report) bool {
	return AssessesSystems(r.GetProgram()) && !isUnscannable(r) && assessmentOf(r) == ""
}

// AssessesSystems reports whether a scanner program reports unsupported operating systems. It is false for Harbor's Trivy adapter,
// whose version starts with "v".
func AssessesSystems(program string) bool {
	version, isTrivy := strings.CutPrefix(program, "Trivy ")
	return isTrivy && !strings.HasPrefix(version, "v")
}

// omitsSystem reports whether an unassessed report has only language packages.
func omitsSystem(r *metav1.Report) bool { return isUnassessed(r) && endOfSupport(r) == "" }

// endOfSupport returns the reason why a report is unassessed if that is the end of support, and otherwise "".
func endOfSupport(r *metav1.Report) string {
	if reason := strings.TrimPrefix(assessmentOf(r), notAssessed); strings.HasPrefix(reason, ReasonEndOfSupport) {
		return reason
	}
	return ""
}

// isUnassessed reports whether the last completed scan could not assess the image's operating system.
func isUnassessed(r *metav1.Report) bool { return strings.HasPrefix(assessmentOf(r), notAssessed) }

// IsPartlyScanned reports whether an image has completed scans, but no check of its operating system. It is false before
// version 12, so that other programs start to reject such an image when policies do.
func (v *View) IsPartlyScanned(repository string, d Digest) (partly bool) {
	return v.imageLacksSystem(repository, d, omitsSystem)
}

// IsUnassessed is like IsPartlyScanned, but is also true after the end of support of the operating system.
func (v *View) IsUnassessed(repository string, d Digest) bool {
	return v.imageLacksSystem(repository, d, isUnassessed)
}

// imageLacksSystem calls lacksSystem for the reports of an image. It is false before version 12.
func (v *View) imageLacksSystem(repository string, d Digest, matches func(*metav1.Report) bool) bool {
	scanners, _ := v.ScannersOf(repository) // the error is kept in rows.err
	var results []scanResult
	for _, s := range scanners {
		results = append(results, scanResult{report: v.report(d, s.GetName())})
	}
	return lacksSystem(results, matches) && v.system.GetVersion() >= version12
}

// CoveredComponents returns the components that a scan has covered, such as "debian 12.5".
func CoveredComponents(r *metav1.Report) []string {
	if assessmentOf(r) != "" {
		return r.GetCovered()[1:]
	}
	return r.GetCovered()
}

// caveatOf returns the operating system of an assessed report if the scanner has noted a gap in its check, and otherwise "".
func caveatOf(r *metav1.Report) string {
	covered := CoveredComponents(r)
	if assessmentOf(r) == assessed && len(covered) > 0 && strings.Contains(covered[0], " not checked: ") {
		return covered[0]
	}
	return ""
}

// effectiveReport returns a scanner's report, or nil. A completed scan of an image that is encrypted or was not assessed is
// returned as unscannable. Its vulnerabilities still count.
func (r *rows) effectiveReport(d Digest, scanner string) *metav1.Report {
	report := r.reportWithEncryption(d, scanner)
	if !isUnassessed(report) {
		return report
	}
	report = proto.CloneOf(report)
	if hasFailed(report) {
		report.Scanned = nil // as in finishScan
		return report
	}
	report.Outcome, report.Trouble = metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE, strings.TrimPrefix(assessmentOf(report), notAssessed)
	return report
}
