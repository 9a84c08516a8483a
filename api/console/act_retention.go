package console

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// planRows is how many tags a plan lists, and so how many one run from here removes: its form carries them.
	planRows = 500
	runRows  = 20
)

func (c *Console) showRetention(v *visit) error {
	now, err := ask(v, c.calls.Retention.GetRetention, &adminv1.GetRetentionRequest{})
	if err != nil {
		return err
	}
	in := scope(v.query("repositories"))
	runs := slices.DeleteFunc(now.GetRuns(), func(r *adminv1.RetentionRun) bool { return !in.touches([]string{r.GetRepositories()}) })
	rules := slices.DeleteFunc(now.GetPolicy().GetRules(), func(r *metav1.RetentionRule) bool { return !in.touches(r.GetRepositories()) })
	return v.render("act-retention", struct {
		Scope             scope
		Schedule, Waiting string
		Rules             []ruleView
		Runs              []*adminv1.RetentionRun
		Verbs             verbs
		// Partial says that there may be rules which hold here, and are not the visitor's to see.
		Partial bool
	}{
		in, now.GetPolicy().GetSchedule(), now.GetWaiting(), ruleViews(rules...), runs[:min(len(runs), runRows)], c.verbsOn(v, in.Pattern()),
		!c.verbsOn(v, policy.Everything).Has("review"),
	})
}

// plan is the first tags that go, and the summary of all.
type plan struct {
	Rows    []*adminv1.Verdict
	Summary *adminv1.PlanSummary
}

// Cut says that more go than are listed.
func (p plan) Cut() bool { return int64(len(p.Rows)) < p.Summary.GetRemoved() }

// RemovedTags returns how many tags the plan removes, without the replaced images.
func (p plan) RemovedTags() int64 { return p.Summary.GetRemoved() - p.Summary.GetReplacedImages() }

// Carried is the summary as the form has it.
func (p plan) Carried() (string, error) {
	s := p.Summary
	text, err := protojson.Marshal(&adminv1.PlanSummary{ClusterId: s.GetClusterId(), Index: s.GetIndex(), Repositories: s.GetRepositories(), Era: s.GetEra()})
	return string(text), err
}

// Lines are the rows as the form has them.
func (p plan) Lines() string {
	var lines []string
	for _, r := range p.Rows {
		lines = append(lines, fmt.Sprint(r.GetRepository(), " ", r.GetTag(), " ", r.GetDigest(), " ", r.GetRevision()))
	}
	return strings.Join(lines, " ")
}

// planIn reads what Carried and Lines wrote. It need not be trusted: the call judges each tag again.
func planIn(v *visit) (*adminv1.ApplyRetentionRequest, error) {
	const wordsOfRow = 4
	req, words := &adminv1.ApplyRetentionRequest{Plan: &adminv1.PlanSummary{}}, strings.Fields(v.form("tags"))
	if protojson.Unmarshal([]byte(v.form("plan")), req.GetPlan()) != nil || len(words)%wordsOfRow != 0 || len(words) > planRows*wordsOfRow {
		return nil, badRequest("act.bad.index")
	}
	req.Plan.Once = nil
	for row := range slices.Chunk(words, wordsOfRow) {
		revision, err := indexIn(row[3])
		if err != nil {
			return nil, err
		}
		req.Verdicts = append(req.Verdicts, &adminv1.Verdict{Repository: row[0], Tag: row[1], Digest: row[2], Revision: revision, Remove: true})
	}
	return req, nil
}

// makePlan judges by the present rules, or by those that are given. It keeps at most so many rows.
func (c *Console) makePlan(v *visit, pattern string, rules *metav1.RetentionPolicy, rows int) (p plan, err error) {
	req := &adminv1.PlanRetentionRequest{Repositories: pattern, Policy: rules, OnlyRemoved: true}
	err = each(v, c.calls.Retention.PlanRetention, req, func(m *adminv1.PlanRetentionResponse) bool {
		p.Rows, p.Summary = append(p.Rows, m.GetVerdicts()[:min(len(m.GetVerdicts()), rows-len(p.Rows))]...), m.GetSummary()
		return true
	})
	return p, err
}

func (c *Console) showPlan(v *visit) error {
	in := scope(v.query("repositories"))
	p, err := c.makePlan(v, in.Pattern(), nil, planRows)
	if err != nil {
		return err
	}
	now, err := ask(v, c.calls.Retention.GetRetention, &adminv1.GetRetentionRequest{})
	if err != nil {
		return err
	}
	return v.render("act-plan", struct {
		Scope   scope
		Plan    plan
		Waiting bool
		Verbs   verbs
	}{in, p, now.GetWaiting() != "", c.verbsOn(v, in.Pattern())})
}

// runPlan removes no tag that its page did not list, and none that was written since: sent again, it removes nothing.
func (c *Console) runPlan(v *visit) error {
	req, err := planIn(v)
	if err != nil {
		return err
	}
	res, err := ask(v, c.calls.Retention.ApplyRetention, req)
	if err != nil {
		return err
	}
	in, run := scope(v.form("repositories")), fmt.Sprint(res.GetRun())
	if len(res.GetSpared()) > 0 {
		return v.render("act-run", struct {
			Scope scope
			*adminv1.ApplyRetentionResponse
		}{in, res})
	}
	told := notice{Tone: good, Key: "act.run.done", Args: []string{run, fmt.Sprint(res.GetRemoved())}}
	if res.GetRemoved() > 0 {
		told.Link, told.LinkKey = link("/ui/restore", "run", run, "repositories", in.Text()), "act.undo"
	}
	return v.done(link("/ui/retention", "repositories", in.Text()), told)
}
