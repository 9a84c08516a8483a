package meta

import (
	"fmt"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// scanGaps describes the scans that an image lacks.
type scanGaps struct {
	// missing describes a scan that is not expected to complete, and waiting one that is.
	missing, waiting string
	// wanted are the scans to request. unreachable is true if a platform is in no repository from which a scanner could pull it.
	wanted      []*metav1.Wanted
	unreachable bool
}

// findGaps checks that every platform of the image has a completed scan.
func (sc *scanCheck) findGaps(results map[Digest][]scanResult) (gaps scanGaps) {
	t := sc.tree(sc.image)
	anyScanned := false
	for _, platform := range t.leaves {
		if isScanned(results[platform]) {
			anyScanned = anyScanned || (len(t.all) > 1 && sc.pulling && sc.nature(platform).runnable())
		} else if sc.nature(platform).runnable() {
			sc.addGaps(&gaps, platform, results[platform])
		}
	}
	absent := slices.IndexFunc(t.all[1:], func(d Digest) bool { return sc.manifest(sc.repository, d) == nil })
	switch {
	case sc.pulling && (anyScanned || absent >= 0):
		// The client may need a platform that passes, or that a pull-through cache has yet to fetch. Its pull is
		// evaluated separately.
		return scanGaps{}
	case absent >= 0:
		gaps.missing = fmt.Sprintf("its platform %s is not in the repository", t.all[1+absent])
	}
	return gaps
}

// isScanned reports whether a platform has a completed scan by every scanner that supports it, and by at least one. A
// failed rescan does not discard an earlier result.
func isScanned(results []scanResult) (done bool) {
	for _, r := range results {
		if isUnscannable(r.report) {
			continue
		}
		done = r.report.GetScanned() != nil
		if !done {
			return false
		}
	}
	return done
}

func isUnscannable(r *metav1.Report) bool {
	return r.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE
}

// addGaps records why a platform is not scanned.
func (sc *scanCheck) addGaps(gaps *scanGaps, platform Digest, results []scanResult) {
	switch {
	case len(results) == 0:
		gaps.missing = "no scanner is configured for this repository"
	case slices.ContainsFunc(results, func(r scanResult) bool { return IsEncryptedReport(r.report) }):
		gaps.missing = "it is " + ReasonEncrypted
	case !slices.ContainsFunc(results, func(r scanResult) bool { return !isUnscannable(r.report) }):
		gaps.missing = results[0].scanner.GetName() + " does not support this kind of image"
		if isUnassessed(results[0].report) {
			gaps.missing = results[0].report.GetTrouble()
		}
	}
	for _, r := range results {
		switch name := r.scanner.GetName(); {
		case isUnscannable(r.report), r.report.GetScanned() != nil:
		case r.report.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_FAILED:
			gaps.missing = name + " failed to scan it"
		case r.scanner.GetTrouble() != "":
			gaps.missing = name + " is unavailable"
		case !scanExpected(r.scanner, r.report) || paused(sc.system):
			gaps.missing = name + " is paused since a restore"
		default:
			gaps.waiting = name + " has not scanned it"
			sc.requestScan(gaps, r.scanner, platform)
		}
	}
}

// requestScan adds a request to scan the platform. The request names a repository that will still have the platform after
// the command is rejected.
func (sc *scanCheck) requestScan(gaps *scanGaps, s *metav1.Scanner, platform Digest) {
	want := &metav1.Wanted{Examination: metav1.Examination_EXAMINATION_SCAN, Repository: sc.repository, Digest: platform.Bytes()}
	if !sc.predatesCommand(platform) {
		want.Repository = sc.from
		if sc.from == "" || !appliesTo(s.GetRepositories(), sc.from) {
			gaps.unreachable = true
			return
		}
	}
	gaps.wanted = append(gaps.wanted, want)
}

// SupportsVerdictPolicy calls CheckOptions for a policy.
func (v *View) SupportsVerdictPolicy(p *metav1.VerdictPolicy) error {
	return CheckOptions(p, v.system.GetVersion())
}
