package meta

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Since version 10, a project has its own retention policy, state and runs, so that a change in one project neither reads nor
// writes the rows of other projects. In this file, the empty project means the registry.

// projectRunsKept limits the stored runs of one project.
const projectRunsKept = 100

func policyKey(project string) []byte {
	if project == "" {
		return prefixKey(nil, rangeRetention)
	}
	return nameKey(nil, rangeProjectRetention, project)
}

func retentionStateKey(project string) []byte {
	if project == "" {
		return prefixKey(nil, rangeRetentionState)
	}
	return nameKey(nil, rangeProjectRetentionState, project)
}

// projectRunKey inverts the ID, so that the newest run sorts first.
func projectRunKey(id uint64) []byte { return indexKey(nil, rangeProjectRun, ^id) }

func (r *rows) retentionPolicyOf(project string) *metav1.RetentionPolicy {
	row := &metav1.RetentionPolicy{}
	r.read(policyKey(project), row)
	return row
}

func (r *rows) retentionStateOf(project string) *metav1.RetentionState {
	row := &metav1.RetentionState{}
	r.read(retentionStateKey(project), row)
	return row
}

// retentionRun returns a run and its key. The run is nil if it is not stored.
func (r *rows) retentionRun(id uint64) (*metav1.Run, []byte) {
	for _, key := range [][]byte{indexKey(nil, rangeRun, id), projectRunKey(id)} {
		if row := (&metav1.Run{}); r.read(slices.Clone(key), row) {
			return row, key
		}
	}
	return nil, nil
}

// retentionProjects returns the sorted projects that the patterns lie in. For **, these are the projects with retention rows.
func (r *rows) retentionProjects(patterns []string) (projects []string) {
	for _, pattern := range patterns {
		if project := policy.CommonProject(pattern); project != "" {
			projects = append(projects, project)
		}
	}
	if slices.Contains(patterns, policy.Everything) {
		r.scan(prefixKey(nil, rangeProjectRetentionState), nil, func(k, _ []byte) bool {
			project, _ := cutName(k[1:])
			projects = append(projects, project)
			return true
		})
	}
	slices.Sort(projects)
	return slices.Compact(projects)
}

// revisionOf returns the revision of the last change that can affect a project. s is the registry's state.
func (r *rows) revisionOf(s *metav1.RetentionState, project string) uint64 {
	last := s.GetRevision() - s.GetProjectChanges()
	if project != "" {
		last = max(last, r.retentionStateOf(project).GetRevision())
	}
	return last
}

// checkProjectRevisions rejects a command if the registry's rules or those of the projects have changed since a revision.
func (r *rows) checkProjectRevisions(s *metav1.RetentionState, seen uint64, projects ...string) error {
	if seen > s.GetRevision() || slices.ContainsFunc(projects, func(project string) bool { return r.revisionOf(s, project) > seen }) {
		return checkRulesRevision(s.GetRevision(), seen)
	}
	return nil
}

// checkRetentionProject validates a project's name, and requires the permission on at least a part of the project.
func checkRetentionProject(rights policy.Rights, verb policy.Verb, project string) error {
	if len(project) > maxName-len("/**") || !isComponent(project) {
		return invalid(metav1.Noun_NOUN_NAME, "project: got %.80q, expected the first component of repository names, such as team", project)
	}
	allowedInProject := func(p string) bool { return policy.CommonProject(p) == project && rights.Allows(verb, p) }
	if slices.ContainsFunc(rights.Reach(verb), allowedInProject) {
		return nil
	}
	return fromPolicyError(rights, rights.Judge(policy.Access{Repository: retention.Scope(project), Verb: verb}, ""))
}

// policiesToReplace reads the policies that setting the given rules may change.
func (r *rows) policiesToReplace(project string, given *metav1.RetentionPolicy, rights policy.Rights) (retention.Policies, error) {
	var patterns []string
	switch {
	case project != "":
		if err := checkRetentionProject(rights, policy.Administer, project); err != nil {
			return nil, err
		}
		patterns = []string{project}
	case !rights.Allows(policy.Administer, policy.Everything):
		patterns = slices.Clone(rights.Reach(policy.Administer))
	}
	for _, rule := range given.GetRules() {
		visible := rights.Allows(policy.Review, rule.GetRepositories()...) || rights.Allows(policy.Administer, rule.GetRepositories()...)
		if owner := retention.Project(rule); project == "" && isComponent(owner) && visible {
			patterns = append(patterns, owner)
		}
	}
	policies := retention.Policies{"": r.retentionPolicy()}
	for _, project := range r.retentionProjects(patterns) {
		policies[project] = r.retentionPolicyOf(project)
	}
	return policies, nil
}

// setPolicies is setRetention since version 10. The result's count is the new revision minus the command's, or 0 if nothing
// changed.
func (t runs) setPolicies(c *metav1.SetRetention) (*metav1.Result, error) {
	s, project := t.tx.retentionState(), c.GetProject()
	before, err := t.tx.policiesToReplace(project, c.GetPolicy(), t.tx.rights)
	if err != nil {
		return nil, err
	}
	keys := slices.Sorted(maps.Keys(before))
	stale := t.tx.checkProjectRevisions(s, c.GetRevision(), keys...)
	registryFile := project == "" && t.tx.rights.Allows(policy.Administer, policy.Everything)
	if registryFile {
		stale = checkRulesRevision(s.GetRevision(), c.GetRevision())
	}
	after, err := t.tx.replacePolicies(t.tx.system, t.tx.rights, before, c)
	if err := cmp.Or(stale, fromPolicyError(t.tx.rights, err)); err != nil {
		return nil, err
	}
	changed := slices.DeleteFunc(keys, func(key string) bool { return proto.Equal(before[key], after[key]) })
	if len(changed) == 0 {
		return countResult(0, false), nil
	}
	rules := changedRules(before.Rules(), after.Rules())
	s.DelegatedRules = t.delegatedRules(s, before[""], after[""])
	t.storePolicies(s, after, changed, rules, registryFile)
	settingsChanged := before[project].GetSchedule() != after[project].GetSchedule() ||
		before[project].GetApproveAbove() != after[project].GetApproveAbove()
	for _, pattern := range changedPatterns(retention.Scope(project), rules, settingsChanged) {
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_SET_RETENTION, Repository: pattern, Subject: fmt.Sprint(s.GetRevision())})
	}
	return countResult(int64(s.GetRevision()-c.GetRevision()), false), nil
}

// storePolicies writes the changed policies as the next revision. rules are the old and new values of the changed rules.
func (t runs) storePolicies(
	s *metav1.RetentionState, policies retention.Policies, changed []string, rules []*metav1.RetentionRule, registryFile bool,
) {
	projects := slices.Clone(changed)
	s.ProjectChanges++
	if registryFile || slices.ContainsFunc(rules, func(r *metav1.RetentionRule) bool { return retention.Project(r) == "" }) {
		s.ProjectChanges = 0
	} else {
		for _, rule := range rules { // including those in the registry's policy
			projects = append(projects, retention.Project(rule))
		}
	}
	t.reviseState(s, s.GetRevision()+1, policies[""].GetSchedule())
	t.tx.put(retentionStateKey(""), s)
	slices.Sort(projects)
	for _, project := range slices.Compact(projects) {
		if slices.Contains(changed, project) {
			t.tx.put(policyKey(project), policies[project])
		}
		if project != "" {
			own := t.tx.retentionStateOf(project)
			if own.GetSchedule() == "" { // a new schedule starts in the present era
				own.Trusted = nil
			}
			t.reviseState(own, s.GetRevision(), policies[project].GetSchedule())
			t.tx.put(retentionStateKey(project), own)
		}
	}
}

// reviseState records a change of the policy that a state belongs to.
func (t runs) reviseState(s *metav1.RetentionState, revision uint64, schedule string) {
	s.Revision, s.Set = revision, t.tx.stamp()
	if s.GetTrusted() == nil {
		s.Trusted, s.Incarnation = t.tx.stamp(), t.tx.system.GetIncarnation()
	}
	if schedule != s.GetSchedule() {
		s.Schedule, s.Scheduled, s.Waiting = schedule, t.tx.stamp(), nil
	}
}

// projectOfRun returns the project that stores a run over a pattern, or "" for the registry.
func (t runs) projectOfRun(pattern string) string {
	if t.tx.system.GetVersion() < version10 {
		return ""
	}
	return policy.CommonProject(pattern)
}

// beginProjectRun stores a run within one project. A run of the whole project confirms that the ages of its tags are as
// expected, and so resumes the project's schedule after a disruption.
func (t runs) beginProjectRun(project string, run *metav1.Run) {
	s := t.tx.retentionStateOf(project)
	if run.GetRepositories() == retention.Scope(project) && !run.GetOnce() {
		s.Trusted, s.Incarnation, s.Waiting = t.tx.stamp(), t.tx.system.GetIncarnation(), nil
	}
	s.RunIds = append(s.RunIds, t.tx.index)
	if len(s.GetRunIds()) > projectRunsKept {
		t.tx.del(projectRunKey(s.GetRunIds()[0]))
		s.RunIds = s.RunIds[1:]
	}
	t.tx.put(retentionStateKey(project), s)
	t.tx.put(projectRunKey(t.tx.index), run)
}

// approveProjects ends the wait of every project whose own schedule has skipped a large deletion, or is paused by a disruption.
func (t runs) approveProjects() {
	for _, project := range t.tx.retentionProjects([]string{policy.Everything}) {
		s := t.tx.retentionStateOf(project)
		if len(s.GetWaiting()) > 0 || (s.GetSchedule() != "" && describeDisruption(trustedEra(s), t.era()) != "") {
			s.Trusted, s.Incarnation, s.Waiting = t.tx.stamp(), t.tx.system.GetIncarnation(), nil
			t.tx.put(retentionStateKey(project), s)
		}
	}
}

// checkProjectSchedulable is checkSchedulable for a project's schedule. An approval by the project's admin or by an admin of **
// resumes it after a disruption. Only `cluster resume` ends the pause after a restore.
func (r *rows) checkProjectSchedulable(system *metav1.System, project string, now *metav1.Era) error {
	err := checkSchedulable(system, r.retentionState(), now)
	if err == nil || project == "" || paused(system) {
		return err
	}
	reason := describeDisruption(trustedEra(r.retentionStateOf(project)), now)
	if reason == "" {
		return nil
	}
	return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION,
		"%s: retention in %s is paused until an admin of the project runs `pontoon retention run '%s'`",
		reason, project, retention.Scope(project))
}

func belongsTo(project string) func(*metav1.RetentionRule) bool {
	return func(r *metav1.RetentionRule) bool { return retention.Project(r) == project }
}

// dropProject deletes a project's rules, schedule and runs. Rules still apply to the repository that is named like the project,
// because that repository is not in the project and may have tags to keep.
func (t runs) dropProject(project string) {
	state := t.tx.retentionStateOf(project)
	for _, id := range state.GetRunIds() {
		t.tx.del(projectRunKey(id))
	}
	if own, _ := retention.WithoutProject(t.tx.retentionPolicyOf(project).GetRules(), project); len(own) > 0 {
		t.tx.put(retentionStateKey(project), &metav1.RetentionState{Revision: state.GetRevision()})
		t.tx.put(policyKey(project), &metav1.RetentionPolicy{Rules: own})
	} else {
		t.tx.del(retentionStateKey(project))
		t.tx.del(policyKey(project))
	}
	s, shared := t.tx.retentionState(), t.tx.retentionPolicy()
	rules, changed := retention.WithoutProject(shared.GetRules(), project)
	if len(changed) > 0 {
		s.Revision, s.ProjectChanges = s.GetRevision()+1, s.GetProjectChanges()+1
		if slices.ContainsFunc(changed, belongsTo("")) {
			s.ProjectChanges = 0
			t.renameDuplicates(rules, shared.GetRules())
		}
		shared.Rules = rules
		t.tx.put(policyKey(""), shared)
	}
	if len(changed) > 0 || slices.Contains(s.GetWaiting(), project) {
		s.Waiting = slices.DeleteFunc(s.Waiting, func(name string) bool { return name == project })
		t.tx.put(retentionStateKey(""), s)
	}
}

// renameDuplicates sorts the registry's rules, and appends a number to the name of a changed rule that now belongs to a project
// in which that name is taken. before has the unchanged rules.
func (t runs) renameDuplicates(rules, before []*metav1.RetentionRule) {
	for _, rule := range rules {
		if slices.Contains(before, rule) {
			continue
		}
		others := slices.Concat(rules, t.tx.retentionPolicyOf(retention.Project(rule)).GetRules())
		duplicate := func(r *metav1.RetentionRule) bool {
			return r != rule && retention.FullName(r) == retention.FullName(rule)
		}
		for name, n := rule.GetName(), 2; retention.Project(rule) != "" && slices.ContainsFunc(others, duplicate); n++ {
			rule.Name = fmt.Sprintf("%.90s-%d", name, n)
		}
	}
	retention.Sort(rules)
}
