package console

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

type trashRow struct {
	Content content
	*adminv1.Value
}

// EndingKey returns the translation key for the way in which the value was removed.
func (r trashRow) EndingKey() string { return "act.ending." + strings.ReplaceAll(r.Ending, " ", "_") }

// RestoreURL returns the URL of the page that restores the row. Where a name was reused, the log index selects the repository.
func (r trashRow) RestoreURL() string {
	if r.GetNameReused() {
		return r.Content.PageURL("/ui/restore", "moment", strconv.FormatUint(r.GetEnded().GetIndex()-1, 10))
	}
	return r.Content.PageURL("/ui/restore")
}

func (c *Console) showTrash(v *visit) error {
	p := struct {
		Scope                scope
		Rows                 []trashRow
		Pager                pager
		CanRestore, CanEmpty bool
		Problem              *problem
	}{Scope: scope(v.query("repositories"))}
	req := &adminv1.ListTrashRequest{Repositories: p.Scope.Pattern(), PageSize: listRows, PageToken: v.query("page")}
	err := invokeStream(v, c.api.History.ListTrash, req, func(m *adminv1.ListTrashResponse) bool {
		for _, value := range m.GetValues() {
			p.Rows = append(p.Rows, trashRow{
				content{Repository: value.GetRepository(), Tag: value.GetTag(), Digest: value.GetDigest()},
				value,
			})
		}
		p.Pager = pagerOf(v, "", m.GetNextPageToken())
		return true
	})
	if isRejection(err) && c.meansProject(v, p.Scope.Text()) {
		return v.redirect(link("/ui/trash", "repositories", p.Scope.Text()+"/**"))
	}
	// Anonymous visitors are redirected to the login.
	if hasCode(err, connect.CodeInvalidArgument, connect.CodeNotFound) || (isRejection(err) && v.user.Name != "") {
		p.Problem = v.problem(err)
		return v.renderAs(p.Problem.Status, "action_trash", p)
	}
	if err != nil {
		return err
	}
	allowed := c.verbsOn(v, p.Scope.Pattern())
	p.CanRestore, p.CanEmpty = allowed.Has("push"), allowed.Has("administer") && allowed.Has("delete")
	if !p.CanRestore && strings.Contains(p.Scope.Pattern(), "*") { // the visitor may have permission in part of the scope
		p.CanRestore = c.verbsOn(v, "").Has("push")
	}
	return v.render("action_trash", p)
}

type emptyingPage struct {
	Scope scope
	// Warning is the translation key of the reason why a submitted form is shown again.
	Warning string
	*adminv1.EmptyTrashResponse
}

func (c *Console) showEmptying(v *visit) error {
	return c.renderEmptying(v, http.StatusOK, emptyingPage{Scope: scope(v.query("repositories"))})
}

func (c *Console) renderEmptying(v *visit, status int, p emptyingPage) (err error) {
	p.EmptyTrashResponse, err = invoke(v, c.api.History.EmptyTrash, &adminv1.EmptyTrashRequest{
		Repositories: p.Scope.Pattern(),
		Preview:      true,
	})
	if err != nil {
		return err
	}
	return v.renderAs(status, "action_trash_empty", p)
}

// doEmptying empties the trash, except for entries added since the preview. It does nothing if a removed freeze or new
// permissions would make it delete more than was previewed.
func (c *Console) doEmptying(v *visit) error {
	pageScope := scope(v.form("repositories"))
	seen, seenErr := parseSeenIndex(v.form("seen"))
	shown, err := parseIndex(v.form("values"))
	if err := cmp.Or(seenErr, err); err != nil {
		return err
	}
	if v.form("name") != pageScope.Pattern() {
		return c.renderEmptying(v, http.StatusUnprocessableEntity, emptyingPage{Scope: pageScope, Warning: "act.delete.mistyped"})
	}
	req := &adminv1.EmptyTrashRequest{Repositories: pageScope.Pattern(), Seen: seen, Preview: true}
	preview, err := invoke(v, c.api.History.EmptyTrash, req)
	if err != nil {
		return err
	}
	if uint64(preview.GetValues()) > shown {
		return c.renderEmptying(v, http.StatusConflict, emptyingPage{Scope: pageScope, Warning: "act.delete.changed"})
	}
	res, err := invoke(v, c.api.History.EmptyTrash, &adminv1.EmptyTrashRequest{Repositories: pageScope.Pattern(), Seen: seen})
	flash := notice{Tone: good, Key: "act.empty.done", Args: []string{strconv.FormatInt(res.GetValues(), 10)}}
	switch frozen, _, _ := strings.Cut(preview.GetErasure().GetRemains(), "\n"); {
	case frozen != "" && hasCode(err, connect.CodeFailedPrecondition): // the call empties the rest and then reports the frozen entries
		flash = notice{Tone: warn, Key: "act.empty.partly", Args: []string{frozen}}
	case err != nil:
		return err
	case res.GetValues() == 0:
		flash = notice{Tone: info, Key: "act.empty.already"}
	case res.GetErasure().GetRemains() != "":
		flash.Tone, flash.Key = warn, "act.empty.remains"
	}
	return v.redirectWith(link("/ui/trash", "repositories", pageScope.Text()), flash)
}
