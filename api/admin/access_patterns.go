package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// One rule may have patterns of several projects. The show methods omit the patterns that are outside the caller's review
// scope. The restore methods put them back when the caller submits such a rule unchanged, so that it keeps its effect.

func (s reviewScope) showPatterns(patterns []string) []string {
	return filter(patterns, func(p string) bool { return s.overlaps([]string{p}) })
}

func (s reviewScope) showRule(r *metav1.Rule) *metav1.Rule {
	r = proto.CloneOf(r)
	r.Repositories = s.showPatterns(r.GetRepositories())
	return r
}

func (s reviewScope) showProtection(p *metav1.Protection) *metav1.Protection {
	p = proto.CloneOf(p)
	p.Repositories = s.showPatterns(p.GetRepositories())
	return p
}

// showRetentionRule filters only the exceptions, because a retention rule is shown only to an auditor of all its
// repositories.
func (s reviewScope) showRetentionRule(r *metav1.RetentionRule) *metav1.RetentionRule {
	r = proto.CloneOf(r)
	r.ExceptRepositories = s.showPatterns(r.GetExceptRepositories())
	return r
}

// showDenial removes patterns from the error that denies a change to another admin's entry. It keeps the patterns that
// are within the scope or that the caller submitted.
func (s reviewScope) showDenial(err error, subject string, given, stored *metav1.Policy) error {
	denial, ok := errors.AsType[*meta.Error](err)
	if !ok || s.all {
		return err
	}
	about := field.Of(err)
	patterns := about.Values
	submitted := slices.Concat(
		newPatterns(given.GetRules(), stored.GetRules()),
		newPatterns(given.GetProtections(), withoutOwners(stored.GetProtections())),
	)
	shown := filter(patterns, func(p string) bool { return s.overlaps([]string{p}) || slices.Contains(submitted, p) })
	if len(shown) == len(patterns) {
		return err
	}
	required := "repositories outside your projects"
	if len(shown) > 0 {
		required = joinFirst(shown) + ", " + required
	}
	hidden := *denial
	hidden.Message = fmt.Sprintf("%s: %q: %s may not change it: that requires an admin of %s", about.Field, about.Object, subject, required)
	return &hidden
}

// newPatterns returns the patterns of the given entries that differ from the stored ones.
func newPatterns[T interface {
	namedEntry
	GetRepositories() []string
}](given, stored []T) (patterns []string) {
	for _, e := range given {
		if was, _ := findByName(stored, e.GetName()); !proto.Equal(was, e) {
			patterns = append(patterns, e.GetRepositories()...)
		}
	}
	return patterns
}

func (s reviewScope) restorePolicy(given, stored *metav1.Policy) *metav1.Policy {
	if s.all {
		return given
	}
	given = proto.CloneOf(cmp.Or(given, &metav1.Policy{}))
	given.Rules = restoreEntries(given.GetRules(), stored.GetRules(), s.showRule)
	given.Protections = restoreEntries(given.GetProtections(), withoutOwners(stored.GetProtections()), s.showProtection)
	return given
}

// restoreEntries replaces each given entry that equals the visible form of a stored entry with that stored entry.
func restoreEntries[T namedEntry](given, stored []T, show func(T) T) []T {
	return mapped(given, func(e T) T {
		if whole, found := findByName(stored, e.GetName()); found && proto.Equal(show(whole), e) {
			return whole
		}
		return e
	})
}

// mapped returns the result of change for each item, in a new slice.
func mapped[T, U any](items []T, change func(T) U) (out []U) {
	for _, item := range items {
		out = append(out, change(item))
	}
	return out
}
