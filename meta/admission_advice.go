package meta

import (
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxSuggested limits the vulnerabilities in a suggested exemption.
const maxSuggested = 100

// explainHelp is the advice for an image whose name is too long for a denial.
const explainHelp = "See `pontoon policy explain --help`"

func explainCommand(arguments string) string { return "`pontoon policy explain " + arguments + "`" }

// advice returns alternative texts that say what to do about a denied tag move, longest first. Each names one command, which works
// once the steps before it are done.
func (ev *evaluator) advice(tag string, d Digest, violated []Ruling) []string {
	// A denied command stores nothing, so a new image must be pushed again. A promoted image still exists in its source,
	// and needs a push only if it can be verified or scanned only in the target.
	if !ev.predatesCommand(d) && (ev.from == "" || violated[0].Standing == Pending) {
		return ev.pushAdvice(tag, d, violated)
	}
	if ev.from == "" || ev.from == ev.repository || ev.predatesCommand(d) {
		image := ev.repository + "@" + d.String()
		return []string{"Run " + explainCommand(image+" --tag "+tag), "Run " + explainCommand(image), explainHelp}
	}
	// The target lacks the image, and `policy explain` would evaluate the rules of the source. A dry run evaluates the target's.
	var step string
	switch unsigned := slices.ContainsFunc(violated, Ruling.needsSignature); {
	case unsigned && len(ev.parents(ev.from, d, 1)) > 0: // the signature of an index is not promoted with a platform
		step = "Sign it or promote its index first. "
	case unsigned:
		step = "Sign it in the source. "
	}
	return []string{
		fmt.Sprintf("%sRecheck with `pontoon promote %s@%s %s:%s --dry-run`", step, ev.from, d, ev.repository, tag),
		step + "See `pontoon promote --help`",
	}
}

// pushAdvice is like advice, for an image that the repository does not have.
func (ev *evaluator) pushAdvice(tag string, d Digest, violated []Ruling) []string {
	steps, image := "Push it under another tag", ev.repository+"@"+d.String()
	coversAllTags := func(r admissionRule) bool { return len(r.GetTags()) == 0 || slices.Contains(r.GetTags(), "*") }
	if slices.ContainsFunc(admissionRules(ev.policy, ev.system, ev.repository), coversAllTags) {
		steps = "Push it by digest"
	}
	if slices.ContainsFunc(violated, func(r Ruling) bool { return r.Standing == Unmet && !r.needsSignature() }) {
		return []string{steps + ", then run " + explainCommand(image), steps + ". " + explainHelp} // a promotion would be denied too
	}
	if slices.ContainsFunc(violated, Ruling.needsSignature) {
		steps += ", sign it"
	}
	return []string{
		fmt.Sprintf("%s, then run `pontoon promote %s %s:%s`", steps, image, ev.repository, tag),
		steps + ", then promote it. See `pontoon promote --help`",
	}
}

// needsSignature reports whether signing the image would meet the rule.
func (r Ruling) needsSignature() bool { return len(r.Signers) > 0 && r.Standing == Unmet && !r.Revoked }

// blocking returns the IDs of all vulnerabilities for which an image violates the rules of a tag, most severe first. It
// returns nil if it cannot list them all, because an exemption of only some would not help.
func (ev *evaluator) blocking(tag string, d Digest) (ids []string) {
	var found []*metav1.Finding
	for _, rule := range admissionRules(ev.policy, ev.system, ev.repository) {
		if g, ok := rule.(*metav1.Gate); ok && (tag == "" || appliesToTag(rule, tag)) {
			sc := &scanCheck{evaluator: ev, rule: g, image: d, enough: maxFindingsRead}
			sc.checkReports()
			if ev.budget < 0 || sc.truncated {
				return nil
			}
			found = append(found, sc.Findings...)
		}
	}
	slices.SortStableFunc(found, bySeverity)
	for _, f := range found {
		id := ExemptionID(f.GetId())
		if slices.ContainsFunc(ids, func(other string) bool { return strings.EqualFold(other, id) }) {
			continue
		}
		ids = append(ids, id)
		if len(ids) > maxSuggested {
			return nil
		}
	}
	return ids
}

// Blocking returns the IDs of the vulnerabilities that must be exempted for an image to pass the vulnerability policies
// of a tag at a wall time, or all those of the repository if tag is empty. It returns none if there are more than 100.
// The IDs are safe to paste into a shell.
func (v *View) Blocking(repository, tag string, d Digest, now int64) ([]string, error) {
	ids := v.evaluator(repository, now).blocking(tag, d)
	return ids, v.err
}
