package console

import (
	"strings"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const renamePath, aliasPath = "/ui/rename", "/ui/alias"

// rename asks for a new name, and then shows the preview with the form that starts the rename. During a rename, it shows the progress.
func (c *Console) rename(v *visit, _ place) (*page, error) {
	from, to := v.query("repository"), v.query("to")
	state, err := invoke(v, c.api.Rename.GetRename, &adminv1.GetRenameRequest{Repository: from})
	switch {
	case err != nil:
		return nil, err
	case state.GetAlias() != nil:
		return nil, v.redirect(link(aliasPath, "repository", from))
	case state.GetRename().GetState() == "copying":
		return c.renameProgress(v, from, state.GetRename()), nil
	}
	failure := state.GetRename().GetFailure()
	aliases := each(state.GetFormerNames(), func(a *adminv1.RepositoryAlias) element {
		return anchor(link(aliasPath, "repository", a.GetName()), code(a.GetName()))
	})
	p := &page{Title: v.text("rename.title"), Help: tr("rename.help", anchor(homeOf(from), code(from))), Body: []element{
		when(failure != "" && to == "", note(bad, tr("rename.failed", english(failure)))),
		when(len(aliases) > 0, paragraph(tr("rename.former", group(aliases)))),
		v.filters("preview-rename", "rename.preview",
			formField{Name: "repository", Kind: hiddenField}, formField{Name: "to", Key: "rename.to", Required: true}),
	}}
	if to == "" {
		return p, nil
	}
	res, err := invoke(v, c.api.Rename.RenameRepository, &adminv1.RenameRepositoryRequest{Repository: from, NewName: to, DryRun: true})
	if isRejection(err) {
		failure := v.problem(err)
		p.Body = append(p.Body, failure)
		return nil, p.render(v, place{}, failure)
	}
	preview, seen := renamePreview(res.GetPreview())
	start := &inputForm{ID: "rename", Key: "rename.do", Seen: seen, Cancel: link(renamePath, "repository", from), Do: func() error {
		if _, err := invoke(v, c.api.Rename.RenameRepository, &adminv1.RenameRepositoryRequest{Repository: from, NewName: to}); err != nil {
			return err
		}
		return v.redirect(link(renamePath, "repository", from))
	}}
	// The preview has no name field, because the form would ignore an edit of it.
	return &page{Title: p.Title, Help: tr("rename.confirm", code(from), code(to)), Body: []element{preview, start}}, err
}

// renamePreview returns the effects of a rename, and their fingerprint.
func renamePreview(p *adminv1.RenamePreview) (_ element, seen string) {
	// Each count depends on how far the comparison got within its time limit.
	mayDeny := p.GetPulls().GetDenied()+p.GetPulls().GetPending()+p.GetPulls().GetUnchecked() > 0
	seen = fingerprint(p.GetExpiringCount(), p.GetExpiring(), mayDeny)
	access := &table{Key: "rename.access", Empty: "rename.access.same", Columns: []column{
		{Key: "act.name", Text: true}, {Key: "rename.gains", Text: true}, {Key: "rename.loses", Text: true},
	}}
	for _, c := range p.GetAccess() {
		seen = fingerprint(seen, c.GetSubject(), c.GetGained(), c.GetLost())
		access.add(c.GetSubject(), []element{plain(c.GetSubject()), code(c.GetGained()...), code(c.GetLost()...)})
	}
	all := group{
		paragraph(tr("rename.size", number(p.GetTags()), number(p.GetManifests()))),
		section{Title: tr("rename.access"), Body: []element{access}},
		when(p.GetExpiringCount() > 0, note(warn, tr("rename.expiring", number(p.GetExpiringCount()), code(p.GetExpiring()...)))),
	}
	for _, m := range p.GetMatches() {
		key := "rename.stops"
		if m.GetStarts() {
			key = "rename.starts"
		}
		seen = fingerprint(seen, key, m.GetKind(), m.GetName())
		all = append(all, note(warn, tr(key, tr("rename.kind."+strings.ReplaceAll(m.GetKind(), " ", "_")), code(m.GetName()))))
	}
	return append(all, warnings(p.GetPulls().GetSummary()), warnings(p.GetWarnings())), seen
}

func (c *Console) renameProgress(v *visit, from string, r *adminv1.RenameProgress) *page {
	cancel := &inputForm{ID: "cancel-rename", Key: "rename.cancel", Danger: true, Seen: fingerprint(r.GetId()), Do: func() error {
		if _, err := invoke(v, c.api.Rename.CancelRename, &adminv1.CancelRenameRequest{Repository: from, Id: r.GetId()}); err != nil {
			return err
		}
		return v.done(homeOf(from), "rename.canceled", from)
	}}
	return &page{
		Title: v.text("rename.title"), Help: tr("rename.running", code(from)),
		Actions: []action{{Key: "cluster.again", Href: link(renamePath, "repository", from), Primary: true}},
		Body: []element{facts{
			{"rename.to", code(r.GetNewName())},
			{"rename.progress", group{meter(r.GetCopied(), r.GetTotal()), tr("rename.count", number(r.GetCopied()), number(r.GetTotal()))}},
			{"rename.waiting", code(r.GetWaitingFor())},
		}, cancel},
	}
}

// isAlias reports whether a page failed with cause because its repository was renamed, and the visitor may know that.
func (c *Console) isAlias(v *visit, name string, cause error) bool {
	if !hasCode(cause, connect.CodeNotFound, connect.CodePermissionDenied, connect.CodeUnauthenticated) {
		return false
	}
	res, _ := invoke(v, c.api.Rename.GetRename, &adminv1.GetRenameRequest{Repository: name}) // the caller reports cause
	return res.GetAlias() != nil
}

// alias is the page of a repository's old name.
func (c *Console) alias(v *visit, _ place) (*page, error) {
	name := v.query("repository")
	res, err := invoke(v, c.api.Rename.GetRename, &adminv1.GetRenameRequest{Repository: name})
	a := res.GetAlias()
	switch {
	case err != nil:
		return nil, err
	case a == nil:
		return nil, renderMissing(v, "look.missing.repository", name)
	}
	p := &page{Title: name, Help: tr("alias.hidden"), Body: []element{facts{
		{"alias.created", dated(a.GetCreated())},
		{"alias.pulls", number(a.GetPulls())},
		{"alias.used", when(a.GetLastUsed() != nil, ago(a.GetLastUsed()))},
	}}}
	if a.GetTarget() != "" {
		p.Help = tr("alias.help", anchor(homeOf(a.GetTarget()), code(a.GetTarget())))
		p.Actions = []action{{Key: "alias.open", Href: homeOf(a.GetTarget()), Primary: true}}
	}
	remove := &inputForm{ID: "delete-alias", Key: "alias.delete", Danger: true, Confirm: name, Do: func() error {
		if _, err := invoke(v, c.api.Rename.RemoveAlias, &adminv1.RemoveAliasRequest{Repository: name}); err != nil {
			return err
		}
		return v.done(homeOf(a.GetTarget()), "alias.deleted", name)
	}}
	if c.verbsOn(v, name).Has("administer") {
		p.Body = append(p.Body, section{Title: tr("alias.delete.title"), Body: []element{paragraph(tr("alias.delete.help")), remove}})
	}
	return p, nil
}
