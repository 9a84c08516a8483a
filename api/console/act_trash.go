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
	What content
	*adminv1.Value
}

// How is the key of how the value ended.
func (r trashRow) How() string { return "act.ending." + strings.ReplaceAll(r.GetEnding(), " ", "_") }

// Restore returns the URL of the page that restores the row. Where a name was reused, the log index selects the repository.
func (r trashRow) Restore() string {
	if r.GetNameReused() {
		return r.What.At("/ui/restore", "moment", strconv.FormatUint(r.GetEnded().GetIndex()-1, 10))
	}
	return r.What.At("/ui/restore")
}

func (c *Console) showTrash(v *visit) error {
	p := struct {
		Scope             scope
		Rows              []trashRow
		Pager             pager
		Restores, Empties bool
		Problem           *problem
	}{Scope: scope(v.query("repositories"))}
	req := &adminv1.ListTrashRequest{Repositories: p.Scope.Pattern(), PageSize: listRows, PageToken: v.query("page")}
	err := each(v, c.calls.History.ListTrash, req, func(m *adminv1.ListTrashResponse) bool {
		for _, value := range m.GetValues() {
			p.Rows = append(p.Rows, trashRow{content{Repository: value.GetRepository(), Tag: value.GetTag(), Digest: value.GetDigest()}, value})
		}
		p.Pager = pagerOf(v, "", m.GetNextPageToken())
		return true
	})
	if refused(err) && c.meansProject(v, p.Scope.Text()) {
		return v.redirect(link("/ui/trash", "repositories", p.Scope.Text()+"/**"))
	}
	if answered(err, connect.CodeInvalidArgument, connect.CodeNotFound) || refused(err) && v.who.Name != "" { // strangers are sent to log in
		p.Problem = v.problem(err)
		return v.renderAs(p.Problem.Status, "act-trash", p)
	}
	if err != nil {
		return err
	}
	may := c.verbsOn(v, p.Scope.Pattern())
	p.Restores, p.Empties = may.Has("push"), may.Has("administer") && may.Has("delete")
	if !p.Restores && strings.Contains(p.Scope.Pattern(), "*") { // they may in a part of it
		p.Restores = c.verbsOn(v, "").Has("push")
	}
	return v.render("act-trash", p)
}

type emptyingPage struct {
	Scope scope
	// Warning is the key of why a form that was sent is shown again.
	Warning string
	*adminv1.EmptyTrashResponse
}

func (c *Console) showEmptying(v *visit) error {
	return c.renderEmptying(v, http.StatusOK, emptyingPage{Scope: scope(v.query("repositories"))})
}

func (c *Console) renderEmptying(v *visit, status int, p emptyingPage) (err error) {
	p.EmptyTrashResponse, err = ask(v, c.calls.History.EmptyTrash, &adminv1.EmptyTrashRequest{Repositories: p.Scope.Pattern(), Preview: true})
	if err != nil {
		return err
	}
	return v.renderAs(status, "act-empty", p)
}

// doEmptying leaves what has come into the trash since the preview. If a thaw or new rights have laid more open, it does nothing.
func (c *Console) doEmptying(v *visit) error {
	in := scope(v.form("repositories"))
	seen, seenErr := seenIn(v.form("seen"))
	shown, err := indexIn(v.form("values"))
	if err := cmp.Or(seenErr, err); err != nil {
		return err
	}
	if v.form("name") != in.Pattern() {
		return c.renderEmptying(v, http.StatusUnprocessableEntity, emptyingPage{Scope: in, Warning: "act.delete.mistyped"})
	}
	now, err := ask(v, c.calls.History.EmptyTrash, &adminv1.EmptyTrashRequest{Repositories: in.Pattern(), Seen: seen, Preview: true})
	if err != nil {
		return err
	}
	if uint64(now.GetValues()) > shown {
		return c.renderEmptying(v, http.StatusConflict, emptyingPage{Scope: in, Warning: "act.delete.changed"})
	}
	res, err := ask(v, c.calls.History.EmptyTrash, &adminv1.EmptyTrashRequest{Repositories: in.Pattern(), Seen: seen})
	told := notice{Tone: good, Key: "act.empty.done", Args: []string{strconv.FormatInt(res.GetValues(), 10)}}
	switch frozen := now.GetErasure().GetRemains(); {
	case frozen != "" && answered(err, connect.CodeFailedPrecondition): // the call says so of what it leaves, after doing the rest
		told = notice{Tone: warn, Key: "act.empty.partly", Args: []string{frozen}}
	case err != nil:
		return err
	case res.GetValues() == 0:
		told = notice{Tone: info, Key: "act.empty.already"}
	}
	return v.done(link("/ui/trash", "repositories", in.Text()), told)
}
