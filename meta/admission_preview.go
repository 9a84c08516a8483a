package meta

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pullRuleRanges are the key ranges with rules that decide pulls. All other rows that a pull reads describe the image.
var pullRuleRanges = []byte{
	rangeVerdictPolicy, rangeProjectRules, rangeExemption, rangeRevocation, rangeScanners, rangeProxy, rangeProjectProxy,
}

// ChangedPullRules returns patterns that cover all repositories whose pulls may differ between before and v, and the projects whose
// policy differs, with "" for the registry. v must come from before.Suppose or before.Draft. The cost depends only on its writes.
func (v *View) ChangedPullRules(before *View) (patterns, projects []string, err error) {
	addPolicy := func(project string, old, next *metav1.VerdictPolicy) {
		projects = append(projects, project)
		signers, rules := differing(old.GetSigners(), next.GetSigners()), differing(old.GetRequirements(), next.GetRequirements())
		for _, r := range slices.Concat(old.GetRequirements(), next.GetRequirements()) {
			required := func(s *metav1.Signer) bool { return slices.Contains(r.GetSigners(), s.GetName()) }
			if slices.Contains(rules, r) || slices.ContainsFunc(signers, required) {
				patterns = append(patterns, r.GetRepositories()...)
			}
		}
		for _, g := range differing(old.GetGates(), next.GetGates()) {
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
				for _, e := range differing(before.exemptions(project), v.exemptions(project)) {
					patterns = append(patterns, e.GetRepositories())
				}
			case rangeProxy:
				prefix, _ := cutName([]byte(w.key[1:]))
				if !proto.Equal(pullSettings(before.proxyAt(prefix)), pullSettings(v.proxyAt(prefix))) {
					patterns = append(patterns, prefix+policy.Everything)
				}
			case rangeProjectProxy:
				if key := []byte(w.key); before.has(key) != v.has(key) {
					prefix, _ := cutName(key[1:])
					patterns = append(patterns, prefix+policy.Everything)
				}
			default:
				patterns = append(patterns, policy.Everything)
			}
		}
	}
	return patterns, projects, cmp.Or(before.err, v.err)
}

// pullSettings returns the fields of a proxy, which may be nil, that can deny the pull of a cached image.
func pullSettings(p *metav1.Proxy) *metav1.Proxy {
	return &metav1.Proxy{Upstream: p.GetUpstream(), Allow: p.GetAllow(), MinAge: p.GetMinAge()}
}

// cacheDenial returns the error with which a pull-through cache or its upstream denies a stored image at a wall time, or nil.
func (v *View) cacheDenial(image Image, now int64) error {
	from, err := v.proxied(image.Repository)
	wait, _ := v.Proxies().Wait(from, image.Tag, image.Digest, now) // the error is kept in rows.err
	if wait.Due {
		wait.Denial = nil
	}
	return cmp.Or(err, v.Proxies().UpstreamDenial(image.Repository, image.Digest), wait.Denial)
}

// differing returns the entries that are in only one of two lists.
func differing[M proto.Message](old, next []M) (added []M) {
	removed := slices.Clone(old)
	for _, entry := range next {
		if i := slices.IndexFunc(removed, func(m M) bool { return proto.Equal(m, entry) }); i >= 0 {
			removed = slices.Delete(removed, i, i+1)
		} else {
			added = append(added, entry)
		}
	}
	return append(added, removed...)
}

// RenameAffectsPulls is false if both names have the same rules, and no attached VEX statement can lose its effect.
func (v *View) RenameAffectsPulls(r *metav1.StartRename) bool {
	lost, gained, err := v.CompareRules(r.GetFrom(), r.GetRepository())
	return err != nil || len(lost)+len(gained) > 0 || v.hasPrefix(nameKey(nil, rangeAttachments, r.GetFrom()))
}

// PullOutcome is the lasting result of a pull. Unlike Pull, it is Pending while a verification or scan may still deny the pull.
type PullOutcome struct {
	Standing Compliance
	// Reason describes the deciding rule, unless the pull is allowed.
	Reason string
	// Violates is true if the image violates a rule, even one that only warns. InGrace is true if a rule will deny the pull
	// after its grace period.
	Violates, InGrace bool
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
	if denial := v.cacheDenial(image, now); denial != nil {
		out.Standing, out.Reason = Unmet, denial.Error()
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
		out.Violates = out.Violates || r.Standing == Unmet
		if gate, ok := rule.(*metav1.Gate); ok && r.RefusePulls && r.InGrace > 0 { // this count includes exempt vulnerabilities
			gate = proto.CloneOf(gate)
			gate.GraceDays, ev.budget = 0, maxFindingsRead
			out.InGrace = out.InGrace || ev.checkVulnerabilities(gate, image.Digest).Standing == Unmet
		}
		for _, w := range r.wanted {
			if !r.Gate {
				out.Unverified = append(out.Unverified, Digest(w.GetDigest()))
			}
		}
	}
	return out, v.err
}
