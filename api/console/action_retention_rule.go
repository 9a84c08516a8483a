package console

import (
	"cmp"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// effectRows is the maximum number of tags in the preview of a rule.
	effectRows = 20
	ruleDay    = float64(24 * time.Hour)
	// maxRuleDays is the maximum of an age field.
	maxRuleDays = 36500
)

// ruleView presents a retention rule to templates.
type ruleView struct {
	*metav1.RetentionRule
	Pushed, Pulled, After, ReplacedAfter time.Duration
	Deletes, DeletesReplaced             bool
	Source                               source
	// ReadOnly is true if the visitor may not change the rule, even as an admin of its repositories.
	ReadOnly bool
}

// FullName returns the name that identifies the rule in links.
func (r ruleView) FullName() string { return retention.FullName(r.RetentionRule) }

// onlyKeeps reports whether a rule keeps some of its tags, and does not delete the others.
func onlyKeeps(r *metav1.RetentionRule) bool {
	return r.DeleteAfter == nil && !r.GetKeepAlways() &&
		max(r.GetKeepPushed(), r.GetKeepPulled(), int64(r.GetKeepNewest()), int64(r.GetKeepLastPulled())) > 0
}

func ruleViews(rules ...*metav1.RetentionRule) (out []ruleView) {
	for _, r := range rules {
		if r != nil {
			out = append(out, ruleView{
				RetentionRule: r, Pushed: time.Duration(r.GetKeepPushed()), Pulled: time.Duration(r.GetKeepPulled()),
				After: time.Duration(r.GetDeleteAfter()), Deletes: r.DeleteAfter != nil,
				ReplacedAfter: time.Duration(r.GetDeleteReplaced()), DeletesReplaced: r.DeleteReplaced != nil,
			})
		}
	}
	return out
}

// formOfRule is the inverse of parseRule.
func formOfRule(r *metav1.RetentionRule) url.Values {
	form := url.Values{}
	set := func(name, value string, given bool) {
		if given {
			form.Set(name, value)
		}
	}
	days := func(n int64) string { return strconv.FormatFloat(float64(n)/ruleDay, 'f', -1, 64) }
	form.Set("name", r.GetName())
	form.Set("patterns", strings.Join(r.GetRepositories(), ", "))
	form.Set("except_patterns", strings.Join(r.GetExceptRepositories(), ", "))
	form.Set("tags", strings.Join(r.GetTags(), ", "))
	form.Set("except_tags", strings.Join(r.GetExceptTags(), ", "))
	set("always", "on", r.GetKeepAlways())
	set("keep_only", "on", onlyKeeps(r))
	set("count_images", "on", r.GetCountImages())
	set("newest", strconv.Itoa(int(r.GetKeepNewest())), r.GetKeepNewest() > 0)
	set("last_pulled", strconv.Itoa(int(r.GetKeepLastPulled())), r.GetKeepLastPulled() > 0)
	set("pushed", days(r.GetKeepPushed()), r.GetKeepPushed() > 0)
	set("pulled", days(r.GetKeepPulled()), r.GetKeepPulled() > 0)
	set("after", days(r.GetDeleteAfter()), r.DeleteAfter != nil)
	set("replaced", days(r.GetDeleteReplaced()), r.DeleteReplaced != nil)
	return form
}

// parseRule builds a rule from form fields. It validates the numbers, and the API validates the rest.
func parseRule(get func(string) string) (r *metav1.RetentionRule, err error) {
	number := func(name string) float64 {
		n, bad := strconv.ParseFloat(cmp.Or(get(name), "0"), 64)
		if bad != nil || !(n >= 0 && n <= math.MaxInt32) {
			err = badRequest("act.bad.number", get(name))
			return 0
		}
		return n
	}
	count := func(name string) int32 {
		n := number(name)
		if n != math.Trunc(n) {
			err = badRequest("act.bad.number", get(name))
		}
		return int32(n)
	}
	age := func(name string) int64 {
		days := number(name)
		if days > maxRuleDays {
			err = badRequest("act.bad.number", get(name))
			return 0
		}
		return int64(time.Duration(days * ruleDay).Round(time.Millisecond))
	}
	r = &metav1.RetentionRule{
		Name:               get("name"),
		Repositories:       splitList(get("patterns")),
		ExceptRepositories: splitList(get("except_patterns")),
		Tags:               splitList(get("tags")),
		ExceptTags:         splitList(get("except_tags")),
		KeepAlways:         get("always") != "",
		CountImages:        get("count_images") != "",
		KeepNewest:         count("newest"),
		KeepLastPulled:     count("last_pulled"),
		KeepPushed:         age("pushed"),
		KeepPulled:         age("pulled"),
	}
	if get("after") != "" {
		r.DeleteAfter = new(age("after"))
	}
	if get("replaced") != "" {
		r.DeleteReplaced = new(age("replaced"))
	}
	if get("keep_only") != "" && r.DeleteAfter != nil {
		err = badRequest("retention.bad.keep_only")
	}
	return r, err
}

// rulePage is the form for one retention rule, and its preview.
type rulePage struct {
	Scope scope
	// Form holds the submitted values. The field "rule" names the rule to replace, or to delete if "remove" is set.
	Form             url.Values
	Revision         uint64
	OldRule, NewRule *metav1.RetentionRule
	Schedules        retentionSchedules
	// Plan is set once the change has been previewed.
	Plan                 *plan
	PlanProblem, Problem *problem
	Changed              bool
}

// Fields returns the main fields of the form.
func (p *rulePage) Fields() formFields {
	return filled(p.Form,
		formField{Name: "name", Key: "rule_name", Required: true}, formField{Name: "patterns", Key: "repositories", Required: true},
		formField{Name: "tags", Key: "tags", Required: true}, formField{Name: "newest", Key: "newest", Kind: "number"},
		formField{Name: "pulled", Key: "pulled", Kind: "number"}, formField{Name: "after", Key: "after", Kind: "number"},
		formField{Name: "keep_only", Key: "keep_only", Kind: "check"})
}

// AdvancedFields returns the rarely used fields.
func (p *rulePage) AdvancedFields() formFields {
	return filled(p.Form,
		formField{Name: "except_patterns", Key: "except_repositories"}, formField{Name: "except_tags", Key: "except_tags"},
		formField{Name: "pushed", Key: "pushed", Kind: "number"}, formField{Name: "last_pulled", Key: "last_pulled", Kind: "number"},
		formField{Name: "replaced", Key: "replaced", Kind: "number"},
		formField{Name: "count_images", Key: "count_images", Kind: "check"}, formField{Name: "always", Key: "always", Kind: "check"})
}

// Before returns the current rule, if it exists.
func (p *rulePage) Before() []ruleView { return ruleViews(p.OldRule) }

// After returns the new rule, unless the rule is being removed.
func (p *rulePage) After() []ruleView { return ruleViews(p.NewRule) }

// BackURL returns the URL of the rule list.
func (p *rulePage) BackURL() string { return link("/ui/retention", "repositories", p.Scope.Text()) }

// FormValues returns the form values of the previewed change, with the revision of the preview.
func (p *rulePage) FormValues() url.Values {
	form := url.Values{"remove": {"1"}}
	if p.NewRule != nil {
		form = formOfRule(p.NewRule)
	}
	form.Set("repositories", p.Scope.Text())
	form.Set("rule", p.Form.Get("rule"))
	form.Set("revision", strconv.FormatUint(p.Revision, 10))
	return form
}

// EditURL returns the URL of the form with its current values.
func (p *rulePage) EditURL() string { return "/ui/retention/rule?" + p.FormValues().Encode() }

// readRule returns the page for a form, and the policy that the rule belongs to without that rule.
func (c *Console) readRule(v *visit, form url.Values) (*rulePage, *metav1.RetentionPolicy, error) {
	name := form.Get("rule")
	project, _, _ := strings.Cut(name, "/")
	if name == "" {
		project = policy.CommonProject(splitList(cmp.Or(form.Get("patterns"), form.Get("repositories")))...)
	} else if project == name {
		project = ""
	}
	current, err := c.readRetention(v, project)
	if err != nil {
		return nil, nil, err
	}
	rest := cmp.Or(current.GetPolicy(), &metav1.RetentionPolicy{})
	p := &rulePage{Scope: scope(form.Get("repositories")), Form: form, Revision: current.GetRevision(), Schedules: schedulesOf(current)}
	p.Changed = form.Has("revision") && form.Get("revision") != strconv.FormatUint(p.Revision, 10)
	if i := slices.IndexFunc(rest.GetRules(), func(r *metav1.RetentionRule) bool { return retention.FullName(r) == name }); i >= 0 {
		p.OldRule = rest.GetRules()[i]
		rest.Rules = slices.Delete(rest.Rules, i, i+1)
	} else if v.r.Method == http.MethodGet && !strings.Contains(name, "/") { // a link with a plain name
		named := slices.DeleteFunc(slices.Clone(rest.GetRules()), func(r *metav1.RetentionRule) bool { return r.GetName() != name })
		if len(named) == 1 && retention.Project(named[0]) != "" {
			form.Set("rule", retention.FullName(named[0]))
			return c.readRule(v, form)
		}
	}
	selfService := slices.Sorted(slices.Values(current.GetSelfServiceRules())) // these stay, and could make the request too large
	// A rule with the entered name is sent, so that the API reports the duplicate instead of overwriting that rule.
	entered := retention.FullName(&metav1.RetentionRule{
		Name:         strings.TrimSpace(form.Get("name")),
		Repositories: splitList(form.Get("patterns")),
	})
	rest.Rules = slices.DeleteFunc(rest.Rules, func(r *metav1.RetentionRule) bool {
		_, found := slices.BinarySearch(selfService, retention.FullName(r))
		return found && retention.FullName(r) != entered
	})
	return p, rest, v.rejectManaged(objectRef{retentionRuleKind, retention.FullName(p.OldRule)})
}

func (c *Console) showRule(v *visit) error {
	p, rest, err := c.readRule(v, v.r.URL.Query())
	switch {
	case err != nil:
		return err
	case v.query("preview") != "" || v.query("remove") != "":
		return c.changeRule(v, p, rest, v.query, false)
	case !p.Form.Has("name"):
		p.Form = formOfRule(cmp.Or(p.OldRule, &metav1.RetentionRule{Repositories: splitList(p.Scope.Text()), Tags: []string{"*"}}))
		p.Form.Set("rule", retention.FullName(p.OldRule))
	}
	return v.render("action_retention_rule", p)
}

func (c *Console) saveRule(v *visit) error {
	p, rest, err := c.readRule(v, v.r.PostForm)
	if err != nil {
		return err
	}
	return c.changeRule(v, p, rest, v.form, p.Form.Has("revision") && !p.Changed)
}

// changeRule saves the rule if save is true, and otherwise previews what the new policy would delete.
func (c *Console) changeRule(v *visit, p *rulePage, next *metav1.RetentionPolicy, get func(string) string, save bool) (err error) {
	if get("remove") == "" {
		p.NewRule, err = parseRule(get)
		if err = cmp.Or(err, c.expandProjects(v, p.Form, "patterns")); err != nil {
			p.Problem = v.problem(err)
			return v.renderAs(p.Problem.Status, "action_retention_rule", p)
		}
		// "Keep the newest 5" means that the other tags are deleted. The preview shows that, and its form saves it explicitly.
		if v.r.Method == http.MethodGet && get("keep_only") == "" && onlyKeeps(p.NewRule) {
			p.NewRule.DeleteAfter = new(int64(0))
		}
	}
	unchanged := func(r *metav1.RetentionRule) bool { return proto.Equal(r, p.NewRule) }
	if unchanged(p.OldRule) || (p.OldRule == nil && slices.ContainsFunc(next.GetRules(), unchanged)) {
		return v.redirectWith(p.BackURL(), notice{Tone: info, Key: "act.rule.already"})
	}
	if p.OldRule != nil { // the API keeps rules that the visitor does not administer, so a rename would duplicate one
		req := &adminv1.SetRetentionRequest{Project: p.Schedules.Project, Policy: next, Revision: p.Revision, Preview: true}
		withoutRule, err := invoke(v, c.api.Retention.SetRetention, req)
		if err != nil {
			return err
		}
		if withoutRule.GetRevision() == p.Revision {
			return v.redirectWith(p.BackURL(), notice{Tone: bad, Key: "act.rule.foreign", Args: []string{p.OldRule.GetName()}})
		}
	}
	if p.NewRule != nil {
		next.Rules = append(next.Rules, p.NewRule)
	}
	_, err = invoke(v, c.api.Retention.SetRetention, &adminv1.SetRetentionRequest{
		Project:  p.Schedules.Project,
		Policy:   next,
		Revision: p.Revision,
		Preview:  !save,
	})
	switch {
	case isRejection(err) && p.NewRule != nil:
		p.Problem = v.problem(err)
		return v.renderAs(p.Problem.Status, "action_retention_rule", p)
	case err != nil:
		return err
	case save:
		return v.redirectWith(p.BackURL(), notice{Tone: good, Key: "act.rule.done"})
	}
	pattern := coveringPattern(slices.Concat(p.OldRule.GetRepositories(), p.NewRule.GetRepositories()))
	planRequest := &adminv1.PlanRetentionRequest{Repositories: pattern, Policy: next, Project: p.Schedules.Project}
	effect, err := c.makePlan(v, planRequest, effectRows)
	p.Plan, p.PlanProblem = &effect, v.problem(err)
	if p.Changed {
		return v.renderAs(http.StatusConflict, "action_retention_rule", p)
	}
	return v.render("action_retention_rule", p)
}

// coveringPattern returns one pattern that covers all patterns, which must not be empty.
func coveringPattern(patterns []string) string {
	project, _, _ := strings.Cut(patterns[0], "/")
	for _, candidate := range append(slices.Clone(patterns), project+"/**") {
		if !slices.ContainsFunc(patterns, func(p string) bool { return !policy.Covers([]string{candidate}, p) }) {
			return candidate
		}
	}
	return policy.Everything
}
