package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// planRows is the maximum number of tags in a plan. It also limits a run from the console, because the form carries
	// the tags.
	planRows = 500
	runRows  = 20
)

// showRetention shows the rules of a scope. For a whole project, that is the project's tab.
func (c *Console) showRetention(v *visit) error {
	pageScope, at := scope(v.query("repositories")), place{}
	if project, ok := strings.CutSuffix(pageScope.Text(), "/**"); ok {
		at, _ = c.projectPlace(v, project, "retention") // without a project, the page has no tabs
	}
	return c.renderRetention(v, pageScope, at)
}

// retentionSchedules are the schedules that apply to a page: the project's own, and the registry-wide one.
type retentionSchedules struct{ Project, Own, Registry string }

func schedulesOf(r *adminv1.GetRetentionResponse) retentionSchedules {
	if r.GetProject() == "" {
		return retentionSchedules{Registry: r.GetPolicy().GetSchedule()}
	}
	return retentionSchedules{r.GetProject(), r.GetPolicy().GetSchedule(), r.GetRegistryPolicy().GetSchedule()}
}

func (c *Console) renderRetention(v *visit, pageScope scope, at place) error {
	current, err := c.readRetention(v, policy.CommonProject(pageScope.Text()))
	if err != nil {
		return err
	}
	runs := slices.DeleteFunc(current.GetRuns(), func(r *adminv1.RetentionRun) bool {
		return !pageScope.touches([]string{r.GetRepositories()})
	})
	rules := slices.DeleteFunc(slices.Concat(current.GetRegistryPolicy().GetRules(), current.GetPolicy().GetRules()),
		func(r *metav1.RetentionRule) bool { return !pageScope.touches(r.GetRepositories()) })
	views := ruleViews(rules...)
	for i := range views {
		views[i].ReadOnly = slices.Contains(current.GetReadOnlyRules(), views[i].FullName())
	}
	scheduleSource := v.addSources(views, objectRef{retentionScheduleKind, cmp.Or(current.GetProject(), meta.EachProject)})
	return v.render("action_retention", struct {
		At          place
		Scope       scope
		Schedules   retentionSchedules
		Waiting     string
		Rules       []ruleView
		Runs        []*adminv1.RetentionRun
		Permissions verbs
		// Partial is true if rules that the visitor cannot see may also apply.
		Partial, MaySchedule bool
		ScheduleSource       source
	}{
		at,
		pageScope,
		schedulesOf(current),
		current.GetWaiting(),
		views,
		runs[:min(len(runs), runRows)],
		c.verbsOn(v, pageScope.Pattern()),
		!c.verbsOn(v, policy.Everything).Has("review"),
		current.GetProject() != "" && !at.readOnly() && scheduleSource == "",
		scheduleSource,
	})
}

// addSources fills in the Source of each rule, and returns that of the schedule.
func (v *visit) addSources(rules []ruleView, schedule objectRef) source {
	var objects []objectRef
	for _, r := range rules {
		objects = append(objects, objectRef{retentionRuleKind, r.FullName()})
	}
	sources := v.sourcesOf(append(objects, schedule)...)
	for i, o := range objects {
		rules[i].Source = sources[o]
	}
	return sources[schedule]
}

// plan holds the first tags to delete, and a summary of all of them.
type plan struct {
	Rows    []*adminv1.Verdict
	Summary *adminv1.PlanSummary
}

// Truncated reports whether the plan deletes more than Rows lists.
func (p plan) Truncated() bool { return int64(len(p.Rows)) < p.Summary.GetRemoved() }

// RemovedTags returns how many tags the plan removes, without the replaced images.
func (p plan) RemovedTags() int64 { return p.Summary.GetRemoved() - p.Summary.GetReplacedImages() }

// EncodedSummary encodes the summary for the form.
func (p plan) EncodedSummary() (string, error) {
	s := p.Summary
	text, err := protojson.Marshal(&adminv1.PlanSummary{
		ClusterId:    s.GetClusterId(),
		Index:        s.GetIndex(),
		Repositories: s.GetRepositories(),
		Era:          s.GetEra(),
	})
	return string(text), err
}

// EncodedRows encodes the rows for the form.
func (p plan) EncodedRows() string {
	var lines []string
	for _, r := range p.Rows {
		lines = append(lines, fmt.Sprint(r.GetRepository(), " ", r.GetTag(), " ", r.GetDigest(), " ", r.GetRevision()))
	}
	return strings.Join(lines, " ")
}

// parsePlan decodes the output of EncodedSummary and EncodedRows. The input need not be trusted, because the API evaluates
// each tag again.
func parsePlan(v *visit) (*adminv1.ApplyRetentionRequest, error) {
	const wordsOfRow = 4
	req, words := &adminv1.ApplyRetentionRequest{Plan: &adminv1.PlanSummary{}}, strings.Fields(v.form("tags"))
	if protojson.Unmarshal([]byte(v.form("plan")), req.GetPlan()) != nil || len(words)%wordsOfRow != 0 || len(words) > planRows*wordsOfRow {
		return nil, badRequest("act.bad.index")
	}
	req.Plan.Once = nil
	for row := range slices.Chunk(words, wordsOfRow) {
		revision, err := parseIndex(row[3])
		if err != nil {
			return nil, err
		}
		req.Verdicts = append(req.Verdicts, &adminv1.Verdict{
			Repository: row[0],
			Tag:        row[1],
			Digest:     row[2],
			Revision:   revision,
			Remove:     true,
		})
	}
	return req, nil
}

// makePlan evaluates the rules of a request, or the current rules if it has none. It keeps at most the given number of rows.
func (c *Console) makePlan(v *visit, req *adminv1.PlanRetentionRequest, rows int) (p plan, err error) {
	req.OnlyRemoved = true
	err = invokeStream(v, c.api.Retention.PlanRetention, req, func(m *adminv1.PlanRetentionResponse) bool {
		p.Rows, p.Summary = append(p.Rows, m.GetVerdicts()[:min(len(m.GetVerdicts()), rows-len(p.Rows))]...), m.GetSummary()
		return true
	})
	return p, err
}

func (c *Console) showPlan(v *visit) error {
	pageScope := scope(v.query("repositories"))
	p, err := c.makePlan(v, &adminv1.PlanRetentionRequest{Repositories: pageScope.Pattern()}, planRows)
	if project, ok := strings.CutSuffix(pageScope.Text(), "/**"); ok && notFound(err) {
		_, err = c.projectPlace(v, project, "retention") // a project without repositories has an empty plan
	}
	if err != nil {
		return err
	}
	current, err := c.readRetention(v, policy.CommonProject(pageScope.Text()))
	if err != nil {
		return err
	}
	return v.render("action_retention_plan", struct {
		Scope       scope
		Plan        plan
		Waiting     bool
		Permissions verbs
	}{pageScope, p, current.GetWaiting() != "" && p.Summary != nil, c.verbsOn(v, pageScope.Pattern())})
}

// runPlan deletes only tags that the page listed and that are unchanged since. Resubmitting the form deletes nothing.
func (c *Console) runPlan(v *visit) error {
	req, err := parsePlan(v)
	if err != nil {
		return err
	}
	res, err := invoke(v, c.api.Retention.ApplyRetention, req)
	if err != nil {
		return err
	}
	pageScope, run := scope(v.form("repositories")), fmt.Sprint(res.GetRun())
	if len(res.GetSpared()) > 0 {
		return v.render("action_retention_run", struct {
			Scope scope
			*adminv1.ApplyRetentionResponse
		}{pageScope, res})
	}
	flash := notice{Tone: good, Key: "act.run.done", Args: []string{run, fmt.Sprint(res.GetRemoved())}}
	if res.GetRemoved() > 0 {
		flash.Link, flash.LinkKey = link("/ui/restore", "run", run, "repositories", pageScope.Text()), "act.undo"
	}
	return v.redirectWith(link("/ui/retention", "repositories", pageScope.Text()), flash)
}
