package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// scanCheck is the evaluation of one vulnerability policy against the scan reports of an image's platforms.
type scanCheck struct {
	*evaluator
	Ruling
	rule  *metav1.Gate
	image Digest
	// enough is the number of violations after which the evaluation stops. counted holds their names.
	enough  int
	counted map[string]bool
	// exemptionRows caches the exemptions of the project and of **.
	exemptionRows [][]*metav1.Exemption
	// truncated is true if a report omits vulnerabilities that might violate the rule.
	truncated bool
	// ending describes an end of support that is within the rule's grace period.
	ending string
	// caveat describes a gap in a completed scan.
	caveat string
	// unreadVEX is true if a VEX document is not evaluated yet. mayLoseVEX is true if that may withdraw a statement.
	unreadVEX, mayLoseVEX bool
	// borrowsVEX is true if a statement was ignored because its document is not attached within the image.
	borrowsVEX bool
	// exceedsVEXLimit is true if the documents of other indexes may have displaced the image's own.
	exceedsVEXLimit bool
}

// checkVulnerabilities evaluates a vulnerability policy. Reports count even if their scanner is unavailable now.
func (ev *evaluator) checkVulnerabilities(rule *metav1.Gate, d Digest) Ruling {
	sc := &scanCheck{evaluator: ev, rule: rule, image: d, enough: maxFindingsListed}
	sc.Gate, sc.DenyUnscanned = true, rule.GetDenyUnscanned() && ev.strict()
	sc.DenyProjectExemptions = ev.deniesProjectExemptions(rule)
	if ev.pulling {
		sc.enough = 1
	}
	gaps := sc.findGaps(sc.checkReports())
	sc.awaitsScan = gaps.waiting != ""
	sc.Unscanned = gaps.missing != "" || sc.awaitsScan
	switch reason := sc.denial(); {
	case sc.unreadVEX && (len(sc.Findings) > 0 || sc.mayLoseVEX):
		sc.Standing, sc.Why = Pending, "its new VEX document is not evaluated yet"
		sc.awaitsVEX = true
	case reason != "":
		sc.Standing, sc.Why = Unmet, reason
	case gaps.missing != "" && sc.DenyUnscanned:
		sc.Standing, sc.Why = Unmet, "it is not scanned, and the policy denies unscanned images: "+gaps.missing
		sc.brief = "it is not scanned: " + gaps.missing
	case gaps.waiting != "" && (sc.DenyUnscanned || !ev.pulling):
		sc.Standing, sc.Why = Pending, gaps.waiting
		if !gaps.unreachable {
			sc.wanted = gaps.wanted
		}
	case sc.Unscanned:
		sc.Why = "it passes unscanned: " + cmp.Or(gaps.missing, gaps.waiting)
	case sc.ending != "":
		sc.Why, sc.Unscanned = sc.ending, true
		sc.InGrace++
	case sc.caveat != "":
		sc.Why = "it passes partly scanned: " + sc.caveat
	}
	return sc.Ruling
}

// checkReports collects the vulnerabilities that violate the rule, and returns the reports by platform.
func (sc *scanCheck) checkReports() map[Digest][]scanResult {
	results, readReport := map[Digest][]scanResult{}, sc.report
	switch {
	case sc.system.GetVersion() >= version12:
		readReport = sc.effectiveReport
	case sc.strict():
		readReport = sc.reportWithEncryption
	}
	for _, s := range sc.scanners() {
		if !appliesTo(s.GetRepositories(), sc.ruleName()) {
			continue
		}
		for _, platform := range sc.tree(sc.image).leaves {
			report := readReport(platform, s.GetName())
			sc.checkReport(s, platform, report)
			sc.caveat = cmp.Or(sc.caveat, caveatOf(report))
			sc.truncated = sc.truncated || sc.mayOmit(report)
			results[platform] = append(results[platform], sc.resultOf(s, platform, report))
		}
	}
	return results
}

// mayOmit reports whether vulnerabilities that did not fit into a report might violate the rule. The omitted ones sort
// after all those in the report.
func (sc *scanCheck) mayOmit(report *metav1.Report) bool {
	counts := report.GetCounts()
	if report.GetOmitted() == 0 || len(counts) == 0 {
		return report.GetOmitted() > 0
	}
	last := counts[len(counts)-1]
	if last.GetSeverity() == sc.rule.GetSeverity() {
		return last.GetFixable() || !sc.rule.GetIgnoreUnfixed()
	}
	return last.GetSeverity() > sc.rule.GetSeverity()
}

// denial returns why the image fails the rule whether or not its scans are complete, or "".
func (sc *scanCheck) denial() string {
	all := sc.tree(sc.image).all
	switch {
	case len(sc.Findings) > 0 && sc.exceedsVEXLimit:
		const advice = "%s (only the newest %d VEX documents of all indexes with this platform are read: attach a new one to this image)"
		return fmt.Sprintf(advice, sc.formatFindings(), MaxDocuments)
	case len(sc.Findings) > 0 && sc.borrowsVEX:
		return sc.formatFindings() + " (the VEX document of another index does not count: attach it to this image)"
	case len(sc.Findings) > 0:
		return sc.formatFindings()
	case len(all) > maxPlatforms:
		return fmt.Sprintf("it has more than %d manifests, too many to check", maxPlatforms)
	case sc.budget < 0:
		return "it has too many exempt or recent vulnerabilities to check"
	case sc.truncated && sc.strict():
		return fmt.Sprintf("it has more than %d vulnerabilities, and the report omits some that may violate the policy", MaxFindings)
	case !sc.pulling:
		return sc.unreadable(all...)
	case sc.hasBody(sc.image), len(all) > 1 && sc.nature(sc.image) != natureUnknown: // its platforms are checked when they are pulled
		return sc.unreadable(sc.image)
	}
	return ""
}

// checkReport collects the violations in one report. It reads only the classes of vulnerabilities that can violate the
// rule.
func (sc *scanCheck) checkReport(s *metav1.Scanner, platform Digest, report *metav1.Report) {
	for _, c := range report.GetCounts() {
		switch {
		case c.GetSeverity() < sc.rule.GetSeverity(), sc.rule.GetIgnoreUnfixed() && !c.GetFixable(),
			len(sc.Findings) >= sc.enough, sc.budget < 0:
		case sc.inGrace(c.GetOldest()):
			sc.InGrace += int(c.GetCount())
		default:
			sc.scan(classKey(platform, report.GetScanner(), c.GetSeverity(), classOfCount(c)), nil, func(k, value []byte) bool {
				if f := (&metav1.Finding{}); sc.decode(k, value, f) && !sc.suppressed(s, platform, f) {
					sc.count(platform, f)
				}
				sc.budget--
				return len(sc.Findings) < sc.enough && sc.budget >= 0
			})
		}
	}
}

// inGrace reports whether a vulnerability is within the rule's grace period. Without a grace period it is false, even if
// clocks disagree.
func (sc *scanCheck) inGrace(firstSeen int64) bool {
	return sc.rule.GetGraceDays() > 0 && sc.now < firstSeen+int64(sc.rule.GetGraceDays())*units.Day
}

func (sc *scanCheck) count(platform Digest, f *metav1.Finding) {
	if sc.exemptionRows == nil {
		sc.exemptionRows = [][]*metav1.Exemption{
			sc.projectExemptions(sc.deniesProjectExemptions(sc.rule)),
			sc.exemptions(policy.Everything),
		}
	}
	switch {
	case sc.inGrace(f.GetFirstSeen()):
		sc.InGrace++
	case slices.ContainsFunc(sc.exemptionRows, func(all []*metav1.Exemption) bool {
		return sc.exemption(all, sc.image, platform, f) != nil
	}):
		sc.Exempt++
	case !sc.counted[findingName(f)]:
		if sc.counted == nil {
			sc.counted = map[string]bool{}
		}
		sc.counted[findingName(f)], sc.Findings = true, append(sc.Findings, f)
	}
}

func bySeverity(a, b *metav1.Finding) int { return cmp.Compare(b.GetSeverity(), a.GetSeverity()) }

// formatFindings lists the violations, most severe first.
func (sc *scanCheck) formatFindings() string {
	slices.SortStableFunc(sc.Findings, bySeverity)
	var all []string
	for _, f := range sc.Findings {
		fix := "no fix yet"
		if f.GetFixed() != "" {
			fix = "fixed in " + f.GetFixed()
		}
		all = append(all, fmt.Sprintf("%s (%s) in %s %s, %s",
			f.GetId(), SeverityName(f.GetSeverity()), f.GetPackage(), f.GetVersion(), fix))
	}
	if len(all) == sc.enough {
		all = append(all, "and possibly more")
	}
	return "it has " + strings.Join(all, "; ")
}
