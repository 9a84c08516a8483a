package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// robotKind covers the robots of the access policy and those of projects. A retired robot is not an object.
type robotKind struct{}

func policyRobot(o *adminv1.Object) *metav1.Robot {
	r := o.GetRobot()
	return &metav1.Robot{Name: o.GetName(), Description: r.GetDescription(), From: r.GetFrom(), Trust: r.GetTrust()}
}

func projectRobot(o *adminv1.Object) *metav1.ProjectRobot {
	_, name := splitObjectName(o.GetName())
	r := o.GetRobot()
	return &metav1.ProjectRobot{
		Name:         name,
		Description:  r.GetDescription(),
		From:         r.GetFrom(),
		Role:         r.GetRole(),
		Repositories: r.GetRepositories(),
		Tags:         r.GetTags(),
	}
}

// policyRobotObject returns the object of a robot of the access policy, without its secret.
func policyRobotObject(r *metav1.Robot) *adminv1.Object {
	r = proto.CloneOf(r)
	for _, t := range r.GetTrust() {
		t.Since = 0
	}
	return &adminv1.Object{
		Name: r.GetName(),
		Spec: &adminv1.Object_Robot{Robot: &adminv1.RobotSpec{Description: r.GetDescription(), From: r.GetFrom(), Trust: r.GetTrust()}},
	}
}

func (robotKind) normalize(o *adminv1.Object) error {
	r := o.GetRobot()
	for _, t := range r.GetTrust() {
		t.Since = 0
	}
	if err := policy.CheckSubject(policy.KindRobot + o.GetName()); err != nil {
		return asField("name", err)
	}
	if value := r.GetSecret().GetValue(); value != "" {
		if kind, _, ok := policy.ParseSecret(value); !ok || kind != policy.KindRobot {
			return field.Errorf("secret", "expected a random secret in Pontoon's own format, which starts with pontoonrobot. "+
				"Passwords are not accepted")
		}
	}
	if !r.GetDisabled() {
		r.OwnerMayEnable = nil
	}
	if expires := r.GetSecretExpires(); expires != nil {
		expires.Nanos = 0
		if expires.GetSeconds() <= 0 || expires.GetSeconds() > math.MaxInt64/int64(time.Second) {
			return field.Errorf("secret_expires", "expected a time between the years 1970 and 2262")
		}
	}
	switch project, _ := splitObjectName(o.GetName()); {
	case project != "" && len(r.GetTrust()) > 0:
		return field.Errorf("trust", "only a robot of the access policy can log in with ID tokens: name the robot without a project")
	case project != "":
		return policy.CheckProjectRobot(project, projectRobot(o))
	case r.GetRole() != "" || len(r.GetRepositories())+len(r.GetTags()) > 0:
		return field.Errorf("role", "only a project's robot has a role, repositories and tags: "+
			"name the robot PROJECT/NAME, or add an access rule for it")
	}
	return checkPolicyEntry(&metav1.Policy{Robots: []*metav1.Robot{policyRobot(o)}})
}

func (robotKind) list(v *meta.View, first string) (out []*adminv1.Object, err error) {
	for _, r := range v.Access().Rules().Policy().GetRobots() {
		if !r.GetRetired() && cmp.Or(first, r.GetName()) == r.GetName() {
			out = append(out, policyRobotObject(r))
		}
	}
	for _, project := range projectRows(v, first) {
		for _, r := range project.GetRobots() {
			out = append(out, &adminv1.Object{
				Name: project.GetName() + "/" + r.GetName(),
				Spec: &adminv1.Object_Robot{Robot: &adminv1.RobotSpec{
					Description:  r.GetDescription(),
					From:         r.GetFrom(),
					Role:         r.GetRole(),
					Repositories: r.GetRepositories(),
					Tags:         r.GetTags(),
				}},
			})
		}
	}
	for _, o := range out {
		subject, r := policy.KindRobot+o.GetName(), o.GetRobot()
		if v.Access().IsDisabled(subject) {
			r.Disabled = new(true)
		}
		if v.Access().OwnerMayEnable(subject) {
			r.OwnerMayEnable = new(true)
		}
		secret, err := newestSecret(v, subject)
		if err != nil {
			return nil, err
		}
		if secret.ID != "" {
			r.Secret = &adminv1.ObjectSecret{Stored: true, Fingerprint: secret.ID}
		}
		if secret.GetExpires() != 0 {
			r.SecretExpires = &timestamppb.Timestamp{Seconds: secret.GetExpires() / int64(time.Second)}
		}
	}
	return out, nil
}

// newestSecret returns a subject's newest valid secret. Its ID is empty if there is none.
func newestSecret(v *meta.View, subject string) (newest meta.SecretItem, err error) {
	now := time.Now().UnixNano()
	err = v.Access().EachSecret(subject, func(s meta.SecretItem) bool {
		if !s.Password() && !s.Ended(now) && s.GetCreated().GetIndex() >= newest.GetCreated().GetIndex() {
			newest = s
		}
		return true
	})
	return newest, err
}

// secretExpiry returns the value of Secret.expires for a robot's secret.
func secretExpiry(r *adminv1.RobotSpec) int64 {
	return r.GetSecretExpires().GetSeconds() * int64(time.Second)
}

// resolveRobotSecret changes the wanted secret and its expiry to those that the plan applies.
func (p *objectPlan) resolveRobotSecret(c *objectChange) error {
	want, stored := c.want.GetRobot(), c.stored.GetRobot()
	value := want.GetSecret().GetValue()
	isMissing := want.GetSecret().GetStored() && stored.GetSecret() == nil
	hasExpired := want.GetSecretExpires() != nil && secretExpiry(want) <= time.Now().UnixNano()
	switch {
	case p.skipped[c.objectRef] != nil:
		want.Secret = nil
	case value == "" && !isMissing:
	case hasExpired && stored.GetSecret() != nil:
		return secretConflict("secret_expires", "is in the past, but the robot has a valid secret: correct the time")
	case hasExpired:
		p.warn("the secret of the robot " + c.name + " has expired, and is not stored: supply a new secret and a later secret_expires")
		want.Secret = nil
	case p.isReview:
		want.Secret = reviewSecret(c.name, value)
	}
	if want.GetSecret().GetValue() == "" {
		want.SecretExpires = stored.GetSecretExpires()
		return nil
	}
	same, err := p.sameSecret(c, "secret", value)
	if same && want.GetSecretExpires() == nil {
		want.SecretExpires = stored.GetSecretExpires()
	}
	return err
}

func secretID(value string) string { return meta.SecretID(sha256.Sum256([]byte(value))) }

func (robotKind) scope(v *meta.View, o *adminv1.Object) objectScope {
	rules, subject := v.Access().Rules(), policy.KindRobot+o.GetName()
	project, _ := splitObjectName(o.GetName())
	s := projectScope(project)
	s.create = s.change
	if rules.Robot(subject) != nil {
		s.review, s.change = rules.Owner(subject), rules.Reach(subject)
	}
	return s
}

// uses returns the project whose deletion would delete a robot of the access policy.
func (robotKind) uses(v *meta.View, o *adminv1.Object) []objectRef {
	return []objectRef{
		{metav1.ObjectKind_OBJECT_KIND_PROJECT, policy.OnlyProject(v.Access().Rules().Owner(policy.KindRobot + o.GetName()))},
	}
}

// sameSecret is false for a secret that a rotation has replaced, even while it is still valid.
func (robotKind) sameSecret(v *meta.View, name, _, value string) (bool, error) {
	newest, err := newestSecret(v, policy.KindRobot+name)
	return newest.ID == secretID(value), err
}

// changesRobotSettings reports whether a change is to more than a robot's secret and state.
func changesRobotSettings(c *objectChange) bool {
	state := []string{"secret", "secret_expires", "disabled", "owner_may_enable"}
	return c.stored == nil || c.want == nil || len(without(c.fields, state)) > 0
}

// addImpliedRobots adds the robots that the input names but does not list, unless they exist with another source or none.
func (p *objectPlan) addImpliedRobots() {
	for _, referrer := range p.inputOf(func(kind metav1.ObjectKind) bool { return slices.Contains(policyReferrers, kind) }) {
		for _, ref := range p.kinds[referrer.kind].uses(p.view.View, referrer.want) {
			if ref.kind != metav1.ObjectKind_OBJECT_KIND_ROBOT || p.input[ref] != nil || p.skips(ref) {
				continue
			}
			c := &objectChange{objectRef: ref, index: referrer.index, source: referrer.source, want: p.reader.get(ref)}
			if c.want == nil {
				// A retired robot keeps its settings.
				c.want = policyRobotObject(cmp.Or(p.view.rules().Robot(policy.KindRobot+ref.name), &metav1.Robot{Name: ref.name}))
				p.changes = append(p.changes, c)
			} else if c.want.GetSource() != c.source {
				continue
			}
			p.input[ref] = c
		}
	}
}

// writeRobots writes the settings of projects' robots, and the secret and state of all robots except the caller.
func writeRobots(_ context.Context, p *objectPlan) error {
	holders := map[string]string{}
	for _, c := range p.inputOf(func(kind metav1.ObjectKind) bool { return kind == metav1.ObjectKind_OBJECT_KIND_ROBOT }) {
		value := c.want.GetRobot().GetSecret().GetValue()
		if other := holders[value]; value != "" && other != "" {
			p.reject(c, invalidField(metav1.Noun_NOUN_SECRET, "secret", "the robot %s has the same secret: give each robot its own", other))
		}
		holders[value] = c.name
	}
	p.deleteRenamedRobots(holders)
	changes := p.upserts(metav1.ObjectKind_OBJECT_KIND_ROBOT)
	settings := func(c *objectChange) *metav1.Command {
		return robotChange(firstComponent(c.name), projectRobot(c.want), metav1.EntryEdit_ENTRY_EDIT_UNSPECIFIED).command
	}
	// A new robot cannot log in yet. For other robots, the settings must change together with the secret and the state.
	p.runInBatches(filter(changes, func(c *objectChange) bool { return c.stored == nil && !c.isPolicyRobot() }), settings)
	for _, c := range changes {
		var commands []*metav1.Command
		switch {
		case c.isPolicyRobot():
		case c.stored == nil && p.view.rules().Robot(policy.KindRobot+c.name) == nil: // its creation was rejected
			continue
		case c.stored != nil && changesRobotSettings(c):
			commands = append(commands, settings(c))
		}
		if policy.KindRobot+c.name != p.view.id.Subject {
			p.writeLogin(c, commands...)
		} else if len(commands) > 0 {
			p.runOne(c, commands...)
		}
	}
	return nil
}

// writeOwnLogin writes the secret and state of the robot that makes the call. It runs last, because it ends that robot's login.
func writeOwnLogin(_ context.Context, p *objectPlan) error {
	for _, c := range p.upserts(metav1.ObjectKind_OBJECT_KIND_ROBOT) {
		if policy.KindRobot+c.name == p.view.id.Subject {
			p.writeLogin(c)
		}
	}
	return nil
}

// writeLogin runs the commands together with those that change a robot's secret and state.
func (p *objectPlan) writeLogin(c *objectChange, commands ...*metav1.Command) {
	if disabled := c.want.GetRobot().Disabled; disabled != nil && *disabled != p.view.Access().IsDisabled(policy.KindRobot+c.name) {
		commands = append(commands, &metav1.Command{Kind: &metav1.Command_DisableSubject{
			DisableSubject: &metav1.DisableSubject{Subject: policy.KindRobot + c.name, Disabled: *disabled},
		}})
	}
	secret, err := secretCommands(p.view.View, c)
	commands = append(commands, secret...)
	if err != nil {
		p.reject(c, err)
	} else if len(commands) > 0 {
		p.runOne(c, commands...)
	}
}

// deleteRenamedRobots deletes the robots of projects whose secret the request gives to another robot, because a secret identifies
// one robot at a time. holders has the names of the request's robots by secret.
func (p *objectPlan) deleteRenamedRobots(holders map[string]string) {
	wanted := map[string]bool{}
	for value := range holders {
		wanted[secretID(value)] = true
	}
	for _, c := range p.deletions(metav1.ObjectKind_OBJECT_KIND_ROBOT) {
		if strings.Contains(c.name, "/") && wanted[c.stored.GetRobot().GetSecret().GetFingerprint()] {
			p.deleteProjectRobot(c)
		}
	}
}

func (p *objectPlan) deleteProjectRobot(c *objectChange) {
	project, name := splitObjectName(c.name)
	p.runOne(c, robotChange(project, &metav1.ProjectRobot{Name: name}, metav1.EntryEdit_ENTRY_EDIT_DELETE).command)
}

const endedSecretMessage = "was revoked or has expired, and cannot be used again: supply a new secret"

// secretCommands returns the commands that give a robot the wanted secret, and revoke its others.
func secretCommands(v *meta.View, c *objectChange) ([]*metav1.Command, error) {
	subject, value := policy.KindRobot+c.name, c.want.GetRobot().GetSecret().GetValue()
	if !c.changes("secret") {
		return nil, nil
	}
	if value == "" {
		return []*metav1.Command{{Kind: &metav1.Command_RevokeSecret{RevokeSecret: &metav1.RevokeSecret{Subject: subject}}}}, nil
	}
	switch known, err := v.Access().Secret(subject, secretID(value)); {
	case err != nil:
		return nil, err
	case known != nil && (meta.SecretItem{Secret: known}).Ended(time.Now().UnixNano()):
		return nil, secretConflict("secret", endedSecretMessage)
	case known != nil && c.stored == nil: // the robot was retired
		return nil, nil
	case known != nil:
		return nil, secretConflict("secret", "was replaced by a rotation: supply the robot's newest secret, or a new one")
	case v.Access().SecretRetired(secretID(value)): // its robot may have been deleted since
		return nil, secretConflict("secret", endedSecretMessage)
	case strings.Contains(c.name, "/") && v.Access().IsProjectSecret(secretID(value)):
		return nil, secretConflict("secret", "another robot has or had this secret: give each robot its own")
	}
	sum := sha256.Sum256([]byte(value))
	secret := &metav1.Secret{Sha256: sum[:], Expires: secretExpiry(c.want.GetRobot())}
	issue := &metav1.IssueSecret{Subject: subject, Secret: secret, RevokeOthers: true}
	return []*metav1.Command{{Kind: &metav1.Command_IssueSecret{IssueSecret: issue}}}, nil
}
