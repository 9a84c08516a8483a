package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxSuggested limits the vulnerabilities in a suggested exemption.
const maxSuggested = 100

// advice returns the steps that get an image past the rules that denied a tag move. Each command works once the steps before it
// are done.
func (ev *evaluator) advice(tag string, d Digest, violated []Ruling) string {
	source := cmp.Or(ev.from, ev.repository)
	// A denied command stores nothing, so a new image must be pushed again. A promoted image still exists in its source,
	// and needs a push only if it can be verified or scanned only in the target.
	needsPush := !ev.predatesCommand(d) && (ev.from == "" || violated[0].Standing == Pending)
	var steps []string
	if needsPush {
		source = ev.repository
		steps = append(steps, "the image was not stored, so push it by its digest or under a tag that no rule applies to")
	}
	steps = append(steps, ev.remedies(tag, d, violated)...)
	image := source + "@" + d.String()
	var sentences []string
	if len(steps) > 0 {
		fix := fmt.Sprintf("To fix this: %s; then run `pontoon promote %s %s:%s`", strings.Join(steps, "; "), image, ev.repository, tag)
		sentences = append(sentences, fix)
	}
	switch {
	case needsPush:
	case source == ev.repository:
		sentences = append(sentences, fmt.Sprintf("For details, run `pontoon policy explain %s --tag %s`", image, tag))
	default: // --tag would evaluate the rules of the source
		sentences = append(sentences, fmt.Sprintf("To see its signatures and vulnerabilities, run `pontoon policy explain %s`", image))
	}
	return strings.Join(sentences, ". ")
}

// remedies returns one step for each kind of failure among the rulings.
func (ev *evaluator) remedies(tag string, d Digest, violated []Ruling) (steps []string) {
	if slices.ContainsFunc(violated, func(r Ruling) bool { return len(r.Signers) > 0 && r.Standing == Unmet && !r.Revoked }) {
		steps = append(steps, "sign it with cosign sign or notation sign")
		if ev.from != "" && ev.from != ev.repository && len(ev.parents(ev.from, d, 1)) > 0 {
			steps = append(steps, "or promote its index first, because the signature of an index is not promoted with a platform")
		}
	}
	if slices.ContainsFunc(violated, func(r Ruling) bool { return len(r.Findings) > 0 }) {
		step := "rebuild it with the fixed packages"
		if ids := ev.blocking(tag, d); len(ids) > 0 {
			admin := "an admin"
			if slices.ContainsFunc(violated, func(r Ruling) bool { return len(r.Findings) > 0 && r.DenyProjectExemptions }) {
				admin = "a registry-wide admin"
			}
			step += fmt.Sprintf(", or have %s run `pontoon vulnerability exemption create %s %s --for 30d --reason TEXT`",
				admin, strings.Join(ids, " "), ev.repository)
		}
		steps = append(steps, step)
	}
	if slices.ContainsFunc(violated, func(r Ruling) bool { return r.Standing == Unmet && r.DenyUnscanned && r.Unscanned }) {
		steps = append(steps, "get each of its platforms scanned, which may need an admin to repair or add a scanner")
	}
	return steps
}

// blocking returns the IDs of all vulnerabilities for which an image violates the rules of a tag, most severe first. It
// returns nil if it cannot list them all, because an exemption of only some would not help.
func (ev *evaluator) blocking(tag string, d Digest) (ids []string) {
	defer func(budget int) { ev.budget = budget }(ev.budget) // advice must not change how the command's other tags are evaluated
	ev.budget = maxFindingsRead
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
