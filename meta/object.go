package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/unicode15"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// An object is one setting, such as a member or a quota, seen as a unit of declarative configuration. It is stored by its own
// feature. This feature only records which source manages it.

// A restore must treat a source like its object, so there is one range for each kind of restore.
const (
	rangeAccessSource  byte = 0xee // kind, name object -> ObjectSource, for access control and admission policies
	rangeSettingSource byte = 0xef // kind, name object -> ObjectSource, for all other objects
	rangeDelegated     byte = 0xf0 // kind, name entry -> DelegatedEntry
)

// objectFeature declares the command, key ranges and event of the sources of objects.
var objectFeature = feature{
	commands: []commandSpec{command(version10, mayChangeObjects, (*txn).changeObjects)},
	ranges: []keyRange{
		{rangeAccessSource, "access source", restoreNewest},
		{rangeSettingSource, "setting source", restoreKeep},
		{rangeDelegated, "delegated entry", restoreNewest},
	},
	actions: actionNames{metav1.Action_ACTION_TAKE_OVER_OBJECT: "object.takeover"},
}

// mayChangeObjects requires an admin of at least one repository, unless the first command creates a project and so makes the actor
// an admin.
func mayChangeObjects(t accounts, c *metav1.ChangeObjects) error {
	if steps := c.GetSteps(); len(steps) > 0 && len(steps[0].GetCommands()) > 0 {
		if create := steps[0].GetCommands()[0].GetCreateProject(); create != nil {
			return mayCreateProject(t, create)
		}
	}
	return adminOfAny(t, c)
}

// commandExecutor is implemented by *txn. A direct call would form an initialization cycle with the list of features.
type commandExecutor interface {
	executeCommand(*metav1.Command) (*metav1.Result, error)
}

// ObjectLabel describes an object for messages, such as: access rule "ci".
func ObjectLabel(kind metav1.ObjectKind, name string) string {
	switch kind {
	case metav1.ObjectKind_OBJECT_KIND_MIRROR:
		return fmt.Sprintf("replication rule %.200q", name)
	case metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE:
		return fmt.Sprintf("signature policy %.200q", name)
	case metav1.ObjectKind_OBJECT_KIND_VULNERABILITY_RULE:
		return fmt.Sprintf("vulnerability policy %.200q", name)
	}
	return storedObjectLabel(kind, name)
}

// storedObjectLabel describes an object in an event. Events are part of the replicated state, so the text must not change.
func storedObjectLabel(kind metav1.ObjectKind, name string) string {
	noun := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(kind.String(), "OBJECT_KIND_")), "_", " ")
	return noun + " " + unicode15.Escape(fmt.Sprintf("%.200q", name))
}

// sourcePrefix returns the prefix of the keys of a kind's sources.
func sourcePrefix(kind metav1.ObjectKind) []byte {
	switch kind {
	case metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE,
		metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE,
		metav1.ObjectKind_OBJECT_KIND_QUOTA,
		metav1.ObjectKind_OBJECT_KIND_REMOTE,
		metav1.ObjectKind_OBJECT_KIND_CACHE,
		metav1.ObjectKind_OBJECT_KIND_MIRROR,
		metav1.ObjectKind_OBJECT_KIND_DESCRIPTION,
		metav1.ObjectKind_OBJECT_KIND_WEBHOOK:
		return []byte{rangeSettingSource, byte(kind)}
	}
	return []byte{rangeAccessSource, byte(kind)}
}

func (r *rows) objectSource(kind metav1.ObjectKind, name string) string {
	var row metav1.ObjectSource
	r.read(addName(sourcePrefix(kind), name), &row)
	return row.GetSource()
}

// ObjectSource returns the source that manages an object, or "" if none does.
func (v *View) ObjectSource(kind metav1.ObjectKind, name string) (string, error) {
	return v.objectSource(kind, name), v.err
}

// ObjectSources returns the sources of a kind's managed objects whose names start with prefix, by name.
func (v *View) ObjectSources(kind metav1.ObjectKind, prefix string) (map[string]string, error) {
	sources := map[string]string{}
	v.scan(append(sourcePrefix(kind), prefix...), nil, func(k, value []byte) bool {
		var row metav1.ObjectSource
		name, _ := cutName(k[2:])
		ok := v.decode(k, value, &row)
		sources[name] = row.GetSource()
		return ok
	})
	return sources, v.err
}

// SupportsObjects returns KIND_UNSUPPORTED until the cluster version can record sources.
func (v *View) SupportsObjects() error { return needsVersion(version10, v.system) }

// changesSettings reports whether ChangeObjects may contain a command.
func (t *txn) changesSettings(c *metav1.Command) bool {
	switch c.GetKind().(type) {
	case *metav1.Command_SetExemption, *metav1.Command_SetDescription:
		return t.system.GetVersion() >= version11
	case *metav1.Command_CreateProject, *metav1.Command_UpdateProject, *metav1.Command_DeleteProject,
		*metav1.Command_SetProjectMember, *metav1.Command_SetProjectRobot, *metav1.Command_SetProjectProtection,
		*metav1.Command_ApplyPolicy, *metav1.Command_IssueSecret, *metav1.Command_RevokeSecret, *metav1.Command_DisableSubject,
		*metav1.Command_SetRetention, *metav1.Command_SetQuota, *metav1.Command_SetVerdictPolicy, *metav1.Command_SetProjectPolicy,
		*metav1.Command_PutRemote, *metav1.Command_RemoveRemote, *metav1.Command_SetProxy, *metav1.Command_RemoveProxy,
		*metav1.Command_CreateMirror, *metav1.Command_UpdateMirror, *metav1.Command_SteerMirror, *metav1.Command_RemoveMirror,
		*metav1.Command_CreateWebhook, *metav1.Command_UpdateWebhook, *metav1.Command_RemoveWebhook:
		return true
	}
	return false
}

// changeObjects returns the result of the last nested command. Each nested command is authorized as if it were sent alone.
func (t *txn) changeObjects(c *metav1.ChangeObjects) (result *metav1.Result, err error) {
	if c.PolicyRevision != nil && c.GetPolicyRevision() != t.rules.Policy().GetRevision() {
		return nil, conflict(metav1.Noun_NOUN_POLICY, "the access rules were changed at the same time: try again")
	}
	for _, step := range c.GetSteps() {
		if err := t.checkClaims(step.GetClaims()); err != nil {
			return nil, err
		}
		if result, err = t.executeStep(step); err != nil {
			return nil, err
		}
		if err := t.applyControls(step.GetClaims()); err != nil {
			return nil, err
		}
		if err := t.recordClaims(step.GetClaims()); err != nil {
			return nil, err
		}
	}
	return result, nil
}

// executeStep executes the commands of a step whose claims were checked.
func (t *txn) executeStep(step *metav1.ObjectStep) (result *metav1.Result, err error) {
	if members := membersOfOneProject(step.GetCommands()); len(members) > 1 { // storing a project takes time for each of its members
		if err := adminOfWholeProject(accounts{&t.change}, members[0]); err != nil {
			return nil, fromPolicyError(t.rights, err)
		}
		return nil, t.setProjectMembers(members...)
	}
	t.shared = t.sharedRowOf(step.GetCommands())
	defer func() { t.shared = nil }()
	for _, nested := range step.GetCommands() {
		if !t.changesSettings(nested) && !t.offboards(nested) {
			return nil, invalid(metav1.Noun_NOUN_UNSPECIFIED, "objects: got a command that does not change a setting")
		}
		if c := nested.GetDeleteProject(); c != nil && t.hasUnclaimedObjects(c.GetProject(), step.GetClaims()) {
			return nil, conflict(metav1.Noun_NOUN_PROJECT, "project %s: was changed at the same time: try again", clip(c.GetProject()))
		}
		if result, err = commandExecutor(t).executeCommand(nested); err != nil {
			return nil, err
		}
	}
	return result, t.storeSharedRow()
}

// membersOfOneProject returns the bodies of the commands if all of them set members of the same project, and otherwise nil.
func membersOfOneProject(commands []*metav1.Command) (members []*metav1.SetProjectMember) {
	for _, c := range commands {
		member := c.GetSetProjectMember()
		if member == nil || member.GetProject() != commands[0].GetSetProjectMember().GetProject() {
			return nil
		}
		members = append(members, member)
	}
	return members
}

// hasUnclaimedObjects reports whether deleting a project would delete objects other than the claimed members and robots, and the
// membership of an actor who created the project. Such objects were added after the deletion was planned.
func (t *txn) hasUnclaimedObjects(project string, claims []*metav1.ObjectClaim) bool {
	row, claimed := t.rules.Project(project), map[metav1.ObjectKind]int{}
	for _, c := range claims {
		if c.GetExisted() {
			claimed[c.GetKind()]++
		}
	}
	members := len(row.GetMembers())
	if actor := t.rights.Subject(); actor == row.GetCreator() && hasEntry(row.GetMembers(), (*metav1.ProjectMember).GetSubject, actor) &&
		!slices.ContainsFunc(claims, func(c *metav1.ObjectClaim) bool { return c.GetName() == project+"/"+actor }) {
		members--
	}
	delegated := t.rules.Delegated(project)
	return members > claimed[metav1.ObjectKind_OBJECT_KIND_MEMBER] || len(row.GetRobots()) > claimed[metav1.ObjectKind_OBJECT_KIND_ROBOT] ||
		len(row.GetProtections())+len(delegated.GetRules())+len(delegated.GetProtections()) > 0 || t.hasProjectAutomation(project) ||
		t.has(nameKey(nil, rangeProjectRules, project)) ||
		t.has(nameKey(nil, rangeQuota, project)) || t.hasPrefix(keysUnder(rangeProxy, project))
}

func (t *txn) checkClaims(claims []*metav1.ObjectClaim) (err error) {
	if t.rights, err = t.access().Rights(identityOf(t.env.GetActor())); err != nil { // an earlier step may have changed them
		return err
	}
	index := t.objectIndex()
	for _, c := range claims {
		if hasNUL(c.GetName()) {
			return invalid(metav1.Noun_NOUN_NAME, "%s: the name contains a control character", ObjectLabel(c.GetKind(), c.GetName()))
		}
		if !t.rights.Allows(policy.Administer, c.GetTakeOver()...) {
			return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY,
				"%s may not take over %s", t.rights.Subject(), ObjectLabel(c.GetKind(), c.GetName()))
		}
		if t.releases(c) && !t.rights.Allows(policy.Administer, policy.Everything) {
			return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY, "only a registry-wide admin can release objects")
		}
		if existed, source := index.state(c.GetKind(), c.GetName()); existed != c.GetExisted() || source != c.GetPreviousSource() {
			return conflict(metav1.Noun_NOUN_NAME, "%s was changed at the same time: try again", ObjectLabel(c.GetKind(), c.GetName()))
		}
	}
	return nil
}

func (t *txn) releases(c *metav1.ObjectClaim) bool {
	return c.GetRelease() && t.system.GetVersion() >= version11
}

// recordClaims stores the sources of a step's objects. Those of deleted objects are left to dropStaleSources. An entry of the access
// policy that an admin of ** takes over is no longer delegated.
func (t *txn) recordClaims(claims []*metav1.ObjectClaim) error {
	index := t.objectIndex()
	for _, c := range claims {
		if len(c.GetTakeOver()) > 0 && t.rights.Allows(policy.Administer, policy.Everything) {
			t.delIfExists(delegatedKey(c.GetKind(), c.GetName()))
		}
		if t.releases(c) {
			t.delIfExists(addName(sourcePrefix(c.GetKind()), c.GetName()))
			subject := fmt.Sprintf("%s from %s to no source", storedObjectLabel(c.GetKind(), c.GetName()), c.GetPreviousSource())
			t.event(&metav1.Event{Action: metav1.Action_ACTION_TAKE_OVER_OBJECT, Subject: subject})
			continue
		}
		if c.GetSource() == "" || c.GetSource() == c.GetPreviousSource() {
			continue
		}
		if !index.exists(c.GetKind(), c.GetName()) {
			return invalid(metav1.Noun_NOUN_NAME, "%s: its settings have no effect, so it cannot be stored",
				ObjectLabel(c.GetKind(), c.GetName()))
		}
		t.put(addName(sourcePrefix(c.GetKind()), c.GetName()), &metav1.ObjectSource{Source: c.GetSource()})
		if !c.GetExisted() {
			continue
		}
		label := storedObjectLabel(c.GetKind(), c.GetName())
		subject := fmt.Sprintf("%s from %s to %s", label, cmp.Or(c.GetPreviousSource(), "no source"), c.GetSource())
		e := &metav1.Event{Action: metav1.Action_ACTION_TAKE_OVER_OBJECT, Subject: subject}
		if project := policy.OnlyProject(c.GetTakeOver()); project != "" {
			e.Repository = policy.ProjectPattern(project)
		}
		t.event(e)
	}
	return nil
}

// IsProjectSecret reports whether the robot of a project has a secret, even one that has ended.
func (a Access) IsProjectSecret(id string) bool { return a.r.has(nameKey(nil, rangeProjectSecret, id)) }
