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
}

// scanResult is one scanner's report on a platform. report is nil if there is none.
type scanResult struct {
	scanner *metav1.Scanner
	report  *metav1.Report
}

// checkVulnerabilities evaluates a vulnerability policy. Reports count even if their scanner is unavailable now.
func (j *evaluator) checkVulnerabilities(rule *metav1.Gate, d Digest) Ruling {
	w := &scanCheck{evaluator: j, rule: rule, image: d, enough: maxFindingsListed}
	w.Gate, w.DenyUnscanned = true, rule.GetDenyUnscanned() && j.strict()
	if j.pulling {
		w.enough = 1
	}
	gaps := w.findGaps(w.checkReports())
	w.Unscanned = gaps.missing != "" || gaps.waiting != ""
	switch reason := w.denial(); {
	case reason != "":
		w.Standing, w.Why = Unmet, reason
	case gaps.missing != "" && w.DenyUnscanned:
		w.Standing, w.Why = Unmet, "it is not scanned, and the rule denies unscanned images: "+gaps.missing
	case gaps.waiting != "" && (w.DenyUnscanned || !j.pulling):
		w.Standing, w.Why = Pending, gaps.waiting
		if !gaps.unreachable {
			w.wanted = gaps.wanted
		}
	case w.Unscanned:
		w.Why = "it passes unscanned: " + cmp.Or(gaps.missing, gaps.waiting)
	}
	return w.Ruling
}

// checkReports collects the vulnerabilities that violate the rule, and returns the reports by platform.
func (w *scanCheck) checkReports() map[Digest][]scanResult {
	results := map[Digest][]scanResult{}
	for _, s := range w.scanners() {
		if !appliesTo(s.GetRepositories(), w.repository) {
			continue
		}
		for _, platform := range w.tree(w.image).leaves {
			report := w.report(platform, s.GetName())
			w.checkReport(platform, report)
			w.truncated = w.truncated || w.mayOmit(report)
			results[platform] = append(results[platform], scanResult{s, report})
		}
	}
	return results
}

// mayOmit reports whether vulnerabilities that did not fit into a report might violate the rule. They sort after all that
// it has.
func (w *scanCheck) mayOmit(report *metav1.Report) bool {
	counts := report.GetCounts()
	if report.GetOmitted() == 0 || len(counts) == 0 {
		return report.GetOmitted() > 0
	}
	last := counts[len(counts)-1]
	if last.GetSeverity() == w.rule.GetSeverity() {
		return last.GetFixable() || !w.rule.GetIgnoreUnfixed()
	}
	return last.GetSeverity() > w.rule.GetSeverity()
}

// denial returns why the image fails the rule whether or not its scans are complete, or "".
func (w *scanCheck) denial() string {
	all := w.tree(w.image).all
	switch {
	case len(w.Findings) > 0:
		return w.formatFindings()
	case len(all) > maxPlatforms:
		return fmt.Sprintf("it has more than %d manifests, too many to check", maxPlatforms)
	case w.budget < 0:
		return "it has too many exempt or recent vulnerabilities to check"
	case w.truncated && w.strict():
		return fmt.Sprintf("it has more than %d vulnerabilities, and the report omits some that may violate the rule", MaxFindings)
	case !w.pulling:
		return w.unreadable(all...)
	case w.hasBody(w.image), len(all) > 1 && w.nature(w.image) != natureUnknown: // its platforms are checked when they are pulled
		return w.unreadable(w.image)
	}
	return ""
}

// checkReport collects the violations in one report. It reads only the classes of vulnerabilities that can violate the
// rule.
func (w *scanCheck) checkReport(platform Digest, report *metav1.Report) {
	for _, c := range report.GetCounts() {
		switch {
		case c.GetSeverity() < w.rule.GetSeverity(), w.rule.GetIgnoreUnfixed() && !c.GetFixable(), len(w.Findings) >= w.enough, w.budget < 0:
		case w.inGrace(c.GetOldest()):
			w.InGrace += int(c.GetCount())
		default:
			w.scan(classKey(platform, report.GetScanner(), c.GetSeverity(), classOfCount(c)), nil, func(k, value []byte) bool {
				if f := (&metav1.Finding{}); w.decode(k, value, f) && !w.suppressed(platform, report.GetScanner(), f) {
					w.count(platform, f)
				}
				w.budget--
				return len(w.Findings) < w.enough && w.budget >= 0
			})
		}
	}
}

// inGrace reports whether a vulnerability is within the rule's grace period. Without a grace period it is false, even if
// clocks disagree.
func (w *scanCheck) inGrace(firstSeen int64) bool {
	return w.rule.GetGraceDays() > 0 && w.now < firstSeen+int64(w.rule.GetGraceDays())*units.Day
}

func (w *scanCheck) count(platform Digest, f *metav1.Finding) {
	if w.exemptionRows == nil {
		w.exemptionRows = [][]*metav1.Exemption{w.exemptions(w.repository), w.exemptions(policy.Everything)}
	}
	switch {
	case w.inGrace(f.GetFirstSeen()):
		w.InGrace++
	case slices.ContainsFunc(w.exemptionRows, func(all []*metav1.Exemption) bool {
		return w.exemption(all, w.image, platform, f) != nil
	}):
		w.Exempt++
	case !w.counted[findingName(f)]:
		if w.counted == nil {
			w.counted = map[string]bool{}
		}
		w.counted[findingName(f)], w.Findings = true, append(w.Findings, f)
	}
}

func bySeverity(a, b *metav1.Finding) int { return cmp.Compare(b.GetSeverity(), a.GetSeverity()) }

// formatFindings lists the violations, most severe first.
func (w *scanCheck) formatFindings() string {
	slices.SortStableFunc(w.Findings, bySeverity)
	var all []string
	for _, f := range w.Findings {
		fix := "no fix yet"
		if f.GetFixed() != "" {
			fix = "fixed in " + f.GetFixed()
		}
		all = append(all, fmt.Sprintf("%s (%s) in %s %s, %s", f.GetId(), SeverityName(f.GetSeverity()), f.GetPackage(), f.GetVersion(), fix))
	}
	if len(all) == w.enough {
		all = append(all, "and possibly more")
	}
	return "it has " + strings.Join(all, "; ")
}
