package meta

import (
	"bytes"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// deleteProject deletes an empty project and everything that a later project of the same name could inherit. If the project
// has many immutable tags, it deletes only a batch of them, and the result has more.
func (t *txn) deleteProject(c *metav1.DeleteProject) (*metav1.Result, error) {
	name := c.GetProject()
	if policy.CheckProjectName(name) != nil || !t.access().ProjectExists(name) {
		return nil, unknown(metav1.Noun_NOUN_PROJECT, "project %s: not found", clip(name))
	}
	if err := t.checkProjectEmpty(name); err != nil {
		return nil, err
	}
	next, robots, err := t.rights.WithoutProject(name)
	if err != nil {
		return nil, fromPolicyError(t.rights, err)
	}
	if err := t.mayDropProjectAutomation(name); err != nil {
		return nil, err
	}
	if t.dropTombstones(name) || t.dropInheritedTags(name) {
		return countResult(0, true), nil
	}
	reusableBy := t.reusableBy(name)
	for _, p := range t.proxiesUnder(name + "/") { // before the remotes that they use
		if _, err := (proxies{&t.change}).remove(&metav1.RemoveProxy{Repositories: p.GetRepositories()}); err != nil {
			return nil, err
		}
	}
	t.dropProjectProxyRows(name)
	t.dropProjectAutomation(name)
	t.dropProjectPolicy(name)
	t.dropProjectFreezes(name)
	if t.tracksRenames() {
		t.eachFormerNames(name+"/", func(repository string, _ *metav1.FormerNames) { t.del(nameKey(nil, rangeFormerNames, repository)) })
	}
	t.del(nameKey(nil, rangeQuota, name))
	for slot := range int64(DaysKept) {
		if key := dayKey(slot, name); t.has(key) {
			t.del(key)
		}
	}
	t.dropProjectAccess(name, next, robots)
	t.putProjectStart(name, t.wall+startStep, reusableBy)
	t.projectEvent(metav1.Action_ACTION_DELETE_PROJECT, name, name)
	return countResult(1, false), nil
}

// reusableBy returns the user who may create a project again after the actor has deleted it, or "". That is a creator who deletes the
// project, unless creating it again would evade a registry-wide admin's quota, freeze or retention rule.
func (t *txn) reusableBy(project string) string {
	creator := t.rules.Project(project).GetCreator()
	frozen := slices.ContainsFunc(t.freezes(project), func(f *metav1.Freeze) bool { return f.GetAuthority() == policy.Everything })
	if creator != t.rights.Subject() || frozen || t.has(nameKey(nil, rangeQuota, project)) || len(t.reservedRulesLostWith(project)) > 0 {
		return ""
	}
	return creator
}

func (t *txn) checkProjectEmpty(name string) error {
	if t.usage(name) != nil {
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_PROJECT,
			"project %s: is not empty: delete its repositories first (`pontoon repo list --project %[1]s` shows them)", name)
	}
	if t.hasPrefix(keysUnder(rangeAlias, name)) {
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_PROJECT,
			"project %s: has former names of renamed repositories, which still serve pulls: remove these aliases first", name)
	}
	if t.hasPrefix(keysUnder(rangeClaim, name)) {
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_PROJECT,
			"project %s: has images in the trash: wait until they expire, or run `pontoon trash empty --project %[1]s`", name)
	}
	return nil
}

// dropTombstones deletes a batch of a project's tombstones, and reports whether there may be more. It keeps those of tags that
// a protection of all repositories covers, which must never get other content.
func (t *txn) dropTombstones(project string) (more bool) {
	var keys [][]byte
	t.scan(keysUnder(rangeTombstone, project), nil, func(k, _ []byte) bool {
		repository, rest := cutName(k[1:])
		tag, _ := cutName(rest)
		if !slices.ContainsFunc(t.rules.Protections(repository, tag), func(p *metav1.Protection) bool {
			return len(p.GetMove()) > 0 && slices.Contains(p.GetRepositories(), policy.Everything)
		}) {
			keys = append(keys, bytes.Clone(k))
		}
		return len(keys) < maxStep
	})
	for _, key := range keys {
		t.del(key)
	}
	return len(keys) == maxStep
}

// dropInheritedTags is like dropTombstones, for the tags of renamed repositories. Below version 12, they outlive the project.
func (t *txn) dropInheritedTags(project string) (more bool) {
	if !t.tracksRenames() {
		return false
	}
	deleted := 0
	t.scan(keysUnder(rangeInheritedTag, project), nil, func(k, _ []byte) bool {
		t.buf.del(k)
		deleted++
		return deleted < maxStep
	})
	return deleted == maxStep
}

// dropProjectFreezes keeps the freezes of the repository that is named like the project, which is in the same row.
func (t *txn) dropProjectFreezes(project string) {
	kept := slices.DeleteFunc(t.freezes(project), func(f *metav1.Freeze) bool { return policy.InProject(project, f.GetRepositories()) })
	if key := freezeKey(nil, project); len(kept) == 0 {
		t.del(key)
	} else {
		t.put(key, &metav1.Freezes{Freezes: kept})
	}
}

// dropProjectAccess deletes a project's row and robots. next and robots are the results of Rights.WithoutProject.
func (t *txn) dropProjectAccess(name string, next *metav1.Policy, robots []string) {
	for _, robot := range t.rules.ProjectPolicy(name).GetRobots() {
		robots = append(robots, robot.GetName())
	}
	t.del(nameKey(nil, rangeProject, name))
	t.rules = t.rules.WithProjects(map[string]*metav1.Project{name: nil})
	if next != t.rules.Policy() {
		accounts{&t.change}.commitPolicy(next)
		accounts{&t.change}.emitPolicyEvent()
	}
	for _, robot := range robots {
		t.projectEvent(metav1.Action_ACTION_REMOVE_ROBOT, name, policy.KindRobot+robot)
		accounts{&t.change}.purgeSubject(policy.KindRobot + robot)
	}
}
