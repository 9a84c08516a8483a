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

// weighing is one gate's look at the findings of an image, which are those of its platforms.
type weighing struct {
	*judging
	Ruling
	rule  *metav1.Gate
	image Digest
	// enough is how many findings end the look. exempting are the two rows of exemptions, once read.
	enough    int
	exempting [][]*metav1.Exemption
}

// gate counts what the scanners of the repository have found, even if they are away now. It waits only for one that can be
// expected to answer.
func (j *judging) gate(rule *metav1.Gate, d Digest) Ruling {
	w := &weighing{judging: j, Ruling: Ruling{Gate: true}, rule: rule, image: d, enough: findingsNamed}
	if j.pulling {
		w.enough = 1
	}
	leaves, all := j.tree(d).leaves, j.tree(d).all
	unseen, blind := false, ""
	for _, s := range j.scanners() {
		for i := 0; i < len(leaves) && reaches(s.GetRepositories(), j.repository); i++ {
			report := j.report(leaves[i], s.GetName())
			w.weigh(leaves[i], report)
			switch {
			case j.pulling, report.GetScanned() != nil, !j.nature(leaves[i]).runs():
			case owes(s, report) && !paused(j.system):
				w.Standing, w.Why, unseen = Pending, s.GetName()+" has not scanned it", !w.want(s, leaves[i]) || unseen
			default:
				blind = "it passes unscanned: " + s.GetName() + " " + excuse(s, report)
			}
		}
	}
	switch {
	case len(w.Findings) > 0:
		w.Standing, w.Why = Unmet, w.listing()
	case j.pulling:
	case len(all) > maxPlatforms:
		w.Standing, w.Why = Unmet, fmt.Sprintf("it has more than %d manifests, too many to judge", maxPlatforms)
	case slices.ContainsFunc(all, func(each Digest) bool { return j.nature(each) == natureUnclear }):
		w.Standing, w.Why = Unmet, "its manifest has keys with odd capitals, so a runtime may run other content than was scanned"
	case j.budget < 0:
		w.Standing, w.Why = Unmet, fmt.Sprintf("more than %d of its findings are exempt or within their grace, too many to judge", findingsRead)
	case w.Standing == Met:
		w.Why = blind
	}
	if unseen || w.Standing != Pending {
		w.wanted = nil
	}
	return w.Ruling
}

// excuse says why there is no report of a scan that was done, and none is waited for.
func excuse(s *metav1.Scanner, report *metav1.Report) string {
	switch {
	case report.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_FAILED:
		return "has failed on it"
	case s.GetTrouble() != "":
		return "does not answer"
	}
	return "is paused since a restore"
}

// want asks for a scan where the scanner will find the platform, if there is such a place.
func (w *weighing) want(s *metav1.Scanner, platform Digest) bool {
	want := &metav1.Wanted{Examination: metav1.Examination_EXAMINATION_SCAN, Repository: w.repository, Digest: platform.Bytes()}
	if !w.stays(platform) {
		if want.Repository = w.from; w.from == "" || !reaches(s.GetRepositories(), w.from) {
			return false
		}
	}
	w.wanted = append(w.wanted, want)
	return true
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
				if f := (&metav1.Finding{}); w.decode(k, value, f) {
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
	repository := w.repository
	if w.exempting == nil {
		w.exempting = [][]*metav1.Exemption{w.exemptions(repository), w.exemptions(policy.Everything)}
	}
	switch {
	case w.inGrace(f.GetFirstSeen()):
		w.InGrace++
	case slices.ContainsFunc(w.exempting, func(all []*metav1.Exemption) bool {
		return w.exemption(all, repository, w.image, platform, f, w.now) != nil
	}):
		w.Exempt++
	case !slices.ContainsFunc(w.Findings, func(o *metav1.Finding) bool { return findingName(o) == findingName(f) }):
		w.Findings = append(w.Findings, f)
	}
}

// listing names the findings that count, the most severe first.
func (w *weighing) listing() string {
	slices.SortStableFunc(w.Findings, func(a, b *metav1.Finding) int { return cmp.Compare(b.GetSeverity(), a.GetSeverity()) })
	var all []string
	for _, f := range w.Findings {
		fix := "no fix yet"
		if f.GetFixed() != "" {
			fix = "fixed in " + f.GetFixed()
		}
		all = append(all, fmt.Sprintf("%s (%s) in %s %s, %s", f.GetId(), SeverityName(f.GetSeverity()), f.GetPackage(), f.GetVersion(), fix))
	}
	if len(all) == w.enough {
		all = append(all, "and perhaps more")
	}
	return "it has " + strings.Join(all, "; ")
}
