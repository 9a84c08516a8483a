package admin

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Commands derive from their actor who controls an object. This file lets a request state that instead, so that an operator who
// applies an export does not become the owner of every team's objects.

// ownerField is the name of Object.owner in changes and problems.
const ownerField = "owner"

func (r objectRef) isProtection() bool {
	return r.kind == metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS || r.kind == metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION
}

func (r objectRef) isPolicyRobot() bool {
	return r.kind == metav1.ObjectKind_OBJECT_KIND_ROBOT && !strings.Contains(r.name, "/")
}

// storedOwner returns the owner of an object, or nil if it has none.
func storedOwner(rules *policy.Rules, ref objectRef) []string {
	switch {
	case ref.isPolicyRobot():
		return rules.Robot(policy.KindRobot + ref.name).GetOwner()
	case ref.kind == metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION:
		stored, _ := findByName(rules.Policy().GetProtections(), ref.name)
		return stored.GetOwner()
	case ref.kind == metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS:
		project, name := splitObjectName(ref.name)
		stored, _ := findByName(rules.Project(project).GetProtections(), name)
		return stored.GetOwner()
	}
	return nil
}

// shownOwner returns the value of Object.owner in a response.
func (r *objectReader) shownOwner(ref objectRef) []string {
	rules, byDefault := r.view.Access().Rules(), []string{policy.Everything}
	if ref.isPolicyRobot() {
		byDefault = rules.DefaultOwner(policy.KindRobot + ref.name)
	}
	if owner := storedOwner(rules, ref); !slices.Equal(owner, byDefault) {
		return owner
	}
	return nil
}

// clearControl removes the fields that releases below command version 11 reject, so that an export still applies after a rollback.
func clearControl(o *adminv1.Object) {
	o.Owner = nil
	if robot := o.GetRobot(); robot != nil {
		robot.OwnerMayEnable, robot.SecretExpires = nil, nil
	}
}

// normalizeOwner validates and sorts Object.owner.
func normalizeOwner(o *adminv1.Object) error {
	if ref := refOf(o); len(o.GetOwner()) > 0 && !ref.isProtection() && !ref.isPolicyRobot() {
		return field.Errorf("owner", "only immutable tags, tag protections and robots without a project have an owner")
	}
	o.Owner = slices.Compact(slices.Sorted(slices.Values(o.GetOwner())))
	return checkField(ownerField, policy.CheckPattern, o.GetOwner()...)
}

// compareOwner adds ownerField to a change if a stored object needs another owner. A protection that a registry-wide source manages
// belongs to the registry-wide admins, unless the request names an owner.
func (p *objectPlan) compareOwner(c *objectChange) {
	if c.stored == nil {
		return
	}
	if len(c.want.GetOwner()) == 0 && c.isProtection() && !isProjectSource(c.source) && p.before.SupportsObjectControl() == nil {
		c.want.Owner = []string{policy.Everything}
	}
	if len(c.want.GetOwner()) > 0 && !slices.Equal(c.want.GetOwner(), storedOwner(p.before.rules(), c.objectRef)) {
		c.fields = append(c.fields, ownerField)
	}
}

// missingControl returns the requested values that the steps so far have not given an object.
func (p *objectPlan) missingControl(c *objectChange) *metav1.ObjectControl {
	control := &metav1.ObjectControl{}
	if !slices.Equal(c.want.GetOwner(), storedOwner(p.view.rules(), c.objectRef)) {
		control.Owner = c.want.GetOwner()
	}
	robot, subject, access := c.want.GetRobot(), policy.KindRobot+c.name, p.view.Access()
	if robot == nil {
		return control
	}
	if robot.OwnerMayEnable != nil && access.IsDisabled(subject) && robot.GetOwnerMayEnable() != access.OwnerMayEnable(subject) {
		control.DisabledFromAbove = new(!robot.GetOwnerMayEnable())
	}
	if c.changes("secret_expires") && !c.changes("secret") {
		control.Secret, control.SecretExpires = c.stored.GetRobot().GetSecret().GetFingerprint(), secretExpiry(robot)
	}
	return control
}

// writeControls follows the stages that write protections and robots, and corrects the values that their commands derived.
func writeControls(_ context.Context, p *objectPlan) error {
	var changes []*objectChange
	for _, c := range p.changes {
		control := p.missingControl(c)
		if proto.Size(control) == 0 {
			continue
		}
		if err := p.view.SupportsObjectControl(); err != nil {
			p.reject(c, err)
			continue
		}
		c.control = control
		changes = append(changes, c)
	}
	for chunk := range slices.Chunk(changes, p.objectsPerCommand) {
		p.run(chunk)
	}
	for _, c := range changes {
		c.control = nil
	}
	return nil
}
