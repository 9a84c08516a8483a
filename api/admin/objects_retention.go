package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func retentionObjects(c Config) objectFeature {
	return objectFeature{
		kinds: map[metav1.ObjectKind]objectKind{
			metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE:     retentionRuleKind{},
			metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE: retentionScheduleKind{c.Lifecycle.CheckSchedule},
		},
		stages: []objectStage{{orderSettings, func(_ context.Context, p *objectPlan) error { return writeRetention(p, c.NoDelete) }}},
	}
}

type retentionRuleKind struct{}

func (retentionRuleKind) normalize(o *adminv1.Object) error {
	s := o.GetRetentionRule()
	project, name := splitObjectName(o.GetName())
	r := cmp.Or(s.GetRule(), &metav1.RetentionRule{})
	s.Rule, r.Name = r, ""
	if project == "" {
		s.RegistryFile = nil
	} else if len(r.GetRepositories()) == 0 {
		r.Repositories = []string{retention.Scope(project)}
	}
	if err := cmp.Or(
		checkField("rule.repositories", policy.CheckPattern, r.GetRepositories()...),
		checkField("rule.except_repositories", policy.CheckPattern, r.GetExceptRepositories()...),
		checkField("rule.tags", policy.CheckTagPattern, r.GetTags()...),
		checkField("rule.except_tags", policy.CheckTagPattern, r.GetExceptTags()...),
		retention.Check(namedRetentionRule(o)),
	); err != nil {
		return err
	}
	switch owner := retention.Project(r); {
	case owner == project:
		return nil
	case project == "":
		return field.Errorf("name", "expected %s/%s, because the rule applies only to that project", owner, name)
	}
	return field.Errorf("rule.repositories", "expected patterns within the project, such as %s", retention.Scope(project))
}

// namedRetentionRule returns the rule of an object as it is stored.
func namedRetentionRule(o *adminv1.Object) *metav1.RetentionRule {
	r := proto.CloneOf(o.GetRetentionRule().GetRule())
	_, r.Name = splitObjectName(o.GetName())
	return r
}

func (retentionRuleKind) list(v *meta.View, first string) (out []*adminv1.Object, _ error) {
	current, readErr := v.Retention()
	rules, err := current.Rules(retention.Scope(first))
	inRegistryFile := map[*metav1.RetentionRule]bool{}
	for _, r := range current.Policy.GetRules() {
		inRegistryFile[r] = retention.Project(r) != ""
	}
	for _, r := range rules {
		s := &adminv1.RetentionRuleSpec{Rule: r}
		if inRegistryFile[r] {
			s.RegistryFile = new(true)
		}
		out = append(out, &adminv1.Object{Name: retention.FullName(r), Spec: &adminv1.Object_RetentionRule{RetentionRule: s}})
		r.Name = ""
	}
	return out, cmp.Or(readErr, err)
}

// scope also requires the review permission on exceptions in other projects, so that a list does not reveal their names.
func (retentionRuleKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	r := o.GetRetentionRule().GetRule()
	project := retention.Project(r)
	foreign := filter(r.GetExceptRepositories(), func(pattern string) bool { return policy.CommonProject(pattern) != project })
	return objectScope{project: project, review: slices.Concat(r.GetRepositories(), foreign), change: r.GetRepositories()}
}

func (retentionRuleKind) uses(_ *meta.View, o *adminv1.Object) []objectRef {
	return projectRefs(o.GetRetentionRule().GetRule().GetRepositories())
}

type retentionScheduleKind struct {
	// check may be nil.
	check func(schedule string) error
}

func (k retentionScheduleKind) normalize(o *adminv1.Object) error {
	switch s := o.GetRetentionSchedule(); {
	case s.GetApproveAbove() < 0 || s.GetApproveAbove() > 100:
		return field.Errorf("approve_above", "got %d %%, expected 1 to 100", s.GetApproveAbove())
	case s.GetSchedule() == "" && s.GetApproveAbove() == 0:
		return field.Errorf("schedule", "expected a schedule such as @daily; to run retention only on request, omit this object")
	case s.GetSchedule() != "" && k.check != nil:
		return cmp.Or(checkProjectOrDefault(o.GetName()), checkField("schedule", k.check, s.GetSchedule()))
	}
	return checkProjectOrDefault(o.GetName())
}

func (retentionScheduleKind) list(v *meta.View, first string) (out []*adminv1.Object, _ error) {
	current, err := v.Retention()
	projects := []string{first}
	if first == "" && err == nil {
		projects, err = current.Projects()
	}
	add := func(name string, p *metav1.RetentionPolicy) {
		if s := (&adminv1.RetentionScheduleSpec{Schedule: p.GetSchedule(), ApproveAbove: p.GetApproveAbove()}); proto.Size(s) > 0 {
			out = append(out, &adminv1.Object{Name: name, Spec: &adminv1.Object_RetentionSchedule{RetentionSchedule: s}})
		}
	}
	add(meta.EachProject, current.Policy)
	for _, project := range projects {
		add(project, current.ProjectPolicy(project))
	}
	_, readErr := v.Schedule() // returns the errors of ProjectPolicy
	return out, cmp.Or(err, readErr)
}

func (retentionScheduleKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	return projectScope(strings.TrimPrefix(o.GetName(), meta.EachProject))
}

func (retentionScheduleKind) uses(*meta.View, *adminv1.Object) []objectRef { return nil }

// writeRetention sets the registry's policy and then that of each project, so that a new registry-wide keep rule never takes
// effect later than a project's delete rule.
func writeRetention(p *objectPlan, noDelete bool) error {
	byProject := map[string][]*objectChange{}
	for _, c := range p.changesOf(metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE, metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE) {
		project, err := retentionPolicyOf(p, c)
		if err := cmp.Or(err, checkDeleteEnabled(noDelete, p.view.rights)); err != nil {
			p.reject(c, err)
			continue
		}
		byProject[project] = append(byProject[project], c)
	}
	current, err := p.view.Retention()
	for _, project := range slices.Sorted(maps.Keys(byProject)) {
		if err != nil {
			break
		}
		// All projects use the same revision. A later one would hide a concurrent change.
		set := &metav1.SetRetention{Project: project, Revision: current.State.GetRevision()}
		if set.Policy, err = changedRetention(current, p.view.rights, project, byProject[project]); err == nil {
			p.run(byProject[project], &metav1.Command{Kind: &metav1.Command_SetRetention{SetRetention: set}})
		}
		if project == "" && err == nil {
			current, err = p.view.Retention()
		}
	}
	return err
}

// retentionPolicyOf returns the project whose command makes a change, or "" for the registry. A project's command also changes and
// deletes its rules in the registry-wide file, but cannot add one.
func retentionPolicyOf(p *objectPlan, c *objectChange) (string, error) {
	if c.kind == metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE {
		return strings.TrimPrefix(c.name, meta.EachProject), nil
	}
	project, _ := splitObjectName(c.name)
	isRegistryAdmin := p.view.rights.Allows(policy.Administer, policy.Everything)
	switch moves := c.changes("registry_file"); {
	case !moves && isRegistryAdmin && c.stored.GetRetentionRule().GetRegistryFile(): // write that file only once
		return "", nil
	case !moves:
		return project, nil
	case c.stored != nil:
		return "", conflictIf(c.stored.GetSource() != c.source, invalidField(metav1.Noun_NOUN_RETENTION, "registry_file",
			"a rule cannot move into or out of the registry-wide file: omit this field, or give the rule another name"))
	case !isRegistryAdmin:
		return "", meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_RETENTION, "%w",
			field.Errorf("registry_file", "only a registry-wide admin can add a rule to the registry-wide file: omit this field"))
	}
	return "", nil
}

// changedRetention returns the policy for SetRetention. It repeats the other rules that the command would replace.
func changedRetention(
	current meta.Retention, rights policy.Rights, project string, changes []*objectChange,
) (_ *metav1.RetentionPolicy, err error) {
	was, stored := current.Policy, current.Policy.GetRules()
	if project != "" {
		was = current.ProjectPolicy(project)
		stored = slices.Concat(
			was.GetRules(),
			filter(stored, func(r *metav1.RetentionRule) bool { return retention.Project(r) == project }),
		)
	} else if !rights.Allows(policy.Administer, policy.Everything) {
		stored, err = current.Rules(rights.Reach(policy.Administer)...)
	}
	next, changed := &metav1.RetentionPolicy{Schedule: was.GetSchedule(), ApproveAbove: was.GetApproveAbove()}, map[string]bool{}
	for _, c := range changes {
		if s := c.want.GetRetentionSchedule(); c.kind == metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE {
			next.Schedule, next.ApproveAbove = s.GetSchedule(), s.GetApproveAbove()
			continue
		}
		changed[c.name] = true
		if c.want != nil {
			next.Rules = append(next.Rules, namedRetentionRule(c.want))
		}
	}
	next.Rules = append(next.Rules, filter(stored, func(r *metav1.RetentionRule) bool {
		return !changed[retention.FullName(r)] && rights.Allows(policy.Administer, r.GetRepositories()...)
	})...)
	return next, err
}
