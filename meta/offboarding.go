package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// offboardingFeature declares the commands, key range and events for the objects and roles of a user who leaves.
var offboardingFeature = feature{
	commands: []commandSpec{
		command(version11, adminOfAny, withChange(accounts.handOver)),
		command(version11, adminOfAll, withChange(accounts.removeRoles)),
	},
	ranges: []keyRange{{rangeRevokedCreator, "revoked creator", restoreDrop}}, // a restore applies the rows of the newest state
	actions: actionNames{
		metav1.Action_ACTION_HAND_OVER_OBJECT: "object.handover",
		metav1.Action_ACTION_STOP_OBJECT:      "object.stop",
	},
}

// MaxHandOver limits the objects of one hand-over.
const MaxHandOver = maxStep

// Automation is a mirror or a webhook. Both run with the permissions of their creator.
type Automation struct {
	Kind               metav1.ObjectKind
	Name, Repositories string
	Creator            *metav1.WebhookMaker
	// Admins are the patterns that a user must administer to create the object. The widest is last.
	Admins []string
	mirror *metav1.Mirror
}

func (r *rows) mirrorAutomation(m *metav1.Mirror) Automation {
	rule := m.GetRule()
	admins := []string{rule.GetRepositories()}
	if !rule.GetPull() || !r.remote(rule.GetRemote()).GetShared() {
		admins = append(admins, RemoteOwners(rule.GetRemote()))
	}
	return Automation{metav1.ObjectKind_OBJECT_KIND_MIRROR, m.GetName(), rule.GetRepositories(), m.GetMaker(), admins, m}
}

func webhookAutomation(w *metav1.Webhook) Automation {
	admins := []string{w.GetRepositories()}
	return Automation{metav1.ObjectKind_OBJECT_KIND_WEBHOOK, w.GetName(), w.GetRepositories(), w.GetMaker(), admins, nil}
}

// Automations returns the mirrors and then the webhooks of a project, or all if project is empty.
func (v *View) Automations(project string) (all []Automation, err error) {
	for _, m := range v.mirrorsUnder(namePrefix(project)) {
		all = append(all, v.mirrorAutomation(m))
	}
	for _, w := range v.webhooksUnder(namePrefix(project)) {
		all = append(all, webhookAutomation(w))
	}
	return all, v.err
}

// Automation returns a mirror or a webhook. ok is false if it does not exist. A store error is reported by the View's next call
// that returns an error.
func (a Access) Automation(kind metav1.ObjectKind, name string) (_ Automation, ok bool) {
	switch kind {
	case metav1.ObjectKind_OBJECT_KIND_MIRROR:
		m := a.r.mirror(name)
		return a.r.mirrorAutomation(m), m != nil
	case metav1.ObjectKind_OBJECT_KIND_WEBHOOK:
		w := a.r.webhook(name)
		return webhookAutomation(w), w != nil
	}
	return Automation{}, false
}

// Paused reports whether an admin has paused the mirror.
func (x Automation) Paused() bool { return x.mirror.GetPaused() }

// CheckCreator returns an error if a mirror or webhook cannot run with its creator's current permissions. It ignores pauses, and
// leaves the node's configuration to CheckCreatorLogin.
func (a Access) CheckCreator(x Automation) error {
	if x.mirror != nil {
		return a.checkMirrorCreator(x.mirror)
	}
	_, err := a.creatorRights(x.Creator, x.Repositories)
	return err
}

// CheckCreatorLogin returns an error if a node's configuration has no login for the user who created a mirror or webhook. hasUser
// knows the local and htpasswd users. sources returns the identity providers; if it is nil, all are accepted.
func CheckCreatorLogin(creator *metav1.WebhookMaker, hasUser func(name string) bool, sources func() []string) error {
	name, isUser := strings.CutPrefix(creator.GetSubject(), policy.KindUser)
	switch source := creator.GetSource(); {
	case !isUser:
	case source == "" && !hasUser(name):
		return fmt.Errorf("the htpasswd file lacks %s", name)
	case source != "" && sources != nil && !slices.Contains(sources(), source):
		return fmt.Errorf("%s logged in through %s, which is not in the configuration", name, source)
	}
	return nil
}

// offboards reports whether ChangeObjects may contain a command in addition to those that change settings.
func (t *txn) offboards(c *metav1.Command) bool {
	switch c.GetKind().(type) {
	case *metav1.Command_HandOver, *metav1.Command_RemoveRoles, *metav1.Command_ForgetAccount, *metav1.Command_DeleteUser:
		return t.system.GetVersion() >= version11
	}
	return false
}

// SuccessorError returns the error for a user who cannot take over objects. It does not reveal whether the user exists.
func SuccessorError(successor, pattern string) error {
	return invalidField(metav1.Noun_NOUN_POLICY, "hand_over",
		"%s is not an admin of %s who can log in: choose another user, or give this user the role first", clip(successor), pattern)
}

func (t accounts) handOver(c *metav1.HandOver) (*metav1.Result, error) {
	if err := checkLength("objects", len(c.GetAutomations())+len(c.GetSecrets())); err != nil {
		return nil, err
	}
	for _, name := range c.GetAutomations() {
		if err := t.handOverAutomation(c, name); err != nil {
			return nil, err
		}
	}
	for _, name := range c.GetSecrets() {
		if err := t.handOverSecret(c, name); err != nil {
			return nil, err
		}
	}
	return nil, t.revokeCreatorInScope(c.GetRevokedSubject(), c.GetRevokedRepositories())
}

// successor returns the new creator of an object that needs an admin of the patterns. The creator is limited to these patterns,
// because the object would otherwise use permissions that the actor may lack.
func (t accounts) successor(c *metav1.HandOver, patterns []string) (*metav1.WebhookMaker, error) {
	subject := c.GetSuccessor()
	next := &metav1.WebhookMaker{
		Subject: subject,
		Source:  c.GetSource(),
		Account: t.tx.account(subject).GetCreated().GetIndex(),
		Limit:   &metav1.Limit{Role: "admin", Repositories: patterns},
	}
	isUser := strings.HasPrefix(subject, policy.KindUser) && policy.CheckSubject(subject) == nil
	for _, pattern := range patterns {
		if _, err := t.tx.access().creatorRights(next, pattern); err != nil || !isUser {
			return nil, SuccessorError(subject, pattern)
		}
	}
	return next, nil
}

// handOverAutomation replaces only the creator, so the object continues from its cursor.
func (t accounts) handOverAutomation(c *metav1.HandOver, name *metav1.AutomationName) (err error) {
	x, ok := t.tx.access().Automation(name.GetKind(), name.GetName())
	label := ObjectLabel(name.GetKind(), name.GetName())
	switch {
	case !ok || x.Creator.GetSubject() == "" || !t.tx.rights.Allows(policy.Administer, x.Admins...):
		return unknown(metav1.Noun_NOUN_NAME, "%s: not found among the objects that you may hand over", label)
	case x.Creator.GetSubject() != name.GetCreator():
		return conflict(metav1.Noun_NOUN_NAME, "%s: was changed at the same time: try again", label)
	}
	if c.GetRevokedSubject() != "" {
		t.recordRevokedCreator(name.GetCreator(), x.Repositories, x.Admins[len(x.Admins)-1])
	}
	next := proto.CloneOf(x.Creator)
	event := &metav1.Event{Repository: x.Repositories, Subject: storedObjectLabel(x.Kind, x.Name) + " of " + name.GetCreator()}
	if c.GetSuccessor() == "" {
		next.Gone = true
		event.Action = metav1.Action_ACTION_STOP_OBJECT
	} else {
		if next, err = t.successor(c, x.Admins); err != nil {
			return err
		}
		next.Author = cmp.Or(x.Creator.GetAuthor(), x.Creator.GetSubject())
		event.Action = metav1.Action_ACTION_HAND_OVER_OBJECT
		event.Subject += " to " + c.GetSuccessor()
	}
	if x.mirror != nil {
		x.mirror.Maker = next
		mirrors(t).save(x.mirror)
	} else {
		w := t.tx.webhook(x.Name)
		w.Maker = next
		webhooks(t).save(w)
	}
	t.tx.event(event)
	return nil
}

// keepAuthor records who chose the target of a mirror or webhook, after an update that replaced the creator but not the target.
func (t *change) keepAuthor(old, next *metav1.WebhookMaker) {
	author := cmp.Or(old.GetAuthor(), old.GetSubject())
	if t.system.GetVersion() >= version12 && author != next.GetSubject() {
		next.Author = author
	}
}

func (t accounts) handOverSecret(c *metav1.HandOver, name *metav1.SecretName) error {
	robot, owner := name.GetSubject(), t.tx.rules.Owner(name.GetSubject())
	if err := t.mayManage(robot, owner); err != nil {
		return fromPolicyError(t.tx.rights, err)
	}
	row := &metav1.Secret{}
	if t.tx.rules.Robot(robot) == nil || !t.tx.read(secretKey(nil, robot, name.GetId()), row) {
		return unknown(metav1.Noun_NOUN_SECRET, "%s: is not a robot with that secret", clip(robot))
	}
	if _, err := t.successor(c, owner); err != nil {
		return err
	}
	row.Successor = c.GetSuccessor()
	t.tx.put(secretKey(nil, robot, name.GetId()), row)
	t.tx.event(&metav1.Event{
		Action:     metav1.Action_ACTION_HAND_OVER_OBJECT,
		Repository: namePrefix(policy.OnlyProject(owner)) + policy.Everything,
		Subject:    robot + " to " + c.GetSuccessor(),
		Secret:     name.GetId(),
	})
	return nil
}

// removeRoles also stops the user's mirrors and webhooks, which would otherwise resume once another user of the name is an admin.
func (t accounts) removeRoles(c *metav1.RemoveRoles) (*metav1.Result, error) {
	subject := c.GetSubject()
	if !strings.HasPrefix(subject, policy.KindUser) || policy.CheckSubject(subject) != nil {
		return nil, invalidField(metav1.Noun_NOUN_POLICY, "subject", "got %.80q, expected user:NAME", subject)
	}
	t.stopAutomationsOf(subject)
	t.tx.leaveProjects(subject)
	t.endPeriod(subject, &metav1.NamePeriod{})
	t.tx.del(nameKey(nil, rangePersonalProject, subject))
	if t.tx.rules.Names(subject) {
		t.commitPolicy(policy.WithoutUser(t.tx.rules.Policy(), subject))
		t.emitPolicyEvent()
	}
	return nil, nil
}

// EachSession calls fn for each session of a subject, including expired ones.
func (a Access) EachSession(subject string, fn func(id string, s *metav1.Session)) error {
	for _, s := range a.r.sessionsOf(subject) {
		fn(s.id, s.Session)
	}
	return a.r.err
}
