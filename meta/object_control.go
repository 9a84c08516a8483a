package meta

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxOwnerPatterns limits ObjectControl.owner.
const maxOwnerPatterns = 100

// SupportsObjectControl returns KIND_UNSUPPORTED until the cluster version applies ObjectClaim.control.
func (v *View) SupportsObjectControl() error { return needsVersion(version11, v.system) }

// OwnerMayEnable reports whether a subject is disabled, and enabling it does not need an admin of **.
func (a Access) OwnerMayEnable(subject string) bool {
	row := lookup[metav1.Disabled](a.r, nameKey(nil, rangeDisabled, subject))
	return row != nil && !row.GetFromAbove()
}

// applyControls applies the controls of a step's claims. It changes the access policy in at most one revision.
func (t *txn) applyControls(claims []*metav1.ObjectClaim) error {
	hasControl := slices.ContainsFunc(claims, func(c *metav1.ObjectClaim) bool { return c.GetControl() != nil })
	if !hasControl || t.system.GetVersion() < version11 {
		return nil
	}
	next := proto.CloneOf(t.rules.Policy())
	for _, c := range claims {
		if err := t.applyControl(c, next); err != nil {
			return err
		}
	}
	if proto.Equal(next, t.rules.Policy()) {
		return nil
	}
	if n := proto.Size(next); n > policy.MaxPolicy {
		return tooLarge(metav1.Noun_NOUN_POLICY, "%w",
			field.Errorf("owner", "the rules would have %d bytes, at most %d are accepted", n, policy.MaxPolicy))
	}
	access := accounts{&t.change}
	access.commitPolicy(next)
	access.emitPolicyEvent()
	return nil
}

// applyControl applies the control of one claim. next is the next revision of the access policy.
func (t *txn) applyControl(c *metav1.ObjectClaim, next *metav1.Policy) error {
	control, subject := cmp.Or(c.GetControl(), &metav1.ObjectControl{}), policy.KindRobot+c.GetName()
	changesOwner, changesDisabled := len(control.GetOwner()) > 0, control.DisabledFromAbove != nil
	if (changesOwner || changesDisabled) && !t.rights.Allows(policy.Administer, policy.Everything) {
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY, "only a registry-wide admin can change who controls %s",
			ObjectLabel(c.GetKind(), c.GetName()))
	}
	if changesOwner {
		if err := t.setOwner(c, next); err != nil {
			return err
		}
	}
	if changesDisabled {
		key := nameKey(nil, rangeDisabled, subject)
		row := lookup[metav1.Disabled](&t.rows, key)
		if row == nil {
			return conflict(metav1.Noun_NOUN_SECRET, "%s was enabled at the same time: try again", clip(subject))
		}
		row.FromAbove = control.GetDisabledFromAbove()
		t.put(key, row)
		t.event(&metav1.Event{Action: metav1.Action_ACTION_DISABLE_SUBJECT, Subject: subject})
	}
	if control.GetSecret() != "" {
		return accounts{&t.change}.setSecretExpiry(subject, control.GetSecret(), control.GetSecretExpires())
	}
	return nil
}

// setOwner changes the owner of a project's protection, or of a protection or robot in next.
func (t *txn) setOwner(c *metav1.ObjectClaim, next *metav1.Policy) error {
	owner := c.GetControl().GetOwner()
	switch c.GetKind() {
	case metav1.ObjectKind_OBJECT_KIND_ROBOT:
		if _, robot := findEntry(next.GetRobots(), (*metav1.Robot).GetName, c.GetName()); robot != nil {
			robot.Owner = owner
			return checkOwner(c)
		}
	case metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION:
		if _, p := findEntry(next.GetProtections(), (*metav1.Protection).GetName, c.GetName()); p != nil {
			p.Owner = owner
			return checkOwner(c, p.GetRepositories()...)
		}
	case metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS:
		project, name, _ := strings.Cut(c.GetName(), "/")
		if err := checkOwner(c, policy.ProjectPattern(project)); err != nil {
			return err
		}
		row := proto.CloneOf(t.rules.Project(project))
		if _, p := findEntry(row.GetProtections(), (*metav1.Protection).GetName, name); p != nil {
			p.Owner = owner
			t.projectEvent(metav1.Action_ACTION_SET_PROTECTION, project, c.GetName()+" "+clip(strings.Join(p.GetTags(), ",")))
			return t.saveProject(row)
		}
	}
	return invalidField(metav1.Noun_NOUN_POLICY, "owner",
		"%s does not exist, or cannot have an owner", ObjectLabel(c.GetKind(), c.GetName()))
}

// checkOwner validates a claim's new owner, whose admins must be admins of the repositories.
func checkOwner(c *metav1.ObjectClaim, repositories ...string) error {
	owner, label := c.GetControl().GetOwner(), ObjectLabel(c.GetKind(), c.GetName())
	if len(owner) > maxOwnerPatterns {
		return invalidField(metav1.Noun_NOUN_POLICY, "owner",
			"%s has %d patterns, at most %d are accepted", label, len(owner), maxOwnerPatterns)
	}
	for _, pattern := range owner {
		if err := policy.CheckPattern(pattern); err != nil {
			return invalidField(metav1.Noun_NOUN_POLICY, "owner", "%s: %v", label, err)
		}
	}
	for _, pattern := range repositories {
		if !policy.Covers(owner, pattern) {
			return invalidField(metav1.Noun_NOUN_POLICY, "owner",
				"expected a pattern that includes %s, because %s applies there", pattern, label)
		}
	}
	return nil
}

// setSecretExpiry changes when a robot's secret expires. It never makes an expired or revoked secret valid again.
func (t accounts) setSecretExpiry(subject, id string, expires int64) error {
	if err := t.mayManage(subject, t.tx.rules.Reach(subject)); err != nil {
		return fromPolicyError(t.tx.rights, err)
	}
	if expires < 0 {
		return invalidField(metav1.Noun_NOUN_SECRET, "secret", "expected no expiry before 1970")
	}
	valid := slices.DeleteFunc(t.secretsOf(subject), func(s SecretItem) bool { return s.Ended(t.tx.wall) })
	if len(valid) == 0 || valid[len(valid)-1].ID != id {
		return conflict(metav1.Noun_NOUN_SECRET, "secret %s: is no longer the newest valid secret of %s", clip(id), clip(subject))
	}
	row := valid[len(valid)-1].Secret
	t.tx.noteRevocation(expires != 0 && !valid[len(valid)-1].Ended(expires))
	row.Expires = expires
	t.tx.put(secretKey(nil, subject, id), row)
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_UPDATE_ROBOT, Subject: subject, Secret: id})
	return nil
}
