package console

import (
	"cmp"
	"net/http"
	"strconv"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// restoreRows is how many values the page of a restore lists.
const restoreRows = 100

// restorePage is about a value of a tag, an image, a deleted repository, or a run of retention.
type restorePage struct {
	content
	// Run is the id of one; Scope is where its page was.
	Run   uint64
	Scope scope
	// Moment is a log index at which the image had the tags that are to come back. Index is that of the preview.
	Moment, Index uint64
	// Undo says that the visitor comes from the deletion. Tried says that this is the outcome, and Rows are the refused.
	Undo, Tried bool
	Rows        []*adminv1.Restored
	More        bool
	// Reused is true if the values come from a deleted repository whose name was reused.
	Reused bool
	// These count the values that come back, those that are in place, and those that are refused.
	Back, Unchanged, Refused int64
	Nothing                  *problem
}

func restoreIn(get func(string) string) (p *restorePage, err error) {
	p = &restorePage{content: contentIn(get), Scope: scope(get("repositories")), Undo: get("undo") != ""}
	var runErr, momentErr error
	p.Run, runErr = indexIn(get("run"))
	p.Moment, momentErr = indexIn(get("moment"))
	p.Index, err = indexIn(get("seen"))
	return p, cmp.Or(runErr, momentErr, err)
}

// Return is where the visitor goes from here.
func (p *restorePage) Return() string {
	switch {
	case p.Run > 0:
		return link("/ui/retention", "repositories", p.Scope.Text())
	case p.Kind() == "repository" && (p.Back > 0 || p.Cut()) && !p.Tried, p.Kind() == "repository" && p.Nothing != nil: // it has no page
		return "/ui/"
	}
	return p.Home()
}

// Cut says that a restore of the repository has begun and not ended: else it would have no value in place.
func (p *restorePage) Cut() bool {
	return p.Run == 0 && p.Kind() == "repository" && p.Unchanged > 0 && !p.Reused
}

// Moves says whether the tag names something else now.
func (p *restorePage) Moves() bool {
	return p.Tag != "" && p.Back > 0 && p.Rows[0].GetReplaces() != ""
}

// request moves no tag but the one that the visitor has chosen, and that only if nobody has written it since the preview.
func (p *restorePage) request(preview bool) *adminv1.RestoreRequest {
	return &adminv1.RestoreRequest{
		Repositories: p.Repository, Tag: p.Tag, Digest: p.Digest, Run: p.Run, ToIndex: p.Moment,
		Move: p.Tag != "" && (preview || p.Index > 0), Seen: p.Index, Preview: preview,
	}
}

// restore makes the call and counts its answers. A preview ends where the page is full.
func (c *Console) restore(v *visit, p *restorePage, preview bool) error {
	return each(v, c.calls.History.Restore, p.request(preview), func(m *adminv1.RestoreResponse) bool {
		p.Index = m.GetIndex()
		for _, r := range m.GetRestored() {
			p.Reused = p.Reused || r.GetValue().GetNameReused()
			switch {
			case r.GetRefusal() != "":
				p.Refused++
			case r.GetUnchanged():
				p.Unchanged++
			default:
				p.Back++
			}
			if !preview && r.GetRefusal() == "" {
				continue
			}
			if p.More = len(p.Rows) == restoreRows; !p.More {
				p.Rows = append(p.Rows, r)
			}
		}
		return !preview || !p.More
	})
}

// lastStood finds the moment before an image lost its last tags. Without one, every tag that ever named it would come back.
func (c *Console) lastStood(v *visit, p *restorePage) error {
	return each(v, c.calls.History.Restore, p.request(true), func(m *adminv1.RestoreResponse) bool {
		for _, r := range m.GetRestored() {
			p.Moment = max(p.Moment, max(r.GetValue().GetEnded().GetIndex(), 1)-1)
		}
		return true
	})
}

func (c *Console) showRestore(v *visit) error {
	p, err := restoreIn(v.query)
	if p.Index = 0; err == nil && p.Kind() == "image" {
		err = c.lastStood(v, p)
	}
	if err == nil {
		err = c.restore(v, p, true)
	}
	// Without history nothing can be restored, and who has just deleted must still learn that it worked.
	if answered(err, connect.CodeNotFound, connect.CodeFailedPrecondition) {
		p.Nothing, err = v.problem(err), nil
	}
	if err != nil {
		return err
	}
	return v.render("act-restore", p)
}

func (c *Console) doRestore(v *visit) error {
	p, err := restoreIn(v.form)
	if err != nil {
		return err
	}
	p.Tried = true
	if err := c.restore(v, p, false); err != nil {
		return err
	}
	name := []string{p.Name()}
	switch {
	case p.Refused > 0:
		return v.renderAs(http.StatusConflict, "act-restore", p)
	case p.Run > 0:
		return v.done(p.Return(), notice{Tone: good, Key: "act.restore.undone",
			Args: []string{strconv.FormatUint(p.Run, 10), strconv.FormatInt(p.Back, 10), strconv.FormatInt(p.Unchanged, 10)}})
	case p.Back == 0 && !p.Cut():
		return v.done(p.Return(), notice{Tone: info, Key: "act.restore.already", Args: name})
	}
	return v.done(p.Return(), notice{Tone: good, Key: "act.restore.done", Args: name})
}
