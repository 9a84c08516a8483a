package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A conflict is a problem that a change by hand causes for valid input. With skip_conflicts, a plan whose problems are all
// conflicts is built again without the affected changes, so the remaining changes are validated as a whole.

// maxPlanRounds limits how often one attempt builds its plan. A round finds the conflicts of only one phase.
const maxPlanRounds = 40

// conflictError marks a *meta.Error as a conflict.
type conflictError struct {
	error
	// partial means that only a robot's secret or a group's new members conflict. The rest, which may end access, is still applied.
	partial bool
	// noRoom means that a limit is used up.
	noRoom bool
}

func (e *conflictError) Unwrap() error { return e.error }

// conflictIf marks err, which may be nil, as a conflict if byHand is true.
func conflictIf(byHand bool, err error) error {
	if !byHand || err == nil {
		return err
	}
	return &conflictError{error: err}
}

// secretConflict returns a conflict of a robot's secret.
func secretConflict(name, message string) error {
	return &conflictError{error: invalidField(metav1.Noun_NOUN_SECRET, name, "%s", message), partial: true}
}

// isProjectSource reports whether a recorded source belongs to the admins of a project.
func isProjectSource(source string) bool { return strings.Contains(source, "/") }

// plan builds the plan of one attempt.
func (c *objectCall) plan(ctx context.Context, caller callerView) (*objectPlan, error) {
	v, isReview := c.planner(caller)
	ctx = withIdentity(ctx, v.id)
	var conflicts []objectProblem
	skipped := map[objectRef]*conflictError{}
	for round := 1; ; round++ {
		p := newObjectPlan(ctx, c, v)
		p.skipped, p.isReview = skipped, isReview
		err := p.build(ctx)
		if err != nil {
			return nil, err
		}
		if len(p.problems) == 0 {
			p.describeSkipped(conflicts)
			return p, nil
		}
		maySkip, err := p.maySkipProblems()
		if err != nil {
			return nil, err
		}
		sortProblems(p.problems)
		if !maySkip || round == maxPlanRounds {
			return nil, problemsError(p.problems)
		}
		for _, problem := range p.problems {
			skipped[problem.change.objectRef] = problem.conflict
		}
		conflicts = append(conflicts, p.problems...)
	}
}

// maySkipProblems reports whether all problems are conflicts that the request allows to skip. A source that manages nothing yet
// skips no object of others: its name is probably wrong, or the request lacks take_over.
func (p *objectPlan) maySkipProblems() (bool, error) {
	if !p.req.GetSkipConflicts() || slices.ContainsFunc(p.problems, func(problem objectProblem) bool { return problem.conflict == nil }) {
		return false, nil
	}
	if !slices.ContainsFunc(p.problems, func(problem objectProblem) bool {
		return problem.reason == adminv1.ObjectProblemReason_OBJECT_PROBLEM_REASON_NOT_MANAGED
	}) {
		return true, nil
	}
	own := p.ownSources()
	for kind := range p.kinds {
		sources, err := p.before.ObjectSources(kind, "")
		if err != nil {
			return false, err
		}
		for _, source := range sources {
			if own[source] {
				return true, nil
			}
		}
	}
	return false, nil
}

func (p *objectPlan) describeSkipped(conflicts []objectProblem) {
	if len(conflicts) > 0 {
		p.out.Skipped, p.out.SkippedCode = describeProblems(conflicts), codeOfKind(conflicts[0].cause.Kind).String()
	}
}

// skips reports whether an object is left as it is because of a conflict.
func (p *objectPlan) skips(ref objectRef) bool {
	conflict := p.skipped[ref]
	return conflict != nil && !conflict.partial
}

// applies reports whether an object will have the settings of the request.
func (p *objectPlan) applies(ref objectRef) bool { return p.input[ref] != nil && !p.skips(ref) }

// projectKindKey identifies the objects of one kind in one project, or those that are registry-wide.
type projectKindKey struct {
	project string
	kind    metav1.ObjectKind
}

// skippedInput returns one skipped object of the request for each project and kind that has any. It includes the skipped
// deletions of retention rules and schedules, which continue to delete tags. unfit has only those that lack room, without
// new access rules, which restrict nothing.
func (p *objectPlan) skippedInput() (out, unfit map[projectKindKey]*objectChange) {
	out, unfit = map[projectKindKey]*objectChange{}, map[projectKindKey]*objectChange{}
	for _, ref := range slices.SortedFunc(maps.Keys(p.skipped), objectRef.compare) {
		if c := p.input[ref]; c != nil && p.skips(ref) {
			out[projectKindKey{p.reader.scope(c.want).project, ref.kind}] = c
			if stored := p.reader.get(ref); p.skipped[ref].noRoom && (stored != nil || c.want.GetAccessRule() == nil) {
				unfit[projectKindKey{p.reader.scope(cmp.Or(stored, c.want)).project, ref.kind}] = c
			}
		} else if stored := p.reader.get(ref); stored != nil && slices.Contains(retentionKinds, ref.kind) {
			out[projectKindKey{p.reader.scope(stored).project, ref.kind}] = &objectChange{objectRef: ref, stored: stored}
		}
	}
	return out, unfit
}

// skipDependents reports the changes that are unsafe without a skipped one.
func skipDependents(_ context.Context, p *objectPlan) error {
	skipped, unfit := p.skippedInput()
	if len(skipped) == 0 {
		return nil
	}
	for _, c := range p.changes {
		if needed := cmp.Or(p.skippedDependency(c, skipped), p.missingSafeguard(c, unfit)); needed != nil {
			err := meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_NAME, "depends on the skipped %s", needed.objectRef)
			updatesGroup := c.stored != nil && c.want.GetGroup() != nil
			p.reject(c, &conflictError{error: err, noRoom: p.skipped[needed.objectRef].noRoom, partial: updatesGroup})
		}
	}
	return nil
}

// skippedDependency returns a skipped object that a change depends on, or nil.
func (p *objectPlan) skippedDependency(c *objectChange, skipped map[projectKindKey]*objectChange) *objectChange {
	project := p.reader.scope(c.object()).project
	if c.stored != nil && p.reader.scope(c.stored).project != project {
		project = ""
	}
	if safeguard := firstOverlapping(project, c.safeguardKinds(), skipped); safeguard != nil {
		return safeguard
	}
	if c.want == nil && (grantsAccess(c.stored) || slices.Contains(p.expired, c.objectRef)) {
		return nil
	}
	if c.want == nil { // the skipped object may be its replacement
		return skipped[projectKindKey{project, c.kind}]
	}
	for _, ref := range p.newlyUsed(c) {
		if p.skips(ref) {
			return p.input[ref]
		}
	}
	return nil
}

// newlyUsed returns the objects other than projects to which a creation or update adds references.
func (p *objectPlan) newlyUsed(c *objectChange) []objectRef {
	var usedBefore []objectRef
	if c.stored != nil {
		usedBefore = p.kinds[c.kind].uses(p.before.View, c.stored)
	}
	return filter(p.kinds[c.kind].uses(p.before.View, c.want), func(ref objectRef) bool {
		return ref.kind != metav1.ObjectKind_OBJECT_KIND_PROJECT && !slices.Contains(usedBefore, ref)
	})
}

var (
	retentionKinds = []metav1.ObjectKind{metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE, metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE}
	// tagLifetimeKinds together decide which tags are deleted.
	tagLifetimeKinds = append([]metav1.ObjectKind{
		metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS, metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION,
	}, retentionKinds...)
)

// safeguardKinds returns the kinds of objects that may protect the tags which a change exposes.
func (c *objectChange) safeguardKinds() []metav1.ObjectKind {
	rule := c.want.GetRetentionRule().GetRule()
	addsKeepRule := c.stored == nil && rule != nil && rule.DeleteAfter == nil && rule.DeleteReplaced == nil
	mayNarrow := c.want == nil || (c.stored != nil && c.changes("repositories", "except_repositories", "tags", "except_tags"))
	switch {
	case slices.Contains(retentionKinds, c.kind) && !addsKeepRule, c.isProtection() && mayNarrow:
		return tagLifetimeKinds
	case slices.Contains(verdictKinds, c.kind) && c.kind != metav1.ObjectKind_OBJECT_KIND_SIGNER && mayNarrow:
		return []metav1.ObjectKind{c.kind}
	}
	return nil
}

// firstOverlapping returns a skipped object of the kinds that may apply to a project's repositories, or nil. An empty project
// means the whole registry.
func firstOverlapping(project string, kinds []metav1.ObjectKind, skipped map[projectKindKey]*objectChange) (first *objectChange) {
	for key, c := range skipped {
		overlaps := key.project == project || key.project == "" || project == ""
		if slices.Contains(kinds, key.kind) && overlaps && (first == nil || c.compare(first.objectRef) < 0) {
			first = c
		}
	}
	return first
}

// rejectStep reports that the draft has rejected the step of the changes.
func (p *objectPlan) rejectStep(changes []*objectChange, err error) {
	byHand := p.isCausedByState(changes[0], meta.KindOf(err))
	if byHand {
		err = &conflictError{error: err, noRoom: meta.KindOf(err) == metav1.Kind_KIND_TOO_LARGE}
	}
	if !byHand || !slices.Contains(retentionKinds, changes[0].kind) {
		p.rejectOneOf(changes, err)
		return
	}
	for _, c := range changes { // they are one policy
		p.reject(c, err)
	}
}

// isCausedByState reports whether the stored state, and not the request alone, has caused the rejection of a change. That is the
// default, so that a new reason to reject a command does not let one project block the others.
func (p *objectPlan) isCausedByState(c *objectChange, kind metav1.Kind) bool {
	switch kind {
	case metav1.Kind_KIND_UNSUPPORTED, metav1.Kind_KIND_UNAUTHENTICATED, metav1.Kind_KIND_INTERNAL:
		return false
	case metav1.Kind_KIND_DENIED, metav1.Kind_KIND_UNKNOWN: // a member or immutable tags may name a missing robot
		return c.want == nil || p.usesRemoved(c)
	case metav1.Kind_KIND_INVALID: // each rule is valid, so the policy is full or has the name
		return slices.Contains(retentionKinds, c.kind) && p.sharesLimit(c)
	case metav1.Kind_KIND_TOO_LARGE:
		return c.kind != metav1.ObjectKind_OBJECT_KIND_DESCRIPTION && p.sharesLimit(c)
	}
	return !p.contradictsCache(c)
}

// sharesLimit reports whether objects that the request does not set may count toward the same limit as a change.
func (p *objectPlan) sharesLimit(c *objectChange) bool {
	project, kinds := p.reader.scope(c.object()).project, []metav1.ObjectKind{c.kind}
	switch {
	case c.kind == metav1.ObjectKind_OBJECT_KIND_EXEMPTION:
		return p.hasOtherExemptions(project)
	case c.kind == metav1.ObjectKind_OBJECT_KIND_CACHE, c.kind == metav1.ObjectKind_OBJECT_KIND_PROJECT && c.stored == nil:
		project = "" // the registry has a limit too
	case slices.Contains(projectRowKinds, c.kind):
		kinds = projectRowKinds
	}
	for _, kind := range kinds {
		for name, stored := range p.reader.load(kind, project) {
			ref := objectRef{kind, name}
			if !p.applies(ref) && p.deleted[ref] == nil && (project == "" || p.reader.scope(stored).project == project) {
				return true
			}
		}
	}
	return false
}

// projectRowKinds share the size limit of a project.
var projectRowKinds = []metav1.ObjectKind{
	metav1.ObjectKind_OBJECT_KIND_PROJECT, metav1.ObjectKind_OBJECT_KIND_MEMBER,
	metav1.ObjectKind_OBJECT_KIND_ROBOT, metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS,
}

// lostProject reports whether the project of a change could not be created, or the caller is no longer its admin.
func (p *objectPlan) lostProject(c *objectChange) bool {
	project := firstComponent(c.name)
	if p.view.rules().Project(project) != nil && projectScope(project).changeableBy(p.view.rights) {
		return false
	}
	return p.skips(objectRef{metav1.ObjectKind_OBJECT_KIND_PROJECT, project}) || p.removedByOthers().lostCaller[project]
}

// contradictsCache reports whether another cache of the request has a namespace of a cache, or the repositories of a mirror.
func (p *objectPlan) contradictsCache(c *objectChange) bool {
	own, mirrored := c.want.GetCache().GetNamespaces(), c.want.GetMirror().GetRule().GetRepositories()
	for _, other := range p.input {
		if other == c || other.kind != metav1.ObjectKind_OBJECT_KIND_CACHE {
			continue
		}
		coversMirror := mirrored != "" && policy.Covers([]string{other.name}, mirrored)
		if coversMirror || len(without(own, other.want.GetCache().GetNamespaces())) < len(own) {
			return true
		}
	}
	return false
}
