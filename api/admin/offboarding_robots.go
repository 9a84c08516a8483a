package admin

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// robotCredential is either a secret or a trust mapping of a robot.
type robotCredential struct {
	robot, kind, detail string
	secret              *metav1.Secret
	trust               *metav1.Trust
	// changes made the credential. The newest is first.
	changes []*metav1.Stamp
	ended   bool
}

// allRobotCredentials returns the secrets and then the mappings of all robots, including those that have ended.
func (a accounts) allRobotCredentials() (all []robotCredential) {
	for _, robot := range a.secretOwners(policy.KindRobot, "", math.MaxInt) {
		for _, s := range a.secretsOf(robot).generated {
			all = append(all, robotCredential{
				robot: robot, kind: dependentSecret, detail: s.ID, secret: s.Secret,
				changes: []*metav1.Stamp{s.GetCreated()}, ended: s.Ended(a.now) || a.rules.Robot(robot) == nil,
			})
		}
	}
	for _, row := range a.rules.Policy().GetRobots() {
		for _, t := range row.GetTrust() {
			all = append(all, robotCredential{
				robot: policy.KindRobot + row.GetName(), kind: dependentTrust, detail: formatTrust(t), trust: t,
				changes: a.trustChanges(row.GetName(), t), ended: row.GetRetired(),
			})
		}
	}
	return all
}

// involvedActor is like leavingActor, but also returns a robot whose credential the subject may have used for a change.
func (d departure) involvedActor(changes ...*metav1.Stamp) string {
	actor := d.leavingActor(changes...)
	for _, change := range changes {
		wasValid := func(s *metav1.Secret) bool {
			revoked := cmp.Or(s.GetRevoked().GetIndex(), math.MaxUint64)
			return s.GetCreated().GetIndex() <= change.GetIndex() && change.GetIndex() <= revoked &&
				change.GetWallTime() <= cmp.Or(s.GetExpires(), math.MaxInt64)
		}
		if slices.ContainsFunc(d.held[change.GetActor()], wasValid) {
			return cmp.Or(actor, change.GetActor())
		}
	}
	return actor
}

// robotCredentials fills d.held, and returns the valid credentials that the subject may have or is responsible for. Those that
// a robot created or somebody else edited are only listed, because they may well be the work of others.
func (d departure) robotCredentials() (out []dependent, err error) {
	known, err := readAccounts(d.Access(), nil)
	all := known.allRobotCredentials()
	isHeld := make([]bool, len(all))
	for found := true; found; {
		found = false
		for i, c := range all {
			if !isHeld[i] && (d.involvedActor(c.changes...) != "" || d.leaves(c.secret.GetSuccessor())) {
				d.held[c.robot] = append(d.held[c.robot], c.secret)
				isHeld[i], found = true, true
			}
		}
	}
	within := newReviewScope([]string{policy.ProjectPattern(d.project)})
	for i, c := range all {
		if !isHeld[i] || c.ended || !d.maySeeSecrets(c.robot) || (d.project != "" && !within.overlaps(d.rules().Reach(c.robot))) {
			continue
		}
		admins := d.rules().Owner(c.robot)
		isOwn := d.leavingActor(c.changes[0]) != "" || d.leaves(c.secret.GetSuccessor())
		if !isOwn || (d.project != "" && policy.OnlyProject(admins) != d.project) {
			admins = nil
		} else if c.trust != nil {
			admins = d.rules().Reach(c.robot)
		}
		out = append(out, dependent{admins: admins, trust: c.trust, Dependent: &adminv1.Dependent{
			Kind: c.kind, Name: strings.TrimPrefix(c.robot, policy.KindRobot), Detail: c.detail, State: dependentActive,
			Owner: cmp.Or(c.secret.GetSuccessor(), d.Access().ActorNow(c.changes[0])),
		}})
	}
	return out, err
}

// unattributedTrustWarnings names the robots with mappings that any user may have added.
func (a accounts) unattributedTrustWarnings() []string {
	robots := namesOf(a.rules.Policy().GetRobots(), func(r *metav1.Robot) bool {
		lacksAuthor := func(t *metav1.Trust) bool { return slices.Contains(a.trustChanges(r.GetName(), t), nil) }
		return !r.GetRetired() && slices.ContainsFunc(r.GetTrust(), lacksAuthor)
	})
	if len(robots) == 0 {
		return nil
	}
	return []string{"robots with trust mappings whose author is no longer known (see `pontoon access show`): " + joinFirst(robots)}
}
