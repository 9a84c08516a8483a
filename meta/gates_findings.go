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

// weighing is the evaluation of one gate against the scan reports of an image's platforms.
type weighing struct {
	*judging
	Ruling
	rule  *metav1.Gate
	image Digest
	// enough is the number of findings after which the evaluation stops. counted has their names.
	enough  int
	counted map[string]bool
	// exempting are the two rows of exemptions, once read.
	exempting [][]*metav1.Exemption
	// truncated is true if a report omits findings that might count.
	truncated bool
}

// scanResult is one scanner's report on a platform. report is nil if there is none.
type scanResult struct {
	scanner *metav1.Scanner
	report  *metav1.Report
}

// gate evaluates a vulnerability rule. Findings count even if their scanner is unavailable now.
func (j *judging) gate(rule *metav1.Gate, d Digest) Ruling {
	w := &weighing{judging: j, rule: rule, image: d, enough: findingsNamed}
	w.Gate, w.DenyUnscanned = true, rule.GetDenyUnscanned() && j.strict()
	if j.pulling {
		w.enough = 1
	}
	gaps := w.findGaps(w.weighReports())
	w.Unscanned = gaps.missing != "" || gaps.waiting != ""
	switch why := w.denial(); {
	case why != "":
		w.Standing, w.Why = Unmet, why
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

// weighReports collects the findings that count, and returns the reports by platform.
func (w *weighing) weighReports() map[Digest][]scanResult {
	results := map[Digest][]scanResult{}
	for _, s := range w.scanners() {
		if !reaches(s.GetRepositories(), w.repository) {
			continue
		}
		for _, platform := range w.tree(w.image).leaves {
			report := w.report(platform, s.GetName())
			w.weigh(platform, report)
			w.truncated = w.truncated || w.mayOmit(report)
			results[platform] = append(results[platform], scanResult{s, report})
		}
	}
	return results
}

// mayOmit reports whether findings that did not fit into a report might count. They sort after all findings that it has.
func (w *weighing) mayOmit(report *metav1.Report) bool {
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
func (w *weighing) denial() string {
	all := w.tree(w.image).all
	switch {
	case len(w.Findings) > 0:
		return w.listing()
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

// weigh reads only the classes of findings that may count.
func (w *weighing) weigh(platform Digest, report *metav1.Report) {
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

// inGrace is never true without one, whatever the clocks say.
func (w *weighing) inGrace(firstSeen int64) bool {
	return w.rule.GetGraceDays() > 0 && w.now < firstSeen+int64(w.rule.GetGraceDays())*units.Day
}

func (w *weighing) count(platform Digest, f *metav1.Finding) {
	if w.exempting == nil {
		w.exempting = [][]*metav1.Exemption{w.exemptions(w.repository), w.exemptions(policy.Everything)}
	}
	switch {
	case w.inGrace(f.GetFirstSeen()):
		w.InGrace++
	case slices.ContainsFunc(w.exempting, func(all []*metav1.Exemption) bool {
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

// listing names the findings that count, the most severe first.
func (w *weighing) listing() string {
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
