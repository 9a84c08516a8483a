package retention

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// MaxPolicy is the maximum size of an encoded policy, in bytes.
	MaxPolicy = 512 << 10
	// maxDelegated limits the size of the rules that an admin of less than ** submits for one project.
	maxDelegated = 32 << 10
	maxPatterns  = 100
	maxName      = 100
)

// ApproveAbove returns the percentage of a project's tags that a scheduled run may remove without approval. The default
// is 10.
func ApproveAbove(p *metav1.RetentionPolicy) int64 { return int64(cmp.Or(p.GetApproveAbove(), 10)) }

// Replace is Policies.Replace for clusters before version 10, which have a single policy with unique rule names.
//
// It returns the policy that results from replacing the rules that the caller administers with the given rules. Only
// an admin of all repositories may change the schedule and the approval limit. The error is a *policy.DeniedError or a
// validation error. The schedule is not parsed.
//
// The replicated state depends on the result, so changing it requires a new command version.
func Replace(current, given *metav1.RetentionPolicy, rights policy.Rights) (*metav1.RetentionPolicy, error) {
	next, limit := &metav1.RetentionPolicy{Schedule: given.GetSchedule(), ApproveAbove: given.GetApproveAbove()}, MaxPolicy
	if !rights.Allows(policy.Administer, policy.Everything) {
		changesSchedule := next.Schedule != "" && next.Schedule != current.GetSchedule()
		changesLimit := next.ApproveAbove != 0 && ApproveAbove(next) != ApproveAbove(current)
		if changesSchedule || changesLimit {
			return nil, &policy.DeniedError{
				Message: "all projects share one schedule and its limit, and only an admin of ** can change them",
			}
		}
		next.Schedule, next.ApproveAbove, limit = current.GetSchedule(), current.GetApproveAbove(), maxDelegated
	}
	if n := proto.Size(given); n > limit {
		return nil, fmt.Errorf("the rules have %d bytes, at most %d are accepted", n, limit)
	}
	if n := next.GetApproveAbove(); n < 0 || n > 100 {
		return nil, fmt.Errorf("the limit of a scheduled run: got %d %%, expected 1 to 100", n)
	}
	others := map[string]*metav1.RetentionRule{}
	for _, r := range current.GetRules() {
		if !rights.Allows(policy.Administer, r.GetRepositories()...) {
			next.Rules, others[r.GetName()] = append(next.Rules, r), r
		}
	}
	for _, r := range given.GetRules() {
		if err := Check(r); err != nil {
			return nil, fmt.Errorf("rule %.100q: %w", r.GetName(), field.InObject(r.GetName(), err))
		}
		if rights.Allows(policy.Administer, r.GetRepositories()...) {
			next.Rules = append(next.Rules, r)
		} else if !proto.Equal(r, others[r.GetName()]) { // a rule that the caller can only read may be resubmitted unchanged
			message := fmt.Sprintf("rule %s: %s is not admin of all of its repositories", r.GetName(), rights.Subject())
			return nil, &policy.DeniedError{Message: message}
		}
	}
	return next, sortAndCheck(next)
}

// sortAndCheck sorts the rules by name, and checks for duplicate names and the total size.
func sortAndCheck(p *metav1.RetentionPolicy) error {
	slices.SortFunc(p.Rules, func(a, b *metav1.RetentionRule) int { return cmp.Compare(a.GetName(), b.GetName()) })
	for i, r := range p.GetRules() {
		if i > 0 && r.GetName() == p.Rules[i-1].GetName() {
			return fmt.Errorf("rule %s: another rule has this name, here or in another project", r.GetName())
		}
	}
	if n := proto.Size(p); n > MaxPolicy {
		return fmt.Errorf("the rules of all projects have %d bytes, at most %d are accepted", n, MaxPolicy)
	}
	return nil
}

// Check validates a rule.
func Check(r *metav1.RetentionRule) error {
	numbers := []int64{
		int64(r.GetKeepNewest()), int64(r.GetKeepLastPulled()),
		r.GetKeepPushed(), r.GetKeepPulled(), r.GetDeleteAfter(), r.GetDeleteReplaced(),
	}
	repositories, tags := slices.Concat(r.GetRepositories(), r.GetExceptRepositories()), slices.Concat(r.GetTags(), r.GetExceptTags())
	switch name := r.GetName(); {
	case len(name) > maxName || strings.Contains(name, "*") || policy.CheckTagPattern(name) != nil:
		return fmt.Errorf("expected a name of up to %d letters, digits, . _ and -", maxName)
	case len(r.GetRepositories()) == 0 || len(r.GetTags()) == 0:
		return errors.New(`expected repositories and tags; "**" is all repositories, "*" all tags`)
	case len(repositories)+len(tags) > maxPatterns:
		return fmt.Errorf("got %d patterns, at most %d are accepted", len(repositories)+len(tags), maxPatterns)
	case slices.Min(numbers) < 0:
		return errors.New("a number or an age is negative")
	case r.GetKeepAlways() && r.DeleteAfter != nil:
		return errors.New("it has both keep: always and a delete action")
	case !r.GetKeepAlways() && r.DeleteAfter == nil && r.DeleteReplaced == nil && slices.Max(numbers) == 0:
		return errors.New("it has neither a keep nor a delete action")
	}
	var err error
	for _, p := range repositories {
		err = cmp.Or(err, policy.CheckPattern(p))
	}
	for _, p := range tags {
		err = cmp.Or(err, policy.CheckTagPattern(p))
	}
	return err
}
