package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxExamples limits the failing tags that a preview lists.
	maxExamples = 20
	// verifyBudget limits the time that one preview spends on verifying signatures. The remaining tags count as pending.
	verifyBudget = 30 * time.Second
)

// policyPreview evaluates the existing tags against a policy that has not been applied. It ignores the rules of other
// policies.
type policyPreview struct {
	verdictService
	// project is empty for the registry-wide policy.
	project string
	rules   []verdictRule
	// view provides a state, and commands set the policy in it, unless it already has the policy.
	view     viewFunc
	commands []*metav1.Command
	// signers are the signers of the policy, as the command stores them.
	signers []*metav1.Signer
	out     *adminv1.SetVerdictPolicyResponse
	now     int64
	// verifyTime is the time spent on verifying signatures so far.
	verifyTime time.Duration
}

// viewFunc calls fn with the state that a preview evaluates: the current one, or the draft of a plan.
type viewFunc func(fn func(callerView) error) error

// newPreview returns a preview that adds its results to out. The caller must set its view.
func (s verdictService) newPreview(project string, p *metav1.VerdictPolicy, out *adminv1.SetVerdictPolicyResponse) *policyPreview {
	return &policyPreview{verdictService: s, project: project, rules: verdictRules(p), out: out, now: time.Now().UnixNano()}
}

// run calls view for each page, so that no View has to be held for long or while the blob store is read.
func (p *policyPreview) run(ctx context.Context) (err error) {
	var patterns []string
	for _, rule := range p.rules {
		patterns = append(patterns, rule.GetRepositories()...)
	}
	include, throttle := func(name string) bool { return policy.Covers(patterns, name) }, p.throttle(ctx)
	var at meta.TagCursor
	for done := len(patterns) == 0; !done && err == nil; {
		var unverified []*adminv1.TagVerdict
		err = p.viewWithPolicy(nil, func(v *meta.View) (err error) {
			p.signers = v.VerdictPolicy().GetSigners()
			if p.project != "" {
				if p.signers, err = v.ProjectSigners(p.project); err != nil {
					return err
				}
			}
			prefix := repoPattern(policyScope(p.project)).prefix()
			done, err = v.WalkTags(&at, prefix, include, maxPageSize, func(repository string, tag meta.TagItem) error {
				line := &adminv1.TagVerdict{Repository: repository, Tag: tag.Name, Digest: meta.Digest(tag.GetDigest()).String()}
				err := p.evaluate(v, line)
				awaitsVerification := func(p *adminv1.Ruling) bool { return p.GetKind() != "gate" && p.GetStanding() == pending }
				if slices.ContainsFunc(line.GetRulings(), awaitsVerification) {
					unverified = append(unverified, line)
				} else {
					p.tally(line)
				}
				return cmp.Or(err, throttle())
			})
			return err
		})
		if err == nil && len(unverified) > 0 {
			err = p.verifyAndEvaluate(ctx, unverified)
		}
	}
	return err
}

// viewWithPolicy calls fn with the state as it would be after the new policy and the given verification results.
func (p *policyPreview) viewWithPolicy(verdicts []*metav1.Command, fn func(*meta.View) error) error {
	return p.view(func(v callerView) error {
		after, err := v.Suppose(slices.Concat(p.commands, verdicts)...)
		if err != nil {
			return err
		}
		return fn(after)
	})
}

func (p *policyPreview) evaluate(v *meta.View, line *adminv1.TagVerdict) error {
	d, _ := meta.ParseDigest(line.GetDigest()) // formatted from a valid digest
	rulings, err := v.Rulings(line.GetRepository(), line.GetTag(), d, p.now)
	outOfScope := func(r meta.Ruling) bool { return strings.Contains(r.Rule, "/") != (p.project != "") }
	line.Rulings = rulingsOf(slices.DeleteFunc(rulings, outOfScope))
	return err
}

// verifyAndEvaluate verifies the signatures of tags with the new signers, and evaluates the tags again. A tag whose
// signatures cannot be read stays pending.
func (p *policyPreview) verifyAndEvaluate(ctx context.Context, lines []*adminv1.TagVerdict) error {
	began, seen := time.Now(), map[[2]string]bool{}
	budget := verifyBudget - p.verifyTime
	if deadline, ok := ctx.Deadline(); ok { // the console has a shorter timeout than the CLI
		budget = min(budget, time.Until(deadline)/2)
	}
	limited, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	var verdicts []*metav1.Command
	for _, line := range lines {
		image := [2]string{line.GetRepository(), line.GetDigest()}
		if seen[image] || limited.Err() != nil || p.signatures.Examine == nil {
			continue
		}
		seen[image] = true
		d, _ := meta.ParseDigest(line.GetDigest())
		if verdict, err := p.signatures.Examine(limited, line.GetRepository(), d, p.signers); err == nil && verdict != nil {
			put := &metav1.PutVerdict{Repository: line.GetRepository(), Digest: d.Bytes(), Verdict: verdict}
			verdicts = append(verdicts, &metav1.Command{Kind: &metav1.Command_PutVerdict{PutVerdict: put}})
		}
	}
	p.verifyTime += time.Since(began)
	return p.viewWithPolicy(verdicts, func(v *meta.View) error {
		for _, line := range lines {
			if err := p.evaluate(v, line); err != nil {
				return err
			}
			p.tally(line)
		}
		return nil
	})
}

func (p *policyPreview) tally(line *adminv1.TagVerdict) {
	if len(line.GetRulings()) == 0 {
		return
	}
	p.out.Tags++
	switch worstStanding(line.GetRulings()) {
	case pending:
		p.out.Pending++
	case unmet:
		p.out.Unmet++
		if p.out.GetUnmet() <= maxExamples {
			p.out.Examples = append(p.out.Examples, line)
		}
	}
	if slices.ContainsFunc(line.GetRulings(), func(p *adminv1.Ruling) bool { return p.GetRefusesPulls() && p.GetStanding() == unmet }) {
		p.out.PullsRefused++
	}
}
