package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (a *accessService) CreateRobot(ctx context.Context, req *adminv1.CreateRobotRequest) (*adminv1.CreateRobotResponse, error) {
	name := req.GetName()
	if err := cmp.Or(checkSubject(policy.KindRobot+name), checkDuration("lifetime", req.GetLifetime())); err != nil {
		return nil, err
	}
	err := viewAsCaller(ctx, a.ledger, "", func(v callerView) error { name = v.nameForNewRobot(req); return nil })
	if err != nil {
		return nil, err
	}
	subject := policy.KindRobot + name
	var warnings []string
	if project, own, ok := policy.ProjectRobot(subject); ok {
		err = a.changeProject(ctx, robotChange(project, &metav1.ProjectRobot{
			Name:         own,
			Description:  req.GetDescription(),
			From:         req.GetFrom(),
			Role:         req.GetRole(),
			Repositories: req.GetRepositories(),
			Tags:         req.GetTags(),
		}, metav1.EntryEdit_ENTRY_EDIT_CREATE))
	} else {
		warnings, err = a.addToPolicy(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	if req.GetRole() == "" {
		warnings = append(warnings, "no rule applies to it yet: it has only the permissions of everybody")
	}
	secret := &metav1.Secret{Expires: expiryAfter(req.GetLifetime().AsDuration())}
	issued, err := a.issueSecret(ctx, &metav1.IssueSecret{Subject: subject, Secret: secret}, warnings...)
	if err != nil {
		return nil, fmt.Errorf("%s was created, but has no secret yet (run `pontoon robot rotate %s`): %w", subject, name, err)
	}
	return &adminv1.CreateRobotResponse{Issued: issued}, nil
}

// addToPolicy adds a robot and its rule to the access policy.
func (a *accessService) addToPolicy(ctx context.Context, req *adminv1.CreateRobotRequest) (warnings []string, err error) {
	var rule *metav1.Rule
	if req.GetRole() != "" || len(req.GetRepositories())+len(req.GetTags()) > 0 {
		rule = &metav1.Rule{
			Name:         "robot-" + req.GetName(),
			Who:          []string{policy.KindRobot + req.GetName()},
			Role:         req.GetRole(),
			Repositories: req.GetRepositories(),
			Tags:         req.GetTags(),
		}
		warnings = []string{
			"its rule is " + rule.GetName() + ": if you keep the rules in a file, add it there (`pontoon access show`), " +
				"or the next `pontoon access apply` removes it",
		}
	}
	_, err = a.editPolicy(ctx, policyEdit{command: func(v callerView) (*metav1.ApplyPolicy, error) {
		robot := &metav1.Robot{Name: req.GetName(), Description: req.GetDescription(), From: req.GetFrom()}
		return addRobotCommand(v.rules().Policy(), robot, rule)
	}})
	return warnings, err
}

// addRobotCommand returns the command that adds a robot and its rule, which may be nil. It rejects the name of a retired
// robot, whose secrets would become valid again.
func addRobotCommand(now *metav1.Policy, robot *metav1.Robot, rule *metav1.Rule) (*metav1.ApplyPolicy, error) {
	if _, taken := findByName(now.GetRobots(), robot.GetName()); taken {
		return nil, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_POLICY,
			"robot %s: already exists: `pontoon robot rotate %[1]s` gives it a new secret, and `pontoon robot delete %[1]s` frees its name",
			robot.GetName())
	}
	c := &metav1.ApplyPolicy{
		Sections: []string{policy.SectionRobots},
		Policy:   &metav1.Policy{Robots: append(slices.Clone(now.GetRobots()), robot)},
	}
	if rule == nil {
		return c, nil
	}
	if _, taken := findByName(now.GetRules(), rule.GetName()); taken {
		return nil, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_POLICY,
			"rule %s: already exists: give the robot another name", rule.GetName())
	}
	c.Sections, c.Policy.Rules = append(c.Sections, policy.SectionRules), append(slices.Clone(now.GetRules()), rule)
	return c, nil
}

// checkManages returns an error unless the caller may manage the robot. The denial does not reveal whether the robot
// exists.
func (v callerView) checkManages(subject string) error {
	if err := checkSubject(subject); err != nil {
		return err
	}
	project, _, ok := policy.ProjectRobot(subject)
	if ok && v.rules().Robot(subject) == nil && v.rights.Allows(policy.Administer, policy.ProjectPattern(project)) {
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "%s: not found", subject)
	}
	if !v.rights.Allows(policy.Administer, v.rules().Reach(subject)...) {
		return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY,
			"%s may not manage %s: that requires an admin of all repositories that it can access", v.id.Subject, subject)
	}
	if v.rules().Robot(subject) == nil {
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "%s: not found", subject)
	}
	return nil
}

func (a *accessService) RotateRobot(ctx context.Context, req *adminv1.RotateRobotRequest) (*adminv1.RotateRobotResponse, error) {
	subject, overlap := policy.KindRobot+req.GetName(), req.GetOverlap().AsDuration()
	var former, valid []meta.SecretItem
	var disabled bool
	err := a.viewBeforeChange(ctx, func(v callerView) (err error) {
		if subject, err = v.resolveRobot(subject); err != nil {
			return err
		}
		err = cmp.Or(v.checkManages(subject), checkDuration("lifetime", req.GetLifetime()), checkDuration("overlap", req.GetOverlap()))
		if err != nil {
			return err
		}
		known, err := readAccounts(v.Access(), nil)
		former, valid, disabled = known.secretsOf(subject).generated, known.validSecrets(subject), known.isDisabled(subject)
		return err
	})
	if err != nil {
		return nil, err
	}
	lifetime := req.GetLifetime().AsDuration()
	if req.GetLifetime() == nil && len(former) > 0 {
		lifetime = lifetimeOf(former[len(former)-1])
	}
	c := &metav1.IssueSecret{
		Subject:      subject,
		Secret:       &metav1.Secret{Expires: expiryAfter(lifetime)},
		OthersExpire: expiryAfter(overlap),
		RevokeOthers: overlap == 0,
		Newest:       req.Newest,
	}
	var warnings []string
	for _, s := range valid {
		outcome := "is revoked, because no overlap was requested"
		if until := c.GetOthersExpire(); until != 0 {
			outcome = "works until " + time.Unix(0, min(until, cmp.Or(s.GetExpires(), until))).UTC().Format(time.RFC3339)
		}
		warnings = append(warnings, "the former secret "+s.ID+" "+outcome)
	}
	if disabled {
		warnings = append(warnings,
			subject+" is disabled: use `pontoon robot enable "+strings.TrimPrefix(subject, policy.KindRobot)+"` to let it log in")
	}
	issued, err := a.issueSecret(ctx, c, warnings...)
	return &adminv1.RotateRobotResponse{Issued: issued}, err
}

// lifetimeOf returns a secret's original lifetime, unless a rotation has shortened it. Zero means that it never expires.
func lifetimeOf(s meta.SecretItem) time.Duration {
	if s.GetExpires() == 0 {
		return 0
	}
	if s.GetExpires() < s.GetCreated().GetWallTime() { // It was imported after its expiry, so its lifetime is unknown.
		return defaultTokenLifetime
	}
	return max(time.Second, time.Duration(s.GetExpires()-s.GetCreated().GetWallTime()).Round(time.Second))
}

func (a *accessService) RemoveRobot(ctx context.Context, req *adminv1.RemoveRobotRequest) (*adminv1.RemoveRobotResponse, error) {
	subject := policy.KindRobot + req.GetName()
	err := a.viewBeforeChange(ctx, func(v callerView) (err error) { subject, err = v.resolveRobot(subject); return err })
	if err != nil {
		return nil, err
	}
	if project, name, ok := policy.ProjectRobot(subject); ok && checkSubject(subject) == nil {
		return a.removeProjectRobot(ctx, project, name, req.GetDryRun())
	}
	var retired bool
	change, err := a.editPolicy(ctx, policyEdit{
		revision: req.Revision,
		dryRun:   req.GetDryRun(),
		command: func(v callerView) (*metav1.ApplyPolicy, error) {
			retired = v.rules().Robot(subject).GetRetired()
			return removeRobotCommand(v.rules().Policy(), req.GetName()), v.checkManages(subject)
		},
	})
	if err == nil && retired { // a retired robot is hidden from the diff
		change.Changes = append(change.Changes, &adminv1.EntryChange{Section: policy.SectionRobots, Name: req.GetName(), Kind: removed})
	}
	return &adminv1.RemoveRobotResponse{Change: change}, err
}

// removeRobotCommand returns the command that deletes a robot of the access policy.
func removeRobotCommand(now *metav1.Policy, name string) *metav1.ApplyPolicy {
	return &metav1.ApplyPolicy{
		Policy: policy.WithoutRobots(now, name), ForgetRobots: []string{name},
		Sections: []string{policy.SectionGroups, policy.SectionRules, policy.SectionProtect, policy.SectionRobots},
	}
}
