package console

import (
	"net/url"
	"slices"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (c *Console) showFreezes(v *visit) error {
	repositories := v.query("repositories")
	return c.renderFreezes(v, url.Values{"scope": {repositories}, "repositories": {repositories}, "for": {"24h"}}, nil)
}

func (c *Console) renderFreezes(v *visit, form url.Values, cause error) error {
	current, err := invoke(v, c.api.Care.ListFreezes, &adminv1.ListFreezesRequest{})
	if err != nil {
		return err
	}
	pageScope := scope(form.Get("scope"))
	p := struct {
		Scope       scope
		Rows        []*adminv1.Freeze
		Fields      formFields
		Problem     *problem
		Permissions verbs
	}{
		pageScope,
		slices.DeleteFunc(current.GetFreezes(), func(f *adminv1.Freeze) bool { return !pageScope.touches([]string{f.GetRepositories()}) }),
		filled(form, formField{Name: "repositories", Key: "pattern", Required: true}, formField{
			Name:     "reason",
			Key:      "reason",
			Required: true,
		},
			spanField("for", "1h", "4h", "24h", "168h", "720h")),
		v.problem(cause),
		c.verbsOn(v, pageScope.Text()),
	}
	return v.renderAs(statusOfForm(p.Problem), "action_freeze", p)
}

// freeze creates a freeze. It replaces only a freeze that the page listed, so it overwrites neither another user's new
// freeze nor, on resubmission, its own.
func (c *Console) freeze(v *visit) error {
	if err := c.expandProjects(v, v.r.PostForm, "repositories"); err != nil {
		return c.renderFreezes(v, v.r.PostForm, err)
	}
	ttl, err := parseSpan(v.form("for"))
	if err != nil || ttl == nil { // without a TTL, the call would remove the freeze
		return badRequest("act.bad.span")
	}
	pattern, seen := v.form("repositories"), []uint64{0}
	for _, text := range v.r.PostForm["seen:"+pattern] {
		index, err := parseSeenIndex(text)
		if err != nil {
			return err
		}
		seen = append(seen, index)
	}
	back := link("/ui/freeze", "repositories", pattern)
	req := &adminv1.SetFreezeRequest{Repositories: pattern, Reason: v.form("reason"), Ttl: ttl, Seen: seen}
	res, err := invoke(v, c.api.Care.SetFreeze, req)
	if hasCode(err, connect.CodeAborted) {
		return v.redirectWith(back, notice{Tone: warn, Key: "act.freeze.already", Args: []string{pattern}})
	}
	if isRejection(err) {
		return c.renderFreezes(v, v.r.PostForm, err)
	}
	if err != nil {
		return err
	}
	flash := notice{Tone: good, Key: "act.freeze.done", Args: []string{pattern}}
	if len(res.GetWarnings()) > 0 {
		flash.Tone, flash.Key = warn, "act.freeze.unmatched"
	}
	return v.redirectWith(back, flash)
}

// thaw removes the selected freeze, but not other freezes with the same pattern.
func (c *Console) thaw(v *visit) error {
	seen, err := parseSeenIndex(v.form("seen"))
	if err != nil {
		return err
	}
	pattern := v.form("repositories")
	res, err := invoke(v, c.api.Care.SetFreeze, &adminv1.SetFreezeRequest{Repositories: pattern, Seen: []uint64{seen}})
	flash := notice{Tone: good, Key: "act.thaw.done", Args: []string{pattern}}
	switch {
	case notFound(err):
		flash.Tone, flash.Key = warn, "act.thaw.already"
	case err != nil:
		return err
	case len(res.GetFreezes()) > 0:
		flash.Tone, flash.Key = warn, "act.thaw.others"
	}
	return v.redirectWith(link("/ui/freeze", "repositories", v.form("scope")), flash)
}
