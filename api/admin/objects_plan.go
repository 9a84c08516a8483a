package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// objectChange is the planned change of one object.
type objectChange struct {
	objectRef
	// index is the object's position in the request, or noIndex.
	index int
	// stored is nil for a new object. want is normalized and has the supplied secrets. It is nil for a deletion.
	stored, want *adminv1.Object
	// fields are the fields of want that differ from stored, or from an empty spec.
	fields []string
	// source is the object's source afterwards, and admins are the patterns that a take-over needs.
	source string
	admins []string
	// control is added to the claim of the next step. It is usually nil.
	control *metav1.ObjectControl
	// shown and digest are set once the plan is complete.
	shown  *adminv1.ObjectChange
	digest string
}

const noIndex = -1

func (c *objectChange) action() adminv1.ObjectAction {
	switch {
	case c.want == nil:
		return adminv1.ObjectAction_OBJECT_ACTION_DELETE
	case c.stored == nil:
		return adminv1.ObjectAction_OBJECT_ACTION_CREATE
	case len(c.fields) == 0:
		return adminv1.ObjectAction_OBJECT_ACTION_TAKE_OVER
	}
	return adminv1.ObjectAction_OBJECT_ACTION_UPDATE
}

// object returns the wanted object, or the stored one for a deletion.
func (c *objectChange) object() *adminv1.Object { return cmp.Or(c.want, c.stored) }

// changes reports whether one of the fields changes.
func (c *objectChange) changes(fields ...string) bool {
	return slices.ContainsFunc(fields, func(field string) bool { return slices.Contains(c.fields, field) })
}

// objectStep is a part of a plan that is written atomically.
type objectStep struct {
	step    *metav1.ObjectStep
	changes []*objectChange
	// policyRevision is the revision of the access policy before the step.
	policyRevision uint64
	changesPolicy  bool
	// joined means that the next step must be written in the same command.
	joined bool
}

// objectPlan converts a request to steps. It validates each step by applying it to a draft of the state, so a plan is subject to
// the same checks and limits as every other change.
type objectPlan struct {
	*objectCall
	// before is the state without the plan, and reader has its objects.
	before callerView
	reader *objectReader
	// view is the state after the steps so far. Its rights are those that the caller has once new projects exist.
	view     callerView
	draft    *meta.Draft
	envelope *metav1.Envelope
	// canceled returns the error of the call's context.
	canceled func() error
	// skipped holds the conflicts that earlier rounds have found.
	skipped map[objectRef]*conflictError
	// isReview is true for an auditor's dry run. before and view then have the identity and rights of an admin.
	isReview bool

	// input holds every object of the request, whether or not it changes, and deleted the objects that are deleted.
	input, deleted map[objectRef]*objectChange
	changes        []*objectChange
	steps          []objectStep
	// expired holds the exemptions of the request that have ended. They are not in input.
	expired []objectRef
	// unwanted holds the objects that are deleted, or that would be pruned if they were not in use.
	unwanted map[objectRef]bool
	out      *adminv1.ApplyObjectsResponse
	problems []objectProblem
	// err is the first error that belongs to no object.
	err error
}

func newObjectPlan(ctx context.Context, call *objectCall, v callerView) *objectPlan {
	draft := v.Draft()
	return &objectPlan{
		objectCall: call,
		before:     v,
		reader:     call.newReader(v.View),
		view:       callerView{draft.View(), v.id, v.rights},
		draft:      draft,
		envelope:   envelope(ctx),
		canceled:   ctx.Err,
		input:      map[objectRef]*objectChange{},
		deleted:    map[objectRef]*objectChange{},
		unwanted:   map[objectRef]bool{},
		out:        &adminv1.ApplyObjectsResponse{},
	}
}

// build computes the plan. It stops after the first phase with a problem, because later problems may be only its consequences.
// It returns only the errors that belong to no object.
func (p *objectPlan) build(ctx context.Context) error {
	if p.isReview {
		p.warn(reviewWarning)
	}
	phases := []func(context.Context, *objectPlan) error{
		normalizeObjects, compareObjects, planDeletions, guardLockedRules, skipDependents, takeOverObjects,
	}
	for _, stage := range p.stages {
		phases = append(phases, stage.run)
	}
	phases = append(phases, reviewAccess, reviewStops, describeChanges, previewConsequences)
	if p.req.GetRelease() {
		phases = append(phases[:0], planRelease, takeOverObjects, describeChanges)
	}
	for _, phase := range phases {
		err := phase(ctx, p)
		err = cmp.Or(err, p.reader.err, p.err, ctx.Err())
		if err != nil || len(p.problems) > 0 {
			return err
		}
	}
	return nil
}

// upserts returns the changes that create or update objects of the kinds, and deletions those that delete them. Both are sorted.
func (p *objectPlan) upserts(kinds ...metav1.ObjectKind) []*objectChange {
	return filter(p.changesOf(kinds...), func(c *objectChange) bool { return c.want != nil })
}

func (p *objectPlan) deletions(kinds ...metav1.ObjectKind) []*objectChange {
	return filter(p.changesOf(kinds...), func(c *objectChange) bool { return c.want == nil })
}

// changesOf returns the changes of the kinds that need a command, sorted by kind and name.
func (p *objectPlan) changesOf(kinds ...metav1.ObjectKind) []*objectChange {
	changes := filter(p.changes, func(c *objectChange) bool {
		return slices.Contains(kinds, c.kind) && c.action() != adminv1.ObjectAction_OBJECT_ACTION_TAKE_OVER
	})
	slices.SortFunc(changes, func(a, b *objectChange) int { return a.compare(b.objectRef) })
	return changes
}

// warn adds warnings to the response.
func (p *objectPlan) warn(warnings ...string) { p.out.Warnings = append(p.out.Warnings, warnings...) }

// run adds a step in which the commands make the changes, and applies it to view. Afterwards, the objects of all changes other
// than deletions must exist. It returns the result of the last command. If the step is rejected, run reports the problem for the
// change that the error names, or else for the first, and returns false.
func (p *objectPlan) run(changes []*objectChange, commands ...*metav1.Command) (result *metav1.Result, ok bool) {
	p.err = cmp.Or(p.err, p.canceled())
	if p.err != nil {
		return nil, false
	}
	step := &metav1.ObjectStep{Commands: commands}
	for _, c := range changes {
		if c.kind != metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE {
			claim := &metav1.ObjectClaim{Kind: c.kind, Name: c.name, Source: c.source, TakeOver: c.admins, Control: c.control}
			claim.Release = p.req.GetRelease()
			step.Claims = append(step.Claims, claim)
		}
	}
	err := p.draft.Observe(step.GetClaims())
	for _, claim := range step.GetClaims() {
		if !claim.GetExisted() || claim.GetSource() == "" || claim.GetSource() == claim.GetPreviousSource() {
			claim.TakeOver = nil
		}
	}
	revision := p.view.rules().Policy().GetRevision()
	command := &metav1.Command{
		Envelope: p.envelope,
		Kind:     &metav1.Command_ChangeObjects{ChangeObjects: &metav1.ChangeObjects{Steps: []*metav1.ObjectStep{step}}},
	}
	if n, limit := proto.Size(command), meta.MaxCommand-4096; err == nil && n > limit {
		err = meta.Refuse(metav1.Kind_KIND_TOO_LARGE, metav1.Noun_NOUN_SIZE,
			"the changes of these rules have %d bytes, at most %d are accepted: apply them in parts", n, limit)
	}
	if err == nil {
		result, err = p.draft.Apply(command)
	}
	e, rejected := errors.AsType[*meta.Error](err)
	if rejected && e.Kind == metav1.Kind_KIND_UNKNOWN && e.Noun == metav1.Noun_NOUN_PROJECT && changes[0].want != nil {
		project := firstComponent(changes[0].name)
		wasDeleted := p.before.Access().ProjectStart(project) != 0
		err = conflictIf(wasDeleted, meta.Refuse(e.Kind, e.Noun, "project %s: not found: add it to the input", project))
	}
	if err != nil {
		p.rejectStep(changes, err)
		return nil, false
	}
	p.steps = append(p.steps, objectStep{
		step:           step,
		changes:        changes,
		policyRevision: revision,
		changesPolicy:  revision != p.view.rules().Policy().GetRevision(),
	})
	return result, true
}

// runOne is run for one change.
func (p *objectPlan) runOne(c *objectChange, commands ...*metav1.Command) bool {
	_, ok := p.run([]*objectChange{c}, commands...)
	return ok
}

// maxObjectName is longer than any valid name.
const maxObjectName = 1024

// normalizeObjects validates each object of the request on its own.
func normalizeObjects(_ context.Context, p *objectPlan) error {
	for i, o := range p.req.GetObjects() {
		if p.hasExpired(o) {
			p.expired = append(p.expired, refOf(o))
			continue
		}
		want := &adminv1.Object{Name: o.GetName(), Owner: o.GetOwner(), Spec: proto.CloneOf(o).GetSpec()}
		c := &objectChange{objectRef: refOf(o), index: i, want: want}
		err := p.normalize(want)
		if err == nil && p.input[c.objectRef] != nil {
			err = invalidField(metav1.Noun_NOUN_NAME, "name", "an earlier object of this kind has the same name")
		}
		if err != nil {
			p.reject(c, asInvalid(err))
			p.markUnconditional(c)
		}
		p.input[c.objectRef] = c
	}
	return nil
}

// normalize is objectKind.normalize for an object of any kind.
func (s *objectService) normalize(o *adminv1.Object) error {
	ref := refOf(o)
	if err := s.checkRef(ref); err != nil {
		return err
	}
	specOf(o) // allocates an absent message
	return cmp.Or(s.kinds[ref.kind].normalize(o), normalizeOwner(o))
}

func (s *objectService) checkRef(ref objectRef) error {
	switch {
	case ref.kind == metav1.ObjectKind_OBJECT_KIND_UNSPECIFIED:
		return invalid(metav1.Noun_NOUN_NAME, "has no kind, or one that this release does not know")
	case s.kinds[ref.kind] == nil:
		return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_NAME, "this node does not support objects of this kind")
	case ref.name == "" || len(ref.name) > maxObjectName || strings.ContainsFunc(ref.name, func(r rune) bool { return r < ' ' }):
		return invalidField(metav1.Noun_NOUN_NAME, "name", "expected a name without control characters, of at most %d bytes", maxObjectName)
	case redact.Finds(ref.name): // a name is stored and listed
		return invalidField(metav1.Noun_NOUN_NAME, "name", "got a secret, expected a name")
	}
	return nil
}

// inputOf returns the objects of the request whose kind satisfies keep, in their order.
func (p *objectPlan) inputOf(keep func(metav1.ObjectKind) bool) (changes []*objectChange) {
	for i, o := range p.req.GetObjects() {
		if c := p.input[refOf(o)]; c != nil && c.index == i && keep(c.kind) {
			changes = append(changes, c)
		}
	}
	return changes
}

// compareObjects writes the projects, and then compares the other objects. It continues after a project that needs a take-over, so
// that the caller sees all objects that the flag would affect.
func compareObjects(ctx context.Context, p *objectPlan) error {
	if err := writeProjects(ctx, p); err != nil || slices.ContainsFunc(p.problems, func(problem objectProblem) bool {
		return problem.reason != adminv1.ObjectProblemReason_OBJECT_PROBLEM_REASON_NOT_MANAGED
	}) {
		return err
	}
	for _, c := range p.inputOf(func(kind metav1.ObjectKind) bool { return kind != metav1.ObjectKind_OBJECT_KIND_PROJECT }) {
		p.compare(c)
	}
	if p.req.GetImplyRobots() {
		p.addImpliedRobots()
	}
	return nil
}

// compare authorizes a requested object and, if it needs a change, adds it to the plan. A denial does not depend on objects that
// the caller may not see.
func (p *objectPlan) compare(c *objectChange) {
	rights, scope, stored := p.view.rights, p.reader.scope(c.want), p.reader.get(c.objectRef)
	allowed, visible := scope.changeableBy(rights), false
	c.source, c.admins = p.view.recordedSource(p.req.GetSource(), scope), scope.change
	if p.skips(c.objectRef) {
		return
	}
	if stored != nil {
		was := p.reader.scope(stored)
		allowed, visible, c.admins = allowed && was.changeableBy(rights), was.visibleTo(rights), was.change
	}
	if !visible {
		allowed = allowed && rights.Allows(policy.Administer, scope.create...)
	}
	if !allowed && (!visible || slices.ContainsFunc(secretsOf(c.want), func(s *adminv1.ObjectSecret) bool { return s.GetValue() != "" })) {
		p.deny(c, scope)
		return
	}
	c.stored = stored
	if err := p.findChangedFields(c); err != nil {
		p.reject(c, err)
		return
	}
	same := stored != nil && len(c.fields) == 0
	switch project, _ := splitObjectName(p.req.GetSource()); {
	case stored != nil && p.req.GetCreateOnly() && p.written[c.objectRef] == nil:
		p.report(c, adminv1.ObjectProblemReason_OBJECT_PROBLEM_REASON_EXISTS,
			meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_NAME, "%w", field.Errorf("name", "already exists")))
	case same && (!allowed || stored.GetSource() == c.source || c.kind == metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE):
		p.out.Unchanged++ // an export may contain objects that the caller can only read
	case !allowed:
		p.deny(c, scope)
	case project != "" && project != scope.project && c.source != stored.GetSource():
		p.reject(c, invalid(metav1.Noun_NOUN_NAME,
			"does not belong to the project %s, so the source %s cannot manage it", project, c.source))
	case stored == nil || p.checkManaged(c, c.source):
		p.changes = append(p.changes, c)
	}
}

// findChangedFields sets the fields of a change.
func (p *objectPlan) findChangedFields(c *objectChange) (err error) {
	if c.kind == metav1.ObjectKind_OBJECT_KIND_ROBOT {
		if err := p.resolveRobotSecret(c); err != nil {
			return err
		}
	}
	if group := c.want.GetGroup(); group != nil && p.skipped[c.objectRef] != nil {
		added := without(group.GetMembers(), c.stored.GetGroup().GetMembers())
		group.Members = without(group.GetMembers(), added)
	}
	c.fields, err = changedFields(c.stored, c.want, func(field, value string) (bool, error) { return p.sameSecret(c, field, value) })
	p.compareOwner(c)
	return err
}

// checkManaged reports whether a source may change a stored object. If not, it reports the problem.
func (p *objectPlan) checkManaged(c *objectChange, source string) bool {
	if c.stored.GetSource() == source || p.req.GetTakeOver() {
		return true
	}
	state := "already exists, and no source manages it"
	if c.stored.GetSource() != "" {
		state = "is managed by the source " + c.stored.GetSource()
	}
	// If another source of the same admins manages the object, the request probably names the wrong source, and must not prune.
	byTeam := isProjectSource(c.stored.GetSource()) && !isProjectSource(source)
	err := meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_NAME,
		"%s: take it over to let the source %s manage it", state, source).See("take_over")
	p.report(c, adminv1.ObjectProblemReason_OBJECT_PROBLEM_REASON_NOT_MANAGED, conflictIf(byTeam || c.stored.GetSource() == "", err))
	return false
}

// takeOverObjects adds the steps that change only a source.
func takeOverObjects(_ context.Context, p *objectPlan) error {
	changes := filter(p.changes, func(c *objectChange) bool { return c.action() == adminv1.ObjectAction_OBJECT_ACTION_TAKE_OVER })
	for chunk := range slices.Chunk(changes, p.objectsPerCommand) {
		p.run(chunk)
	}
	return nil
}

// describeChanges completes the response.
func describeChanges(_ context.Context, p *objectPlan) error {
	slices.SortFunc(p.changes, func(a, b *objectChange) int { return a.compare(b.objectRef) })
	after, whole := p.newReader(p.view.View), sha256.New()
	for _, c := range p.changes {
		c.shown = &adminv1.ObjectChange{Object: c.proto(), Action: c.action(), Before: p.show(p.reader, c.stored)}
		if p.req.GetRelease() {
			c.shown.Action = adminv1.ObjectAction_OBJECT_ACTION_RELEASE
		}
		if c.stored != nil {
			c.shown.Fields = c.fields
		}
		if c.want != nil { // not the stored form, which may contain random values
			c.shown.After = withoutSecretValues(c.want)
		}
		encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(c.shown)
		if err != nil {
			return fmt.Errorf("encode the change of %s: %w", c.objectRef, err)
		}
		sum := sha256.Sum256(encoded)
		whole.Write(sum[:])
		c.digest = string(sum[:])
		if c.want != nil {
			c.shown.After = p.show(after, after.get(c.objectRef))
		}
		if c.stored != nil && c.want != nil && c.kind != metav1.ObjectKind_OBJECT_KIND_ROBOT { // a robot keeps omitted options
			p.warn(lostOptions(c.String(), c.stored, c.want)...)
		}
		p.out.Changes = append(p.out.Changes, c.shown)
	}
	p.out.Plan, p.out.Warnings = hex.EncodeToString(whole.Sum(nil)[:16]), distinct(p.out.GetWarnings())
	if more := len(p.out.GetWarnings()) - maxProblems; more > 0 {
		p.out.Warnings = append(p.out.Warnings[:maxProblems], fmt.Sprintf("%d more warnings are not shown", more))
	}
	return after.err
}
