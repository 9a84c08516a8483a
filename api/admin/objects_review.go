package admin

import (
	"crypto/sha256"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// A review is an auditor's dry run. It is planned as an admin of the patterns that the auditor may review, who sees the same objects.
// Its result never depends on the value of a stored secret, so that it cannot confirm a guess.

const reviewWarning = "you may only review these objects, so this is the plan of their admin, and changed secrets are not detected"

func asksForReview(req *adminv1.ApplyObjectsRequest) bool { return req.GetReview() && req.GetDryRun() }

// planner returns the view with which the request is planned, and whether the plan is a review.
func (c *objectCall) planner(caller callerView) (_ callerView, isReview bool) {
	if !asksForReview(c.req) {
		return caller, false
	}
	reviewed := caller.reviewScope().patterns
	if caller.rights.Allows(policy.Administer, reviewed...) || !c.hasReadOnlyObject(caller) {
		return caller, false
	}
	id := policy.Identity{Name: caller.id.Name, Subject: policy.KindPreview + caller.id.Subject}
	for _, pattern := range reviewed {
		for _, verb := range []policy.Verb{policy.List, policy.Pull, policy.Push, policy.Delete, policy.Review, policy.Administer} {
			id.Grants = append(id.Grants, policy.Access{Repository: pattern, Verb: verb})
		}
	}
	return callerView{caller.View, id, caller.rules().For(id, nil)}, true
}

// hasReadOnlyObject reports whether the request has an object that the caller sees only as an auditor. Otherwise the caller gets
// their own plan, because an auditor of the registry may also be the admin of a project.
func (c *objectCall) hasReadOnlyObject(v callerView) bool {
	reader := c.newReader(v.View) // the plan repeats these reads and validations, and reports their errors
	readOnly := func(o *adminv1.Object) bool {
		scope := reader.scope(o)
		return scope.visibleTo(v.rights) && !v.rights.Allows(policy.Administer, scope.review...)
	}
	for _, given := range c.req.GetDeletions() {
		ref := objectRef{given.GetKind(), given.GetName()}
		if c.checkRef(ref) == nil && reader.get(ref) != nil && readOnly(reader.get(ref)) {
			return true
		}
	}
	return slices.ContainsFunc(c.req.GetObjects(), func(given *adminv1.Object) bool {
		o := proto.CloneOf(given)
		return (c.hasExpired(o) || c.normalize(o) == nil) && readOnly(o)
	})
}

// reviewSecret returns a secret that no robot has, in place of the one that a review supplies or omits. Equal values stay equal.
func reviewSecret(robot, value string) *adminv1.ObjectSecret {
	if value == "" {
		value = robot
	}
	secret, _ := policy.NewSecret(policy.KindRobot, sha256.Sum256([]byte("review "+value)))
	return &adminv1.ObjectSecret{Value: &secret}
}

// sameSecret is secretKind.sameSecret for the object of a change. In a review, it is always true.
func (p *objectPlan) sameSecret(c *objectChange, field, value string) (bool, error) {
	if p.isReview {
		return true, nil
	}
	return p.kinds[c.kind].(secretKind).sameSecret(p.before.View, c.name, field, value)
}

// show is objectReader.show with the permissions of the plan. A review gets no fingerprints.
func (p *objectPlan) show(reader *objectReader, o *adminv1.Object) *adminv1.Object {
	shown := reader.show(o, p.view.rights)
	if shown != nil && p.isReview {
		for _, secret := range secretsOf(shown) {
			secret.Fingerprint = ""
		}
	}
	return shown
}
