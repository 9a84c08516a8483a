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

// planning is one call of PlanRetention.
type planning struct {
	*adminv1.PlanRetentionRequest
	in      selection
	rest    func() error
	summary *adminv1.PlanSummary
	system  *metav1.System
	// rules are those that the caller reviews, and what became of them. One that is about other repositories has no entry.
	rules map[string]*ruleCount
	// unmet are the exceptions of repositories that have matched none so far.
	unmet []exception
	// emptied are the repositories that lose all tags; unheld counts the tags that the trash will not take.
	emptied []string
	unheld  int
	pulls   bool
	lost    *metav1.Stamp
	// frozen is the first freeze that keeps a tag.
	frozen error
	// undated and unverified count the tags whose place among the newest is uncertain.
	undated, unverified int
}

// ruleCount is how many tags a rule names, and how many of these go.
type ruleCount struct {
	named, removed int
	// overruled names a rule that keeps a tag which this one deletes.
	overruled string
	// unmet are its exceptions of tags that have matched none so far.
	unmet []string
}

// exception is one pattern of a rule's except_repositories.
type exception struct {
	rule string
	selection
}

func (r retainer) PlanRetention(ctx context.Context, req *adminv1.PlanRetentionRequest, to *connect.ServerStream[adminv1.PlanRetentionResponse]) error {
	in, err := selectionOf(cmp.Or(req.GetRepositories(), policy.Everything))
	p := &planning{PlanRetentionRequest: req, in: in, rest: r.rest(ctx), rules: map[string]*ruleCount{}}
	for after, more := "", true; more && err == nil; more = after != "" {
		var page []meta.Judgement
		err = look(ctx, r.ledger, string(in), func(v sight) error {
			now, err := p.begin(v)
			if err == nil {
				page, after, err = now.JudgeSome(string(in), after, p.rest)
			}
			return err
		})
		for i := 0; i < len(page) && err == nil; i++ {
			err = p.tell(page[i], to.Send)
		}
	}
	if err != nil {
		return err
	}
	if p.frozen != nil && p.GetOnce() != nil {
		if p.summary.GetRemoved() == 0 {
			return p.frozen
		}
		p.say("frozen tags are kept: %v", p.frozen)
	}
	p.warn()
	return to.Send(&adminv1.PlanRetentionResponse{Summary: p.summary})
}

// begin answers the rules by which a view is judged. The first view is the plan's.
func (p *planning) begin(v sight) (meta.Retention, error) {
	now, err := v.Retention()
	stored := now.Policy
	err = cmp.Or(err, v.CheckRuleVersion(p.GetPolicy().GetRules()...), v.CheckRuleVersion(p.GetOnce()))
	if err == nil && p.GetPolicy() != nil {
		v.window().restoreRetention(p.GetPolicy(), stored)
		now, err = now.With(p.GetPolicy(), v.rights)
	}
	if err == nil {
		now, err = now.Once(p.GetOnce())
	}
	if err != nil || p.summary != nil {
		return now, err
	}
	reviewed, planned, deletes := v.window(), windowOf([]string{string(p.in)}), false
	for _, rule := range now.Policy.GetRules() {
		if was, _ := find(stored.GetRules(), rule.GetName()); proto.Equal(was, rule) { // a new rule is checked as it was typed
			rule = reviewed.showRetentionRule(rule)
		}
		p.watch(rule)
		deletes = deletes || (rule.DeleteAfter != nil || rule.DeleteReplaced != nil) && planned.touches(rule.GetRepositories())
	}
	p.system, err = v.System()
	p.summary = &adminv1.PlanSummary{ClusterId: p.system.GetClusterId(), Index: v.Index(), Repositories: string(p.in), Era: now.Era(), Once: p.GetOnce()}
	if missing := p.in.found(v.View); p.GetPolicy() != nil && meta.KindOf(missing) == metav1.Kind_KIND_UNKNOWN {
		p.say("%v", missing) // rules may be set before their repositories are there
	} else {
		err = cmp.Or(err, missing)
	}
	p.lost = now.State.GetPullsLost()
	if !deletes {
		p.say("no rule deletes tags, so all tags are kept")
	}
	if doubt := now.Doubt(); doubt != nil && p.GetOnce() == nil {
		p.say("%v", doubt)
	}
	return now, err
}

// watch notes what of a rule the plan sees whole, and so can tell to match nothing.
func (p *planning) watch(rule *metav1.RetentionRule) {
	within := !slices.ContainsFunc(rule.GetRepositories(), func(pattern string) bool { return !p.in.has(pattern) })
	if within {
		p.rules[rule.GetName()] = &ruleCount{unmet: slices.Clone(rule.GetExceptTags())}
	}
	for _, pattern := range rule.GetExceptRepositories() {
		if within || p.in.has(pattern) {
			p.unmet = append(p.unmet, exception{rule.GetName(), selection(pattern)})
		}
	}
}

func (p *planning) say(format string, args ...any) {
	p.summary.Warnings = append(p.summary.Warnings, fmt.Sprintf(format, args...))
}

// tell sends and counts the verdicts about one repository.
func (p *planning) tell(j meta.Judgement, send func(*adminv1.PlanRetentionResponse) error) error {
	p.unmet = slices.DeleteFunc(p.unmet, func(e exception) bool { return e.has(j.Repository) })
	before := p.removedTags()
	out := &adminv1.PlanRetentionResponse{}
	for some := range slices.Chunk(j.Verdicts, pageBound/4) {
		out.Verdicts = out.Verdicts[:0]
		for _, v := range some {
			if p.count(j, v); v.Remove || !p.GetOnlyRemoved() {
				out.Verdicts = append(out.Verdicts, &adminv1.Verdict{
					Repository: j.Repository, Tag: v.Name, Digest: meta.Digest(v.Image).String(), Revision: v.Revision,
					Remove: v.Remove, Rule: v.Rule, Reason: v.Reason, Pushed: timestamppb.New(time.Unix(0, v.WallTime)),
				})
			}
		}
		if err := cmp.Or(send(out), p.rest()); err != nil {
			return err
		}
	}
	if n := p.removedTags() - before; n > 0 && n == int64(j.Tags) {
		p.emptied = append(p.emptied, j.Repository)
	}
	p.frozen = cmp.Or(p.frozen, j.Frozen)
	p.pulls = p.pulls || slices.ContainsFunc(j.Rules, retention.AsksPulls)
	return nil
}

func (p *planning) count(j meta.Judgement, v *meta.Verdict) {
	if meta.NamesReplacedImage(v.Name) {
		p.countReplaced(j, v)
		return
	}
	if p.summary.Tags++; v.Remove {
		if p.summary.Removed++; meta.Window(p.system, j.Repository, v.Name) == 0 {
			p.unheld++
		}
	}
	if (v.Undated || v.Unverified) && slices.ContainsFunc(j.Rules, func(r *metav1.RetentionRule) bool { return r.GetKeepNewest() > 0 && retention.Names(r, v.Name) }) {
		if v.Undated {
			p.undated++
		} else {
			p.unverified++
		}
	}
	for _, rule := range j.Rules {
		c := p.rules[rule.GetName()]
		if c == nil {
			continue
		}
		if !retention.Names(rule, v.Name) {
			c.unmet = slices.DeleteFunc(c.unmet, func(pattern string) bool { return policy.MatchesTag([]string{pattern}, v.Name) })
			continue
		}
		if c.named++; v.Remove {
			c.removed++
		} else if rule.DeleteAfter != nil && v.Rule != rule.GetName() {
			c.overruled = cmp.Or(c.overruled, v.Rule)
		}
	}
}

// warn says what looks like a mistake.
func (p *planning) warn() {
	for _, name := range slices.Sorted(maps.Keys(p.rules)) {
		if c := p.rules[name]; c.named == 0 {
			p.say("rule %s matches no tag", name)
		} else if c.removed == 0 && c.overruled != "" {
			p.say("rule %s deletes nothing: rule %s keeps the tags that it matches, and keep rules override delete rules", name, c.overruled)
		} else if p.GetOnce() == nil { // a rule for one run gets no verdict on what it excepts
			for _, pattern := range c.unmet {
				p.say("rule %s: its exception %s matches no tag", name, pattern)
			}
		}
	}
	for _, e := range p.unmet {
		p.say("rule %s: its exception %s matches no repository in %s", e.rule, e.selection, p.in)
	}
	if n := len(p.emptied); n > namedBound {
		p.say("no tag remains in %s and %d more", strings.Join(p.emptied[:namedBound], ", "), n-namedBound)
	} else if n > 0 {
		p.say("no tag remains in %s", strings.Join(p.emptied, ", "))
	}
	if p.undated > 0 {
		p.say("keep.newest keeps all tags whose push time is unknown (%d): they were imported, mirrored or cached without one. "+
			"To remove them, use a rule without keep.newest", p.undated)
	}
	if p.unverified > 0 {
		p.say("keep.newest may keep more tags than it names, because some push times are unverified (%d): "+
			"give the login of the mirror or import the permission to delete, and run the mirror", p.unverified)
	}
	if p.unheld > 0 {
		p.say("%d of the deletions cannot be undone: trash.keep is 0 for them", p.unheld)
	}
	if p.pulls && p.lost != nil {
		p.say("pull counts may have been lost up to %s: all images that existed then count as pulled at that time", wall(p.lost).AsTime().Format(time.RFC3339))
	}
}
