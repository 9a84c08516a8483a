package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Schedule is the state of the registry's or a project's retention without its rules, and is cheap to read. It is valid until
// its View is closed.
type Schedule struct {
	v       *View
	State   *metav1.RetentionState
	project string
}

// Schedule returns the registry-wide retention schedule of the view.
func (v *View) Schedule() (Schedule, error) { return v.ProjectSchedule("") }

// ProjectSchedule returns a project's own retention schedule, or the registry's if project is empty.
func (v *View) ProjectSchedule(project string) (Schedule, error) {
	s := Schedule{v, v.retentionStateOf(project), project}
	return s, v.err
}

// Schedules returns the retention schedules that are set: the registry's, and then those of projects by name.
func (v *View) Schedules() (all []Schedule, err error) {
	if s, _ := v.Schedule(); s.State.GetSchedule() != "" { // the error is kept in rows.err
		all = append(all, s)
	}
	v.scan(prefixKey(nil, rangeProjectRetentionState), nil, func(k, value []byte) bool {
		if row := (&metav1.RetentionState{}); v.decode(k, value, row) && row.GetSchedule() != "" {
			project, _ := cutName(k[1:])
			all = append(all, Schedule{v, row, project})
		}
		return true
	})
	return all, v.err
}

// Project returns the project of the schedule, or "" for the registry.
func (s Schedule) Project() string { return s.project }

// Doubt returns the error that would reject a scheduled run after a restore, a recovery or a clock jump, or nil.
func (s Schedule) Doubt() error { return s.v.checkProjectSchedulable(s.v.system, s.project, s.Era()) }

// Era returns the value for BeginRun.era of a plan made now. BeginRun uses it to detect a recovery or clock jump since
// the plan.
func (s Schedule) Era() *metav1.Era {
	return eraOf(s.v.system.GetIncarnation(), s.v.ClusterTime(), s.v.WallTime())
}

// Retention evaluates retention rules at one index. It is valid until its View is closed, and is not safe for concurrent use.
type Retention struct {
	Schedule
	// Policy is the registry's policy. Rules also returns the rules of the projects' own policies.
	Policy *metav1.RetentionPolicy
	// projects holds the policies of projects that were read so far, or that With has replaced.
	projects *retention.Policies
	// once means that Policy is a single rule that a user supplied for one run.
	once bool
	// newName is the argument of RenamedTo.
	newName string
}

// RenamedTo returns a Retention for a preview, whose Judge applies the rules and tag protections of another name.
func (r Retention) RenamedTo(name string) Retention {
	r.newName = name
	return r
}

// Retention reads the retention rules of the view. They may be large, so call it once for many repositories.
func (v *View) Retention() (Retention, error) {
	r := Retention{Schedule: Schedule{v: v, State: v.retentionState()}, Policy: v.retentionPolicy(), projects: &retention.Policies{}}
	return r, v.err
}

// CheckProject returns an error unless the cluster version supports the retention of projects, and the caller may review a
// part of the project. It accepts the empty project.
func (r Retention) CheckProject(project string, rights policy.Rights) error {
	if project == "" {
		return nil
	}
	return cmp.Or(checkRetentionProject(rights, policy.Review, project), needsVersion(version10, r.v.system))
}

// ProjectPolicy returns a project's own policy. The caller must not modify it.
func (r Retention) ProjectPolicy(project string) *metav1.RetentionPolicy {
	if project == "" || r.once {
		return nil
	}
	if (*r.projects)[project] == nil {
		(*r.projects)[project] = r.v.retentionPolicyOf(project)
	}
	return (*r.projects)[project]
}

// Rules returns the rules of the registry's policy and of the projects that the patterns lie in, sorted.
func (r Retention) Rules(patterns ...string) ([]*metav1.RetentionRule, error) {
	policies := retention.Policies{"": r.Policy}
	for _, project := range r.v.retentionProjects(patterns) {
		policies[project] = r.ProjectPolicy(project)
	}
	if slices.Contains(patterns, policy.Everything) {
		for project := range *r.projects { // including those that With has added
			policies[project] = r.ProjectPolicy(project)
		}
	}
	return policies.Rules(), r.v.err
}

// Revision returns the revision of the last change that can affect a project.
func (r Retention) Revision(project string) uint64 { return r.v.revisionOf(r.State, project) }

// ApproveAbove returns the percentage of a project's tags that a scheduled run may delete without approval.
func (r Retention) ApproveAbove(project string) int64 {
	return cmp.Or(int64(r.ProjectPolicy(project).GetApproveAbove()), retention.ApproveAbove(r.Policy))
}

// With returns a Retention that evaluates as if the caller had set the given rules, or the error that would reject them.
func (r Retention) With(given *metav1.RetentionPolicy, rights policy.Rights) (Retention, error) {
	return r.WithProject("", given, rights)
}

// WithProject is like With, but for the policy of a project, unless project is empty.
func (r Retention) WithProject(project string, given *metav1.RetentionPolicy, rights policy.Rights) (_ Retention, err error) {
	if r.v.system.GetVersion() < version10 {
		r.Policy, err = retention.Replace(r.Policy, given, rights)
		return r, cmp.Or(r.CheckProject(project, rights), fromPolicyError(rights, err))
	}
	policies, err := r.v.policiesToReplace(project, given, rights)
	if err != nil {
		return r, err
	}
	policies, err = r.v.replacePolicies(r.v.system, rights, policies, &metav1.SetRetention{Project: project, Policy: given})
	r.Policy, r.projects = policies[""], &policies
	delete(policies, "")
	return r, cmp.Or(r.v.err, fromPolicyError(rights, err))
}

// Once returns a Retention that evaluates only the given rule, and only for the tags that it matches. A nil rule changes
// nothing. A malformed rule is KIND_INVALID.
func (r Retention) Once(rule *metav1.RetentionRule) (Retention, error) {
	if rule == nil {
		return r, nil
	}
	if err := retention.Check(rule); err != nil {
		return r, invalid(metav1.Noun_NOUN_RETENTION, "%v", err)
	}
	r.Policy, r.once = &metav1.RetentionPolicy{Rules: []*metav1.RetentionRule{rule}}, true
	return r, nil
}

// rulesFor returns the rules that apply to a repository, and how many of them, at the start, are from the registry's policy. A
// project's rule is named PROJECT/NAME if a registry-wide rule has its name.
func (r Retention) rulesFor(repository string) (rules []*metav1.RetentionRule, shared int) {
	rules = retention.For(r.Policy, repository)
	shared = len(rules)
	rules = append(rules, retention.For(r.ProjectPolicy(policy.CommonProject(repository)), repository)...)
	labels := retention.Labels(rules)
	for i, rule := range rules {
		if label := labels[retention.FullName(rule)]; label != rule.GetName() {
			rules[i] = proto.CloneOf(rule)
			rules[i].Name = label
		}
	}
	return rules, shared
}

// ScheduleFor returns the project's own schedule if it has one, and otherwise the registry's.
func (r Retention) ScheduleFor(project string) Schedule {
	if r.ProjectPolicy(project).GetSchedule() == "" {
		return r.Schedule
	}
	return Schedule{r.v, r.v.retentionStateOf(project), project}
}

// Waiting returns a message about scheduled retention that waits for approval, or "" if there is none. It names only
// projects for which visible returns true.
func (r Retention) Waiting(visible func(project string) bool) string {
	all, _ := r.v.Schedules() // the error is kept in rows.err
	return r.waiting(all, visible)
}

// WaitingIn is like Waiting, but reads only the schedules that apply to one project.
func (r Retention) WaitingIn(project string) string {
	return r.waiting([]Schedule{r.ScheduleFor(project), r.Schedule}, func(name string) bool { return name == project })
}

func (r Retention) waiting(schedules []Schedule, visible func(project string) bool) string {
	var projects []string
	for _, s := range schedules {
		if s.State.GetSchedule() == "" || (s.project != "" && !visible(s.project)) {
			continue
		}
		if err := s.Doubt(); err != nil {
			return err.Error()
		}
		for _, project := range s.State.GetWaiting() {
			if len(projects) < MaxWaiting && visible(project) && !slices.Contains(projects, project) {
				projects = append(projects, project)
			}
		}
	}
	if len(projects) == 0 {
		return ""
	}
	pattern, percent := retention.Scope(projects[0]), r.ApproveAbove(projects[0])
	// No narrower pattern matches names without a slash.
	if projects[0] == ProjectOf("") && slices.Contains(r.State.GetWaiting(), projects[0]) {
		pattern = policy.Everything
	}
	for _, project := range projects {
		percent = min(percent, r.ApproveAbove(project))
	}
	text := fmt.Sprintf("retention would delete more than %d %% of the tags of %s, "+
		"and is paused there until you run `pontoon retention run '%s'`",
		percent, strings.Join(projects, ", "), pattern)
	if len(projects) > 1 {
		text += ", and likewise for the others"
	}
	return text
}

// Runs lists the last thousand registry-wide retention runs and the last thousand within projects, newest first.
func (r Retention) Runs() ([]*metav1.Run, error) { return r.RunsIn(policy.Everything) }

// RunsIn is like Runs, but omits the runs within projects that the patterns do not lie in.
func (r Retention) RunsIn(patterns ...string) ([]*metav1.Run, error) {
	out := r.v.listRuns(rangeRun)
	if slices.Contains(patterns, policy.Everything) {
		out = append(out, r.v.listRuns(rangeProjectRun)...)
	} else {
		for _, project := range r.v.retentionProjects(patterns) {
			out = append(out, r.v.projectRuns(project)...)
		}
	}
	slices.SortFunc(out, func(a, b *metav1.Run) int { return cmp.Compare(b.GetBegun().GetIndex(), a.GetBegun().GetIndex()) })
	return out[:min(len(out), 2*runsKept)], r.v.err
}

// Run returns a retention run, or nil if it is no longer stored.
func (s Schedule) Run(id uint64) (*metav1.Run, error) {
	run, _ := s.v.retentionRun(id)
	return run, s.v.err
}

// Unfinished returns the ID of the schedule's last run if that run has not ended, and otherwise 0.
func (s Schedule) Unfinished() (uint64, error) {
	var runs []*metav1.Run
	if s.project == "" {
		runs = s.v.listRuns(rangeRun)
	} else {
		runs = s.v.projectRuns(s.project)
	}
	for _, run := range slices.Backward(runs) {
		if run.GetScheduled() {
			if run.GetEnded() != nil {
				break
			}
			return run.GetBegun().GetIndex(), s.v.err
		}
	}
	return 0, s.v.err
}

func (r *rows) listRuns(in byte) []*metav1.Run {
	out, _, _ := list(r, prefixKey(nil, in), nil, runsKept, func(rest, value []byte) (*metav1.Run, bool) { // the error is kept in rows.err
		row := &metav1.Run{}
		return row, r.decode(rest, value, row)
	})
	return out
}

// projectRuns returns the stored runs of a project, oldest first.
func (r *rows) projectRuns(project string) (out []*metav1.Run) {
	for _, id := range r.retentionStateOf(project).GetRunIds() {
		if row := (&metav1.Run{}); r.read(projectRunKey(id), row) {
			out = append(out, row)
		}
	}
	return out
}
