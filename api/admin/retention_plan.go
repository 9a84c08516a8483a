package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// planCall is the state of one evaluation of retention rules, for PlanRetention or ApplyObjects.
type planCall struct {
	*adminv1.PlanRetentionRequest
	pattern  repoPattern
	throttle func() error
	summary  *adminv1.PlanSummary
	system   *metav1.System
	// unsaved is true if the rules are previewed before they are set.
	unsaved bool
	// rules has the counts of each rule whose repositories are all within the plan, and labels the names for warnings. The keys
	// are full names.
	rules  map[string]*ruleCount
	labels map[string]string
	// unmatched holds the repository exceptions that have matched no repository so far.
	unmatched []rulePattern
	// absent holds, for unsaved rules, the repository patterns that have matched no repository so far.
	absent []rulePattern
	// emptied lists the repositories that lose all tags. permanent counts the deletions that bypass the trash.
	emptied   []string
	permanent int
	usesPulls bool
	pullsLost *metav1.Stamp
	// frozen is the error of the first freeze that keeps a tag.
	frozen error
	// undated and unverified count the tags whose rank by push time is uncertain.
	undated, unverified int
	delayed             delayedDeletions
}

// delayedDeletions collects the tags and replaced images that only a grace period keeps.
type delayedDeletions struct {
	exampleList
	shortest int64
}

func (d *delayedDeletions) add(repository string, v *meta.Verdict) {
	if v.Delay == 0 {
		return
	}
	d.shortest = min(cmp.Or(d.shortest, v.Delay), v.Delay)
	d.addName(repository + ":" + v.Name)
}

func (d *delayedDeletions) warnings() []string {
	date := time.Now().Add(time.Duration(d.shortest)).UTC().Format(time.DateOnly)
	return d.describe("tags and images that only a grace period keeps, and that retention would delete from " + date)
}

// ruleCount counts the tags that a rule matches, and how many of them are deleted.
type ruleCount struct {
	matched, removed int
	// overruled is the name of a rule that keeps a tag which this rule would delete.
	overruled string
	// deletesLater is true if the rule matches a tag that is kept for now, but not by another rule.
	deletesLater bool
	// unmatched holds the rule's tag exceptions that have matched no tag so far.
	unmatched []string
}

// rulePattern is one pattern of a rule's repositories or except_repositories.
type rulePattern struct {
	rule string
	repoPattern
}

func (r retentionService) PlanRetention(
	ctx context.Context, req *adminv1.PlanRetentionRequest, to *connect.ServerStream[adminv1.PlanRetentionResponse],
) error {
	in, err := parsePattern(cmp.Or(req.GetRepositories(), retention.Scope(req.GetProject())))
	if err != nil {
		return err
	}
	view := func(fn func(callerView) error) error { return viewAsCaller(ctx, r.ledger, string(in), fn) }
	return newPlanCall(req, in, r.throttleIfLong(ctx)).run(view, to.Send)
}

func newPlanCall(req *adminv1.PlanRetentionRequest, in repoPattern, throttle func() error) *planCall {
	return &planCall{
		PlanRetentionRequest: req, pattern: in, throttle: throttle, unsaved: req.GetPolicy() != nil, rules: map[string]*ruleCount{},
	}
}

// run evaluates the rules, with one call of view for each page. It sends the verdicts, and then the summary.
func (p *planCall) run(view viewFunc, send func(*adminv1.PlanRetentionResponse) error) (err error) {
	for after, more := "", true; more && err == nil; more = after != "" {
		var page []meta.Judgement
		err = view(func(v callerView) error {
			now, err := p.rulesFor(v)
			if err == nil {
				page, after, err = now.JudgeSome(string(p.pattern), after, p.throttle)
			}
			return err
		})
		for i := 0; i < len(page) && err == nil; i++ {
			err = p.sendVerdicts(page[i], send)
		}
	}
	if err != nil {
		return err
	}
	if p.frozen != nil {
		if p.GetOnce() != nil && p.summary.GetRemoved() == 0 {
			return p.frozen
		}
		p.warnf("frozen tags are kept: %v", p.frozen)
	}
	p.addWarnings()
	return send(&adminv1.PlanRetentionResponse{Summary: p.summary})
}

// rulesFor returns the rules to evaluate in a view. The first call also initializes the plan's summary from that view.
func (p *planCall) rulesFor(v callerView) (meta.Retention, error) {
	current, err := v.Retention()
	stored := current
	if err == nil && p.GetPolicy() != nil {
		v.restoreHiddenExceptions(p.GetPolicy(), stored)
		current, err = current.WithProject(p.GetProject(), p.GetPolicy(), v.rights)
	}
	if err == nil {
		current, err = current.Once(p.GetOnce())
	}
	if err != nil || p.summary != nil {
		return current, err
	}
	deletes, err := p.trackRules(v.reviewScope(), stored, current)
	if err != nil {
		return current, err
	}
	p.system, err = v.System()
	p.summary = &adminv1.PlanSummary{
		ClusterId:    p.system.GetClusterId(),
		Index:        v.Index(),
		Repositories: string(p.pattern),
		Era:          current.Era(),
		Once:         p.GetOnce(),
	}
	if missing := p.pattern.checkMatches(v.View); p.unsaved && meta.KindOf(missing) == metav1.Kind_KIND_UNKNOWN {
		p.warnf("%v", missing) // rules may be set before their repositories exist
	} else {
		err = cmp.Or(err, missing)
	}
	p.pullsLost = current.State.GetPullsLost()
	if !deletes {
		p.warnf("no rule deletes tags, so all tags are kept")
	}
	if doubt := current.ScheduleFor(policy.CommonProject(string(p.pattern))).Doubt(); doubt != nil && p.GetOnce() == nil {
		p.warnf("%v", doubt)
	}
	return current, err
}

// trackRules starts counting for the rules that apply to the plan, and reports whether one of them deletes anything.
func (p *planCall) trackRules(reviewed reviewScope, stored, current meta.Retention) (deletes bool, err error) {
	before, readErr := stored.Rules(string(p.pattern))
	rules, err := current.Rules(string(p.pattern))
	planned, previous := newReviewScope([]string{string(p.pattern)}), map[string]*metav1.RetentionRule{}
	for _, rule := range before {
		previous[retention.FullName(rule)] = rule
	}
	rules = filter(rules, func(rule *metav1.RetentionRule) bool { return planned.overlaps(rule.GetRepositories()) })
	p.labels = retention.Labels(rules)
	for _, rule := range rules {
		if proto.Equal(previous[retention.FullName(rule)], rule) { // a new rule is checked as submitted
			rule = reviewed.showRetentionRule(rule)
		}
		p.trackRule(rule)
		deletes = deletes || rule.DeleteAfter != nil || rule.DeleteReplaced != nil
	}
	return deletes, cmp.Or(readErr, err)
}

// trackRule starts counting for the parts of a rule that lie entirely within the plan. Only those can be reported as
// matching nothing.
func (p *planCall) trackRule(rule *metav1.RetentionRule) {
	within := !slices.ContainsFunc(rule.GetRepositories(), func(pattern string) bool { return !p.pattern.covers(pattern) })
	if within {
		p.rules[retention.FullName(rule)] = &ruleCount{unmatched: slices.Clone(rule.GetExceptTags())}
	}
	for _, pattern := range rule.GetRepositories() {
		if p.unsaved && p.pattern.covers(pattern) && repoPattern(pattern) != p.pattern { // rulesFor checks the plan's own pattern
			p.absent = append(p.absent, rulePattern{p.labels[retention.FullName(rule)], repoPattern(pattern)})
		}
	}
	for _, pattern := range rule.GetExceptRepositories() {
		if within || p.pattern.covers(pattern) {
			p.unmatched = append(p.unmatched, rulePattern{p.labels[retention.FullName(rule)], repoPattern(pattern)})
		}
	}
}

func (p *planCall) warnf(format string, args ...any) {
	p.summary.Warnings = append(p.summary.Warnings, fmt.Sprintf(format, args...))
}

// sendVerdicts counts and sends the verdicts for one repository.
func (p *planCall) sendVerdicts(j meta.Judgement, send func(*adminv1.PlanRetentionResponse) error) error {
	matches := func(e rulePattern) bool { return e.covers(j.Repository) }
	p.unmatched, p.absent = slices.DeleteFunc(p.unmatched, matches), slices.DeleteFunc(p.absent, matches)
	before := p.removedTags()
	out := &adminv1.PlanRetentionResponse{}
	counts := mapped(j.Rules, func(rule *metav1.RetentionRule) *ruleCount { return p.rules[retention.FullName(rule)] })
	for chunk := range slices.Chunk(j.Verdicts, maxPageSize/4) {
		out.Verdicts = out.Verdicts[:0]
		for _, v := range chunk {
			p.count(j, counts, v)
			p.delayed.add(j.Repository, v)
			if v.Remove || !p.GetOnlyRemoved() {
				out.Verdicts = append(out.Verdicts, &adminv1.Verdict{
					Repository: j.Repository, Tag: v.Name, Digest: meta.Digest(v.Image).String(), Revision: v.Revision,
					Remove: v.Remove, Rule: v.Rule, Reason: v.Reason, Pushed: timestamppb.New(time.Unix(0, v.WallTime)),
				})
			}
		}
		if err := cmp.Or(send(out), p.throttle()); err != nil {
			return err
		}
	}
	if n := p.removedTags() - before; n > 0 && n == int64(j.Tags) {
		p.emptied = append(p.emptied, j.Repository)
	}
	p.frozen = cmp.Or(p.frozen, j.Frozen)
	p.usesPulls = p.usesPulls || slices.ContainsFunc(j.Rules, retention.AsksPulls)
	return nil
}

// count adds a verdict to the summary and to counts, which has the entry of p.rules for each of j.Rules.
func (p *planCall) count(j meta.Judgement, counts []*ruleCount, v *meta.Verdict) {
	if meta.NamesReplacedImage(v.Name) {
		p.countReplaced(j, v)
		return
	}
	p.summary.Tags++
	if v.Remove {
		p.summary.Removed++
		if meta.Window(p.system, j.Repository, v.Name) == 0 {
			p.permanent++
		}
	}
	keepsNewest := func(r *metav1.RetentionRule) bool { return r.GetKeepNewest() > 0 && retention.Names(r, v.Name) }
	if (v.Undated || v.Unverified) && slices.ContainsFunc(j.Rules, keepsNewest) {
		if v.Undated {
			p.undated++
		} else {
			p.unverified++
		}
	}
	for i, rule := range j.Rules {
		c := counts[i]
		if c == nil {
			continue
		}
		if !retention.Names(rule, v.Name) {
			c.unmatched = slices.DeleteFunc(c.unmatched, func(pattern string) bool { return policy.MatchesTag([]string{pattern}, v.Name) })
			continue
		}
		c.matched++
		switch {
		case v.Remove:
			c.removed++
		case v.Rule == "" || v.Rule == rule.GetName():
			c.deletesLater = true
		case rule.DeleteAfter != nil:
			c.overruled = cmp.Or(c.overruled, v.Rule)
		}
	}
}

// addWarnings adds warnings about likely mistakes to the summary.
func (p *planCall) addWarnings() {
	p.summary.Warnings = append(p.delayed.warnings(), p.summary.Warnings...)
	for _, full := range slices.SortedFunc(maps.Keys(p.rules), func(a, b string) int { return cmp.Compare(p.labels[a], p.labels[b]) }) {
		if name, c := p.labels[full], p.rules[full]; c.matched == 0 {
			p.warnf("rule %s matches no tag", name)
		} else if c.removed == 0 && c.overruled != "" && !c.deletesLater {
			p.warnf("rule %s deletes nothing: rule %s keeps the tags that it matches, and keep rules override delete rules",
				name, c.overruled)
		} else if p.GetOnce() == nil { // a one-off rule yields no verdicts for the tags that it excepts
			for _, pattern := range c.unmatched {
				p.warnf("rule %s: its exception %s matches no tag", name, pattern)
			}
		}
	}
	for _, e := range p.absent {
		p.warnf("rule %s: %s matches no repository", e.rule, e.repoPattern)
	}
	for _, e := range p.unmatched {
		p.warnf("rule %s: its exception %s matches no repository in %s", e.rule, e.repoPattern, p.pattern)
	}
	if n := len(p.emptied); n > maxNamesInMessage {
		p.warnf("no tag remains in %s and %d more", strings.Join(p.emptied[:maxNamesInMessage], ", "), n-maxNamesInMessage)
	} else if n > 0 {
		p.warnf("no tag remains in %s", strings.Join(p.emptied, ", "))
	}
	if p.undated > 0 {
		p.warnf("keep.newest keeps all tags whose push time is unknown (%d): they were imported, replicated or cached without one. "+
			"To remove them, use a rule without keep.newest", p.undated)
	}
	if p.unverified > 0 {
		p.warnf("keep.newest may keep more tags than it names, because some push times are unverified (%d): "+
			"give the login of the replication rule or import the permission to delete, and run the rule", p.unverified)
	}
	if p.permanent > 0 {
		p.warnf("%d of the deletions cannot be undone: trash.keep is 0 for them", p.permanent)
	}
	if p.usesPulls && p.pullsLost != nil {
		p.warnf("pull counts may have been lost up to %s: all images that existed then count as pulled at that time",
			stampTime(p.pullsLost).AsTime().Format(time.RFC3339))
	}
}
