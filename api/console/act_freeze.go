package console

import (
	"net/url"
	"slices"

	"connectrpc.com/connect"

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

// freeze replaces only a freeze that its page has listed: not a colleague's of a moment ago, nor its own when it is sent again.
func (c *Console) freeze(v *visit) error {
	if err := c.spellProjects(v, v.r.PostForm, "repositories"); err != nil {
		return c.renderFreezes(v, v.r.PostForm, err)
	}
	ttl, err := spanIn(v.form("for"))
	if err != nil || ttl == nil { // without one the call would thaw
		return badRequest("act.bad.span")
	}
	pattern, seen := v.form("repositories"), []uint64{0}
	for _, text := range v.r.PostForm["seen:"+pattern] {
		index, err := seenIn(text)
		if err != nil {
			return err
		}
		seen = append(seen, index)
	}
	back := link("/ui/freeze", "repositories", pattern)
	res, err := ask(v, c.calls.Care.SetFreeze, &adminv1.SetFreezeRequest{Repositories: pattern, Reason: v.form("reason"), Ttl: ttl, Seen: seen})
	if answered(err, connect.CodeAborted) {
		return v.done(back, notice{Tone: warn, Key: "act.freeze.already", Args: []string{pattern}})
	}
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
	return v.done(back, told)
}

// thaw ends the freeze of its row, and no other of that pattern.
func (c *Console) thaw(v *visit) error {
	seen, err := seenIn(v.form("seen"))
	if err != nil {
		return err
	}
	pattern := v.form("repositories")
	res, err := ask(v, c.calls.Care.SetFreeze, &adminv1.SetFreezeRequest{Repositories: pattern, Seen: []uint64{seen}})
	told := notice{Tone: good, Key: "act.thaw.done", Args: []string{pattern}}
	switch {
	case notFound(err):
		told.Tone, told.Key = warn, "act.thaw.already"
	case err != nil:
		return err
	case len(res.GetFreezes()) > 0:
		told.Tone, told.Key = warn, "act.thaw.others"
	}
	return v.done(link("/ui/freeze", "repositories", v.form("scope")), told)
}
