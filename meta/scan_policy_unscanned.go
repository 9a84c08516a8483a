package meta

import (
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/units"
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
		results[platform] = sc.withFormerScanners(platform, results[platform])
		state := scanStateOf(results[platform])
		sc.outdated = sc.outdated || state == rescanFailed || hasOutdated(results[platform], sc.now)
		if state >= rescanFailed {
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

// resultOf returns a report as the rule counts it for the coverage of a platform.
func (sc *scanCheck) resultOf(s *metav1.Scanner, platform Digest, report *metav1.Report) scanResult {
	if sc.system.GetVersion() < version12 {
		return scanResult{scanner: s, report: report}
	}
	if sc.moving && needsRescan(s, report, sc.now) {
		standIn := &metav1.Report{}
		if hasFailed(report) {
			standIn.Outcome = report.GetOutcome()
		}
		return scanResult{scanner: s, report: standIn, expired: true}
	}
	if reason := endOfSupport(report); reason != "" && sc.DenyUnscanned {
		sighting := &metav1.Sighting{}
		if sc.read(nameKey(nil, rangeFirstSeen, reason), sighting) && sc.inGrace(sighting.GetFirstSeen()) {
			end := sighting.GetFirstSeen() + int64(sc.rule.GetGraceDays())*units.Day
			sc.ending = fmt.Sprintf("it passes only until %s: %s", units.Time(end), reason)
			report = sc.reportWithEncryption(platform, s.GetName())
		}
	}
	return scanResult{scanner: s, report: report}
}

// addGaps records why a platform is not scanned.
func (sc *scanCheck) addGaps(gaps *scanGaps, platform Digest, results []scanResult) {
	switch {
	case len(results) == 0:
		gaps.missing = "no scanner is configured for this repository"
	case slices.ContainsFunc(results, func(r scanResult) bool { return IsEncryptedReport(r.report) }):
		gaps.missing = "it is " + ReasonEncrypted
	case scanStateOf(results) == scanUnsupported:
		gaps.missing = results[0].scanner.GetName() + " does not support this kind of image"
		if i := slices.IndexFunc(results, func(r scanResult) bool { return hasUnsupportedSystem(r.report) }); i >= 0 {
			gaps.missing = results[i].report.GetTrouble()
		}
	}
	for _, r := range results {
		if sc.pulling && sc.system.GetVersion() >= version12 && sc.failedElsewhere(sc.repository, platform, r.report) {
			r.report = nil
		}
		switch name := r.scanner.GetName(); {
		case isUnscannable(r.report), r.report.GetScanned() != nil:
		case hasFailed(r.report):
			gaps.missing = name + " failed to scan it"
		case r.scanner.GetTrouble() != "":
			gaps.missing = name + " is unavailable"
		case !scanExpected(r.scanner, r.report) || paused(sc.system):
			gaps.missing = name + " is paused since a restore"
		default:
			gaps.waiting = name + " has not scanned it"
			if r.expired {
				gaps.waiting += " recently"
			}
			sc.requestScan(gaps, r.scanner, platform)
		}
	}
}

// failedElsewhere reports whether a manifest has only a scan that failed before the manifest arrived in a repository. The cause, such as
// a full quota, may not apply to this repository.
func (r *rows) failedElsewhere(repository string, d Digest, report *metav1.Report) bool {
	return hasFailed(report) && report.GetScanned() == nil &&
		r.manifest(repository, d).GetPushed().GetIndex() > report.GetTried().GetIndex()
}

// requestScan adds a request to scan the platform.
func (sc *scanCheck) requestScan(gaps *scanGaps, s *metav1.Scanner, platform Digest) {
	source := sc.scanSource(s, platform)
	if source == "" {
		gaps.unreachable = true
		return
	}
	want := &metav1.Wanted{Examination: metav1.Examination_EXAMINATION_SCAN, Repository: source, Digest: platform.Bytes()}
	gaps.wanted = append(gaps.wanted, want)
}

// scanSource returns a repository of the scanner that will still have the platform after the command is rejected, or "".
func (sc *scanCheck) scanSource(s *metav1.Scanner, platform Digest) string {
	switch {
	case sc.predatesCommand(platform):
		return sc.repository
	case sc.from != "" && appliesTo(s.GetRepositories(), sc.from):
		return sc.from
	}
	return ""
}

// SupportsVerdictPolicy calls CheckOptions for a policy.
func (v *View) SupportsVerdictPolicy(p *metav1.VerdictPolicy) error {
	return CheckOptions(p, v.system.GetVersion())
}
