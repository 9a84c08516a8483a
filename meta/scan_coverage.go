package meta

import (
	"cmp"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file defines when a platform counts as scanned. Policies, searches, summaries and webhooks all use it.

// scanResult is one scanner's report on a platform. report is nil if there is none.
type scanResult struct {
	scanner *metav1.Scanner
	report  *metav1.Report
	// expired is true if report stands in for one that a tag move must not use. See needsRescan.
	expired bool
}

// scanState is what the reports of all scanners of a repository show about a platform. Higher values are better.
type scanState int

const (
	// scanMissing means that there is no scanner, or that a scanner has never completed its scan.
	scanMissing scanState = iota
	// scanUnsupported means that no scanner supports the platform, or that its operating system was not assessed.
	scanUnsupported
	// rescanFailed means that the last scan failed. Policies use the earlier report, but searches count the platform as unscanned.
	rescanFailed
	scanComplete
)

// scanStateOf combines the results of effectiveReport.
func scanStateOf(results []scanResult) scanState {
	state, supported := scanComplete, false
	for _, r := range results {
		switch {
		case isUnscannable(r.report):
			continue
		case r.report.GetScanned() == nil:
			return scanMissing
		case hasFailed(r.report):
			state = rescanFailed
		}
		supported = true
	}
	switch {
	case len(results) == 0:
		return scanMissing
	case !supported, lacksSystem(results, hasUnsupportedSystem):
		return scanUnsupported
	}
	return state
}

// lacksSystem reports whether an unassessed report matches, and no other scanner has assessed the operating system. A scanner that
// does not report its coverage is no evidence that it has.
func lacksSystem(results []scanResult, matches func(*metav1.Report) bool) bool {
	return slices.ContainsFunc(results, func(r scanResult) bool { return matches(r.report) }) &&
		!slices.ContainsFunc(results, func(r scanResult) bool { return assessmentOf(r.report) == assessed })
}

func isUnscannable(r *metav1.Report) bool {
	return r.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE
}

func hasFailed(r *metav1.Report) bool {
	return r.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_FAILED
}

// hasUnsupportedSystem reports whether effectiveReport has made a completed scan unscannable, because it lacks the operating system.
func hasUnsupportedSystem(r *metav1.Report) bool { return isUnscannable(r) && isUnassessed(r) }

// IsUnsupported reports whether no scanner can assess the image.
func (image FoundImage) IsUnsupported() bool {
	var results []scanResult
	for _, r := range image.Reports {
		results = append(results, scanResult{report: r})
	}
	return scanStateOf(results) == scanUnsupported
}

// reportTime returns the wall time up to which a report can have vulnerabilities, or 0 if the scanner has checked nothing.
func reportTime(r *metav1.Report) int64 {
	if isUnscannable(r) && !isUnassessed(r) {
		return 0
	}
	return cmp.Or(r.GetDatabaseTime(), r.GetScanned().GetWallTime())
}

// isExpired reports whether a reportTime is older than the scanner's configuration allows.
func isExpired(s *metav1.Scanner, reported, now int64) bool {
	return reported != 0 && s.GetDatabaseAge() != 0 && now-reported > s.GetDatabaseAge()
}

// isOutdated reports whether a reportTime is expired or older than the scanner's database, so that vulnerabilities may be missing.
func isOutdated(s *metav1.Scanner, reported, now int64) bool {
	return isExpired(s, reported, now) || (reported != 0 && reported < s.GetDatabaseTime())
}

func hasOutdated(results []scanResult, now int64) bool {
	return slices.ContainsFunc(results, func(r scanResult) bool { return isOutdated(r.scanner, reportTime(r.report), now) })
}

// needsRescan reports whether a report is expired, and another scan may use a newer database. A tag move treats such a report as
// missing. Pulls never do, so that a database update cannot stop them.
func needsRescan(s *metav1.Scanner, r *metav1.Report, now int64) bool {
	mayHaveNewer := r.GetDatabaseTime() == 0 || r.GetDatabaseTime() < s.GetDatabaseTime()
	return mayHaveNewer && isExpired(s, reportTime(r), now)
}

// AwaitsRescan reports whether a tag move at the wall time now would wait for a scanner to replace its report on a manifest.
func (v *View) AwaitsRescan(d Digest, scanner string, now int64) bool {
	return slices.ContainsFunc(v.scanners(), func(s *metav1.Scanner) bool { return s.GetName() == scanner && v.awaitsRescan(s, d, now) })
}

func (r *rows) awaitsRescan(s *metav1.Scanner, d Digest, now int64) bool {
	report := r.report(d, s.GetName())
	return s.GetTrouble() == "" && !hasFailed(report) && needsRescan(s, report, now)
}
