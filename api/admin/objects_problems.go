package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxProblems limits the problems of an error, and the warnings of a response.
const maxProblems = 100

// objectProblem is the reason why a change is rejected.
type objectProblem struct {
	change *objectChange
	reason adminv1.ObjectProblemReason
	cause  *meta.Error
	// unconditional is the value of ObjectProblem.unconditional.
	unconditional bool
	// conflict is nil unless a change by hand may have caused the problem.
	conflict *conflictError
}

// asInvalid converts an error of a validation function to KIND_INVALID, unless it has a kind.
func asInvalid(err error) error {
	if err == nil || meta.KindOf(err) != metav1.Kind_KIND_UNSPECIFIED {
		return err
	}
	return invalid(metav1.Noun_NOUN_UNSPECIFIED, "%w", err)
}

// reject reports a problem of one object. An error of field.Errorf is reported for that field. An error that is not a
// *meta.Error, or that is temporary, fails the whole call instead.
func (p *objectPlan) reject(c *objectChange, err error) {
	reason := adminv1.ObjectProblemReason_OBJECT_PROBLEM_REASON_INVALID
	if meta.KindOf(err) == metav1.Kind_KIND_DENIED {
		reason = adminv1.ObjectProblemReason_OBJECT_PROBLEM_REASON_DENIED
	}
	needsProject := meta.KindOf(err) == metav1.Kind_KIND_DENIED || meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN
	p.report(c, reason, conflictIf(needsProject && p.lostProject(c), err))
}

func (p *objectPlan) report(c *objectChange, reason adminv1.ObjectProblemReason, err error) {
	cause, ok := errors.AsType[*meta.Error](err)
	if !ok || cause.Kind == metav1.Kind_KIND_UNAVAILABLE {
		p.err = cmp.Or(p.err, fmt.Errorf("%s: %w", c.objectRef, err))
		return
	}
	whole := meta.Refuse(cause.Kind, cause.Noun, "%w", err)
	whole.Names, whole.Current = cause.Names, cause.Current
	conflict, _ := errors.AsType[*conflictError](err)
	p.problems = append(p.problems, objectProblem{change: c, reason: reason, cause: whole, conflict: conflict})
}

// markUnconditional marks the problems that were just reported for a change as independent of all other objects.
func (p *objectPlan) markUnconditional(c *objectChange) {
	for i := len(p.problems) - 1; i >= 0 && p.problems[i].change == c; i-- {
		p.problems[i].unconditional = true
	}
}

// rejectOneOf reports a problem for the change that the error names as its object, or else for the first.
func (p *objectPlan) rejectOneOf(changes []*objectChange, err error) {
	object := field.Of(err).Object
	i := slices.IndexFunc(changes, func(c *objectChange) bool {
		_, own := splitObjectName(c.name)
		return object == c.name || object == own
	})
	p.reject(changes[max(i, 0)], err)
}

// deny reports a missing permission. The message names no patterns, which may be those of other projects.
func (p *objectPlan) deny(c *objectChange, scope objectScope) {
	message := p.view.id.Subject + " may not change it: " +
		"that requires a registry-wide admin, or an admin of all repositories that it applies to"
	if !p.view.rights.Allows(policy.Administer, scope.create...) {
		message += ". The name of a project's new object must have the form PROJECT/NAME"
	}
	p.reject(c, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY, "%s", message))
}

// sortProblems sorts problems in the order of the request. Those with noIndex are last.
func sortProblems(problems []objectProblem) {
	slices.SortStableFunc(problems, func(a, b objectProblem) int { return cmp.Compare(uint(a.change.index), uint(b.change.index)) })
}

func describeProblems(problems []objectProblem) *adminv1.ObjectProblems {
	shown := problems[:min(len(problems), maxProblems)]
	details := &adminv1.ObjectProblems{Omitted: int32(len(problems) - len(shown))}
	for _, problem := range shown {
		details.Problems = append(details.Problems, problem.proto())
	}
	return details
}

// problemsError returns the error with the ObjectProblems detail for one or more problems.
func problemsError(problems []objectProblem) error {
	first := *problems[0].cause
	first.Message = problems[0].change.String() + ": " + first.Message
	if len(problems) > 1 {
		first.Message += fmt.Sprintf(" (the first of %d problems)", len(problems))
	}
	about := field.Of(&first)
	about.Object, about.Field = problems[0].proto().GetObject().GetName(), "" // the field is not a field of the request
	err, _ := errors.AsType[*connect.Error](toConnectError(about))
	addDetail(err, describeProblems(problems))
	return err
}

func (p objectProblem) proto() *adminv1.ObjectProblem {
	c, message := p.change, redact.Text(p.cause.Message)
	out := &adminv1.ObjectProblem{
		Object:  &adminv1.ObjectRef{Kind: c.kind, Name: fmt.Sprintf("%.*s", maxObjectName, redact.Text(c.name))},
		Message: message,
		Reason:  p.reason,
	}
	out.Unconditional = p.unconditional
	if c.index != noIndex {
		out.Index = new(int32(c.index))
	}
	out.RelatedFields = field.Of(p.cause).Related
	if name, problem := field.Split(p.cause); name != "" && c.want.GetSpec() != nil {
		outer, _, _ := strings.Cut(name, ".")
		if name == "name" || name == ownerField || specOf(c.want).Descriptor().Fields().ByName(protoreflect.Name(outer)) != nil {
			out.Field, out.Message = name, redact.Text(problem)
		}
	}
	return out
}
