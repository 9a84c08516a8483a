package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// previewTimeout limits an evaluation during which one View stays open, and pagedPreviewTimeout one with a View for each page.
const previewTimeout, pagedPreviewTimeout = 30 * time.Second, 10 * time.Minute

// consequences holds the warnings about the effect of a plan on existing tags.
type consequences struct {
	// severe are about denied pulls, deleted tags and incomplete evaluations. They are listed before minor.
	severe, minor []string
	pulls         *adminv1.PullComparison
}

// previewConsequences evaluates the existing tags in the state that the plan leaves. It uses pullPreview and planCall, like the
// calls that set one policy. A retry reuses the result, because a long evaluation would cause the next conflict.
func previewConsequences(ctx context.Context, p *objectPlan) error {
	if p.consequences == nil {
		p.consequences = &consequences{}
		if err := cmp.Or(p.previewPulls(ctx), p.previewDeletions(ctx)); err != nil {
			return err
		}
	}
	all := slices.Concat(p.consequences.severe, p.consequences.minor)
	if more := len(all) - maxProblems; more > 0 {
		all = append(all[:maxProblems], fmt.Sprintf("%d more warnings about policies and retention are not shown", more))
	}
	p.out.Pulls = p.consequences.pulls
	p.out.Warnings = slices.Concat(all, p.out.GetWarnings())
	return nil
}

func (p *objectPlan) previewDeletions(ctx context.Context) error {
	limited, cancel := limitPreview(ctx, previewTimeout)
	defer cancel()
	for _, pattern := range p.retentionPatterns() {
		err := p.previewRetention(limited, pattern)
		if errors.Is(err, context.DeadlineExceeded) {
			p.consequences.severe = slices.Insert(p.consequences.severe, 0,
				"there are too many tags to evaluate in time, so more tags may be deleted: see `pontoon retention plan --rules FILE`")
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *objectPlan) previewPulls(ctx context.Context) (err error) {
	preview := p.verdicts.newPullPreview(func(fn func(callerView) error) error { return fn(p.before) })
	preview.draft = p.view.View
	p.consequences.pulls, err = preview.run(ctx, previewTimeout)
	p.consequences.severe = slices.Clone(p.consequences.pulls.GetSummary())
	for _, project := range slices.Sorted(maps.Keys(preview.violations)) {
		p.warnOfViolations(project, preview.violations[project])
	}
	return err
}

// warnOfViolations reports the compared tags that violate the policy of a project, or of the registry if project is empty.
func (p *objectPlan) warnOfViolations(project string, effect *adminv1.SetVerdictPolicyResponse) {
	text := fmt.Sprintf("policy of %s: %d of %d existing tags would not pass", policyScope(project), effect.GetUnmet(), effect.GetTags())
	var examples []string
	for _, image := range effect.GetExamples() {
		examples = append(examples, words.ImageName(image))
	}
	text += formatExamples(examples, effect.GetUnmet())
	if effect.GetPending() > 0 {
		text += fmt.Sprintf("; %d must be verified or scanned first", effect.GetPending())
	}
	switch {
	case effect.GetPullsRefused() > 0:
		text += fmt.Sprintf(". PULLS OF %d OF THEM WOULD BE DENIED, including pulls for running workloads", effect.GetPullsRefused())
		p.consequences.severe = append(p.consequences.severe, text)
	case effect.GetUnmet()+effect.GetPending() > 0:
		p.consequences.minor = append(p.consequences.minor, text)
	}
}

// retentionPatterns returns disjoint patterns of the repositories whose retention changes, and that the caller may review. They
// cover whole projects or the registry if possible, because only a rule within one pattern can be reported as matching nothing.
func (p *objectPlan) retentionPatterns() (outermost []string) {
	var patterns []string
	for _, c := range p.changesOf(metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE) {
		project, _ := splitObjectName(c.name)
		patterns = append(patterns, retention.Scope(project))
		patterns = append(patterns, c.stored.GetRetentionRule().GetRule().GetRepositories()...)
		patterns = append(patterns, c.want.GetRetentionRule().GetRule().GetRepositories()...)
	}
	for _, c := range p.changesOf(metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE) {
		patterns = append(patterns, retention.Scope(strings.TrimPrefix(c.name, meta.EachProject)))
	}
	for _, c := range p.changes { // retention deletes the tags that a protection no longer keeps
		patterns = append(patterns, c.stored.GetTagProtection().GetRepositories()...)
		if c.stored.GetImmutableTags() != nil {
			patterns = append(patterns, retention.Scope(firstComponent(c.name)))
		}
	}
	slices.Sort(patterns) // a pattern directly precedes those that it covers
	for _, pattern := range patterns {
		last := outermost[max(len(outermost)-1, 0):]
		if !policy.Covers(last, pattern) && p.view.rights.Allows(policy.Review, pattern) {
			outermost = append(outermost, pattern)
		}
	}
	return outermost
}

// previewRetention reports the tags that a run would delete in the matching repositories, and likely mistakes in their rules. If
// the evaluation fails, it reports the tags so far.
func (p *objectPlan) previewRetention(ctx context.Context, pattern string) error {
	plan := newPlanCall(&adminv1.PlanRetentionRequest{OnlyRemoved: true}, repoPattern(pattern), p.verdicts.throttle(ctx))
	plan.unsaved = true
	var examples []string
	err := plan.run(func(fn func(callerView) error) error { return fn(p.view) }, func(part *adminv1.PlanRetentionResponse) error {
		for _, v := range part.GetVerdicts()[:min(len(part.GetVerdicts()), maxExamples-len(examples))] {
			examples = append(examples, v.GetRepository()+":"+v.GetTag())
		}
		return nil
	})
	if len(plan.labels) == 0 { // no rule remains
		return err
	}
	prefix, summary := "retention in "+pattern+": ", plan.summary
	if summary.GetRemoved() > 0 {
		text := fmt.Sprintf("a run would delete %d of %d tags", plan.removedTags(), summary.GetTags())
		if summary.GetReplacedImages() > 0 {
			text += fmt.Sprintf(" and %d of the replaced images", summary.GetReplacedImages())
		}
		p.consequences.severe = append(p.consequences.severe, prefix+text+formatExamples(examples, summary.GetRemoved()))
	}
	delayed := plan.delayed.warnings()
	for _, warning := range delayed {
		p.consequences.severe = append(p.consequences.severe, prefix+warning)
	}
	for _, warning := range without(summary.GetWarnings(), delayed) {
		p.consequences.minor = append(p.consequences.minor, prefix+warning)
	}
	return err
}

// formatExamples returns the first of total names in parentheses, after a space. It returns "" if total is 0.
func formatExamples(names []string, total int64) string {
	if total == 0 {
		return ""
	}
	text := strings.Join(names, ", ")
	if more := total - int64(len(names)); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return " (" + text + ")"
}

// reviewStops warns about the mirrors and webhooks that the plan stops. These warnings are first, so they are never cut off.
func reviewStops(_ context.Context, p *objectPlan) error {
	if p.before.rules() == p.view.rules() && len(p.changesOf(metav1.ObjectKind_OBJECT_KIND_ROBOT)) == 0 {
		return nil
	}
	stops, err := p.before.stopWarnings(p.projects.logins(), p.view.View)
	p.out.Warnings = append(stops, p.out.GetWarnings()...)
	return err
}
