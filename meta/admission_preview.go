package meta

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pullRuleRanges are the key ranges with rules that decide pulls. All other rows that a pull reads describe the image.
var pullRuleRanges = []byte{rangeVerdictPolicy, rangeProjectRules, rangeExemption, rangeRevocation, rangeScanners}

// ChangedPullRules returns patterns that cover all repositories whose pulls may differ between before and v, and the projects whose
// policy differs, with "" for the registry. v must come from before.Suppose or before.Draft. The cost depends only on its writes.
func (v *View) ChangedPullRules(before *View) (patterns, projects []string, err error) {
	addPolicy := func(project string, old, next *metav1.VerdictPolicy) {
		projects = append(projects, project)
		for _, r := range slices.Concat(old.GetRequirements(), next.GetRequirements()) {
			patterns = append(patterns, r.GetRepositories()...)
		}
		for _, g := range slices.Concat(old.GetGates(), next.GetGates()) {
			patterns = append(patterns, g.GetRepositories()...)
		}
	}
	buffer, _ := v.src.(*writeBuffer)
	for _, in := range pullRuleRanges {
		for _, w := range buffer.uncommitted([]byte{in}, []byte{in + 1}) {
			switch in {
			case rangeVerdictPolicy:
				addPolicy("", before.verdicts, v.verdicts)
			case rangeProjectRules:
				project, _ := cutName([]byte(w.key[1:]))
				addPolicy(project, before.projectRules(project), v.projectRules(project))
			case rangeExemption:
				project, _ := cutName([]byte(w.key[1:]))
				for _, e := range slices.Concat(before.exemptions(project), v.exemptions(project)) {
					patterns = append(patterns, e.GetRepositories())
				}
			default:
				patterns = append(patterns, policy.Everything)
			}
		}
	}
	return patterns, projects, cmp.Or(before.err, v.err)
}

// PullOutcome is the lasting result of a pull. Unlike Pull, it is Pending while a verification or scan may still deny the pull.
type PullOutcome struct {
	Standing Compliance
	// Reason describes the deciding rule, unless the pull is allowed.
	Reason string
	// Unverified are the manifests whose signatures a rule needs to have verified.
	Unverified []Digest
}

// PreviewPull evaluates a pull at a wall time. If rename is not nil, it evaluates an image of either name as after that rename.
func (v *View) PreviewPull(image Image, rename *metav1.StartRename, now int64) (out PullOutcome, err error) {
	ev := v.evaluatorWith(v.policyOf(cmp.Or(rename.GetRepository(), image.Repository)), image.Repository, now)
	ev.from = rename.GetFrom() // the revocations of both names apply, as in a promotion
	if image.Repository == rename.GetFrom() {
		ev.from, ev.newName = rename.GetRepository(), rename.GetRepository()
	}
	rules := admissionRules(ev.policy, v.system, ev.ruleName())
	pull := ev.evaluatePull(rules, image.Tag, image.Digest, v.body(image.Digest))
	if !pull.Evaluated || ev.isAttachment(image.Digest) {
		return out, v.err
	}
	for _, rule := range rules {
		r := ev.rulingCache[rulingKey{rule, image.Digest}] // empty if the rule does not apply
		if r.awaitsScan {
			r.Standing = max(r.Standing, Pending)
		}
		if r.RefusePulls && r.Standing > out.Standing {
			out.Standing, out.Reason = r.Standing, r.String()
		}
		for _, w := range r.wanted {
			if !r.Gate {
				out.Unverified = append(out.Unverified, Digest(w.GetDigest()))
			}
		}
	}
	return out, v.err
}
