package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// withDelegated returns the given policy with the entries that it omits from the sections, if project admins have added them
// after a revision. It also returns warnings that name these entries.
func (v callerView) withDelegated(given *metav1.Policy, sections []string, after uint64) (_ *metav1.Policy, warnings []string, err error) {
	added, err := v.Access().DelegatedAfter(after)
	if err != nil {
		return nil, nil, err
	}
	given = proto.CloneOf(cmp.Or(given, &metav1.Policy{}))
	var kept []string
	if slices.Contains(sections, policy.SectionRobots) {
		given.Robots = appendOmitted(given.GetRobots(), added.GetRobots(), "robot", &kept)
		// A kept entry must not keep a robot of the file from being removed.
		added = policy.WithoutRobots(added, without(allNames(v.rules().Policy().GetRobots()), allNames(given.GetRobots()))...)
	}
	if slices.Contains(sections, policy.SectionRules) {
		given.Rules = appendOmitted(given.GetRules(), added.GetRules(), "rule", &kept)
	}
	if slices.Contains(sections, policy.SectionProtect) {
		given.Protections = appendOmitted(given.GetProtections(), added.GetProtections(), "protection", &kept)
	}
	if len(kept) > 0 {
		warnings = []string{
			"entries that project admins have added are kept, although the file omits them " +
				"(`pontoon access apply FILE --remove-delegated` removes them): " + joinFirst(kept),
		}
	}
	return given, warnings, nil
}

// appendOmitted appends the stored entries whose names are not among the given ones, and adds their descriptions to labels.
func appendOmitted[T namedEntry](given, stored []T, noun string, labels *[]string) []T {
	for _, name := range without(allNames(stored), allNames(given)) {
		entry, _ := findByName(stored, name)
		given, *labels = append(given, entry), append(*labels, noun+" "+name)
	}
	return given
}

// takeOverListed records that the delegated entries which an applied file lists are no longer delegated, so that removing them from
// the file removes them. It returns warnings that name these entries, also for a dry run.
func (a *accessService) takeOverListed(ctx context.Context, req *adminv1.ApplyPolicyRequest) (warnings []string, err error) {
	step := &metav1.ObjectStep{}
	var labels []string
	claim := func(section string, kind metav1.ObjectKind, delegated, listed []string) {
		if !slices.Contains(req.GetSections(), section) {
			return
		}
		for _, name := range without(delegated, without(delegated, listed)) {
			step.Claims = append(step.Claims, &metav1.ObjectClaim{Kind: kind, Name: name, TakeOver: []string{policy.Everything}})
			labels = append(labels, meta.ObjectLabel(kind, name))
		}
	}
	err = a.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		added, err := v.Access().DelegatedAfter(req.GetKeepDelegatedAfter())
		claim(policy.SectionRobots, metav1.ObjectKind_OBJECT_KIND_ROBOT, allNames(added.GetRobots()), allNames(req.GetPolicy().GetRobots()))
		claim(policy.SectionRules, metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE,
			allNames(added.GetRules()), allNames(req.GetPolicy().GetRules()))
		claim(policy.SectionProtect, metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION,
			allNames(added.GetProtections()), allNames(req.GetPolicy().GetProtections()))
		return cmp.Or(err, v.Draft().Observe(step.GetClaims()))
	})
	if err != nil || len(labels) == 0 {
		return nil, err
	}
	if !req.GetDryRun() {
		command := &metav1.Command{
			Kind: &metav1.Command_ChangeObjects{ChangeObjects: &metav1.ChangeObjects{Steps: []*metav1.ObjectStep{step}}},
		}
		if _, err := propose(ctx, a.ledger, command); err != nil {
			return nil, fmt.Errorf(
				"the rules were applied, but the file could not take over the entries of project admins: apply it again: %w", err)
		}
	}
	return []string{
		"the file takes over entries that project admins have added, so a file that omits them will remove them: " + joinFirst(labels),
	}, nil
}

// delegatedRevision returns the value of GetPolicyResponse.delegated_revision.
func (v callerView) delegatedRevision() (uint64, error) {
	added, err := v.Access().DelegatedAfter(0)
	if proto.Size(added) == 0 || !v.rights.Allows(policy.Administer, policy.Everything) {
		return 0, err
	}
	return v.rules().Policy().GetRevision(), err
}
