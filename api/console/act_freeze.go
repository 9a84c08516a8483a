package console

import (
	"net/url"
	"slices"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (c *Console) showFreezes(v *visit) error {
	in := v.query("repositories")
	return c.renderFreezes(v, url.Values{"scope": {in}, "repositories": {in}, "for": {"24h"}}, nil)
}

func (c *Console) renderFreezes(v *visit, form url.Values, why error) error {
	now, err := ask(v, c.calls.Care.ListFreezes, &adminv1.ListFreezesRequest{})
	if err != nil {
		return err
	}
	in := scope(form.Get("scope"))
	p := struct {
		Scope   scope
		Rows    []*adminv1.Freeze
		Fields  formFields
		Problem *problem
		Verbs   verbs
	}{
		in, slices.DeleteFunc(now.GetFreezes(), func(f *adminv1.Freeze) bool { return !in.touches([]string{f.GetRepositories()}) }),
		filled(form, formField{Name: "repositories", Key: "pattern", Required: true}, formField{Name: "reason", Key: "reason", Required: true},
			spanField("for", "1h", "4h", "24h", "168h", "720h")),
		v.problem(why), c.verbsOn(v, in.Text()),
	}
	return v.renderAs(statusOfForm(p.Problem), "act-freeze", p)
}

// freeze replaces the visitor's freeze of the pattern, so a form that is sent again only counts the time from then.
func (c *Console) freeze(v *visit) error {
	ttl, err := spanIn(v.form("for"))
	if err != nil || ttl == nil { // without one the call would thaw
		return badRequest("act.bad.span")
	}
	pattern := v.form("repositories")
	res, err := ask(v, c.calls.Care.SetFreeze, &adminv1.SetFreezeRequest{Repositories: pattern, Reason: v.form("reason"), Ttl: ttl})
	if refused(err) {
		return c.renderFreezes(v, v.r.PostForm, err)
	}
	if err != nil {
		return err
	}
	told := notice{Tone: good, Key: "act.freeze.done", Args: []string{pattern}}
	if len(res.GetWarnings()) > 0 {
		told.Tone, told.Key = warn, "act.freeze.unmatched"
	}
	return v.done(link("/ui/freeze", "repositories", pattern), told)
}

// thaw leaves a freeze alone that was set after the page was shown.
func (c *Console) thaw(v *visit) error {
	seen, err := indexIn(v.form("seen"))
	if err != nil {
		return err
	}
	now, err := ask(v, c.calls.Care.ListFreezes, &adminv1.ListFreezesRequest{})
	if err != nil {
		return err
	}
	pattern, back := v.form("repositories"), link("/ui/freeze", "repositories", v.form("scope"))
	same := slices.DeleteFunc(now.GetFreezes(), func(f *adminv1.Freeze) bool { return f.GetRepositories() != pattern })
	told := notice{Tone: good, Key: "act.thaw.done", Args: []string{pattern}}
	switch {
	case len(same) == 0:
		told.Tone, told.Key = info, "act.thaw.already"
	case !slices.ContainsFunc(same, func(f *adminv1.Freeze) bool { return f.GetSet().GetIndex() == seen }):
		told = notice{Tone: warn, Key: "act.changed"}
	default:
		res, err := ask(v, c.calls.Care.SetFreeze, &adminv1.SetFreezeRequest{Repositories: pattern})
		if err != nil {
			return err
		}
		if len(res.GetFreezes()) > 0 {
			told.Tone, told.Key = warn, "act.thaw.others"
		}
	}
	return v.done(back, told)
}
