package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxTriedRenameSteps limits the steps of a rename that are evaluated in memory before it starts.
	maxTriedRenameSteps = 50
	// maxExpiring limits RenamePreview.expiring.
	maxExpiring = 100
)

// tryRename evaluates the start of a rename and its first steps, so that most rejections come before pushes are paused. It reports
// whether it has reached the switch.
func (v callerView) tryRename(start *metav1.Command) (complete bool, err error) {
	from, to := start.GetStartRename().GetFrom(), start.GetStartRename().GetRepository()
	if err := cmp.Or(v.checkNotFrozen(from), v.checkNotFrozen(to)); err != nil && !meta.IsRenaming(err) {
		return false, err
	}
	draft := v.Draft()
	_, err = draft.Apply(start)
	for i := 0; i < maxTriedRenameSteps && err == nil; i++ {
		row, _ := draft.View().Rename(from) // the leader job reports a storage error
		if !isCopying(row) || row.GetWaitingFor() != "" {
			return !isCopying(row), nil
		}
		_, err = draft.Apply(meta.RenameStep(from, to))
	}
	return false, err
}

// renamePreview compares the rules of two names, both of which the caller administers.
type renamePreview struct {
	callerView
	from, to string
	throttle func() error
}

// build returns the preview. complete is the result of tryRename.
func (p renamePreview) build(known accounts, complete bool) (*adminv1.RenamePreview, error) {
	row, err := p.Repository(p.from)
	out := &adminv1.RenamePreview{Tags: row.GetTags(), Manifests: row.GetManifests(), Warnings: known.warnings()}
	err = cmp.Or(err, p.addAccess(out, known), p.addRetention(out), p.addMatches(out))
	if !complete {
		out.Warnings = append(out.Warnings, "not all images were checked yet: the rename is undone if a quota or a policy rejects one")
	}
	out.Warnings = append(out.Warnings, fmt.Sprintf("Podman and CRI-O check the name inside a signature: if they verify these images, "+
		"keep pulling %s, sign the images again, or set signedIdentity in policy.json", p.from))
	return out, err
}

func (p renamePreview) addAccess(out *adminv1.RenamePreview, known accounts) error {
	principals := principalsOf(&metav1.Policy{Rules: slices.Concat(p.rules().Matching(p.from), p.rules().Matching(p.to))})
	var robots []string
	for _, subject := range slices.Sorted(slices.Values(p.membersOf(known, principals).expand(principals))) {
		before, beforeErr := checkTarget{repository: p.from}.grant(p.callerView, known, subject)
		after, err := checkTarget{repository: p.to}.grant(p.callerView, known, subject)
		if err := cmp.Or(beforeErr, err, p.throttle()); err != nil {
			return err
		}
		gained, lost := without(after.GetVerbs(), before.GetVerbs()), without(before.GetVerbs(), after.GetVerbs())
		if len(gained)+len(lost) > 0 {
			out.Access = append(out.Access, &adminv1.PermissionChange{Subject: subject, Gained: gained, Lost: lost})
		}
		losesPull := slices.Contains(lost, string(policy.Pull))
		switch name, isRobot := strings.CutPrefix(subject, policy.KindRobot); {
		case isRobot && losesPull:
			robots = append(robots, name)
		case subject == policy.Anonymous && losesPull:
			out.Warnings = append(out.Warnings, "the repository becomes private: pulls without a login fail, even by the old name")
		case subject == policy.Anonymous && slices.Contains(gained, string(policy.Pull)):
			out.Warnings = append(out.Warnings, "the repository becomes public: anyone can pull it without a login")
		}
	}
	if len(robots) > 0 {
		out.Warnings = append(out.Warnings, "robots that can no longer pull, even by the old name: "+joinFirst(robots))
	}
	return nil
}

func (p renamePreview) addRetention(out *adminv1.RenamePreview) error {
	rules, err := p.Retention()
	if err != nil {
		return err
	}
	plan, err := rules.RenamedTo(p.to).Judge(p.from, p.throttle)
	expiring := filter(plan.Verdicts, func(v *meta.Verdict) bool { return v.Remove })
	out.ExpiringCount = int64(len(expiring))
	for _, v := range expiring[:min(len(expiring), maxExpiring)] {
		out.Expiring = append(out.Expiring, v.Name)
	}
	var delayed delayedDeletions
	for _, v := range plan.Verdicts {
		delayed.add(p.to, v)
	}
	out.Warnings = append(out.Warnings, delayed.warnings()...)
	return err
}

func (p renamePreview) addMatches(out *adminv1.RenamePreview) error {
	lost, gained, err := p.CompareRules(p.from, p.to)
	for i, rule := range slices.Concat(lost, gained) {
		if len(rule.Private) == 0 || p.rights.Allows(policy.Administer, rule.Private...) {
			out.Matches = append(out.Matches, &adminv1.MatchChange{Kind: rule.Kind, Name: rule.Name, Starts: i >= len(lost)})
		}
	}
	mirrors, mirrorErr := p.Mirrors().All()
	for _, m := range mirrors {
		pattern := m.GetRule().GetRepositories()
		if !repoPattern(pattern).covers(p.from) || !p.rights.Allows(policy.Administer, pattern) {
			continue
		}
		warning := "replication rule %s leaves its copy of %s on the target, and no longer updates it"
		if m.GetRule().GetPull() {
			warning = "replication rule %s can no longer pull into %s, and reports failures while its source has that repository"
		}
		out.Warnings = append(out.Warnings, fmt.Sprintf(warning, m.GetName(), p.from))
	}
	return cmp.Or(mirrorErr, err)
}
