package console

import (
	"cmp"
	"net/http"
	"strconv"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// restoreRows is the maximum number of rows on the restore page.
const restoreRows = 100

// restorePage restores a tag value, an image, a deleted repository, or the deletions of a retention run.
type restorePage struct {
	content
	// Run is the ID of a retention run, and Scope is the scope of the page that listed it.
	Run   uint64
	Scope scope
	// ToIndex is a log index at which the image had the tags to restore. Index is the log index of the preview.
	ToIndex, Index uint64
	// Undo is true if the visitor has just deleted the content. Submitted is true for a result page, whose Rows are the
	// rejected values.
	Undo, Submitted bool
	Rows            []*adminv1.Restored
	Truncated       bool
	// NameReused is true if the values come from a deleted repository whose name was reused.
	NameReused bool
	// Warning is the API's warning, for example that a policy denies pulls of the restored image.
	Warning string
	// Restored, Unchanged and Rejected count the values that are restored, already in place, and rejected.
	Restored, Unchanged, Rejected int64
	NothingToRestore              *problem
}

func parseRestore(get func(string) string) (p *restorePage, err error) {
	p = &restorePage{content: parseContent(get), Scope: scope(get("repositories")), Undo: get("undo") != ""}
	var runErr, momentErr error
	p.Run, runErr = parseIndex(get("run"))
	p.ToIndex, momentErr = parseIndex(get("moment"))
	p.Index, err = parseIndex(get("seen"))
	return p, cmp.Or(runErr, momentErr, err)
}

// ReturnURL returns the URL to continue at.
func (p *restorePage) ReturnURL() string {
	switch {
	case p.Run > 0:
		return link("/ui/retention", "repositories", p.Scope.Text())
	case p.Kind() == "repository" && (p.Restored > 0 || p.Interrupted()) && !p.Submitted,
		p.Kind() == "repository" && p.NothingToRestore != nil:
		// A deleted repository has no page.
		return "/ui/"
	}
	return p.Home()
}

// Interrupted reports whether an earlier restore of the repository was interrupted. Otherwise none of its values would be in
// place.
func (p *restorePage) Interrupted() bool {
	return p.Run == 0 && p.Kind() == "repository" && p.Unchanged > 0 && !p.NameReused
}

// MovesTag reports whether the tag currently points to another image.
func (p *restorePage) MovesTag() bool {
	return p.Tag != "" && p.Restored > 0 && p.Rows[0].GetReplaces() != ""
}

// request builds the API request. It moves only a tag that the visitor selected, and only if the tag is unchanged since
// the preview.
func (p *restorePage) request(preview bool) *adminv1.RestoreRequest {
	return &adminv1.RestoreRequest{
		Repositories: p.Repository, Tag: p.Tag, Digest: p.Digest, Run: p.Run, ToIndex: p.ToIndex,
		Move: p.Tag != "" && (preview || p.Index > 0), Seen: p.Index, Preview: preview,
	}
}

// restore calls the API and counts the results. A preview stops when the page is full.
func (c *Console) restore(v *visit, p *restorePage, preview bool) error {
	return invokeStream(v, c.api.History.Restore, p.request(preview), func(m *adminv1.RestoreResponse) bool {
		p.Index, p.Warning = m.GetIndex(), m.GetWarning()
		for _, r := range m.GetRestored() {
			p.NameReused = p.NameReused || r.GetValue().GetNameReused()
			switch {
			case r.GetRefusal() != "":
				p.Rejected++
			case r.GetUnchanged():
				p.Unchanged++
			default:
				p.Restored++
			}
			if !preview && r.GetRefusal() == "" {
				continue
			}
			p.Truncated = len(p.Rows) == restoreRows
			if !p.Truncated {
				p.Rows = append(p.Rows, r)
			}
		}
		return !preview || !p.Truncated
	})
}

// findMoment sets p.ToIndex to the log index just before the image lost its last tags. Without it, every tag that ever
// pointed to the image would be restored.
func (c *Console) findMoment(v *visit, p *restorePage) error {
	return invokeStream(v, c.api.History.Restore, p.request(true), func(m *adminv1.RestoreResponse) bool {
		for _, r := range m.GetRestored() {
			p.ToIndex = max(p.ToIndex, max(r.GetValue().GetEnded().GetIndex(), 1)-1)
		}
		return true
	})
}

func (c *Console) showRestore(v *visit) error {
	p, err := parseRestore(v.query)
	p.Index = 0
	if err == nil && p.Kind() == "image" {
		err = c.findMoment(v, p)
	}
	if err == nil {
		err = c.restore(v, p, true)
	}
	// Render the page even if nothing can be restored, because it also confirms a deletion.
	if hasCode(err, connect.CodeNotFound, connect.CodeFailedPrecondition) {
		p.NothingToRestore, err = v.problem(err), nil
	}
	if err != nil {
		return err
	}
	return v.render("action_restore", p)
}

func (c *Console) doRestore(v *visit) error {
	p, err := parseRestore(v.form)
	if err != nil {
		return err
	}
	p.Submitted = true
	if err := c.restore(v, p, false); err != nil {
		return err
	}
	name := []string{p.Name()}
	switch {
	case p.Rejected > 0:
		return v.renderAs(http.StatusConflict, "action_restore", p)
	case p.Run > 0:
		return v.redirectWith(p.ReturnURL(), notice{Tone: good, Key: "act.restore.undone",
			Args: []string{strconv.FormatUint(p.Run, 10), strconv.FormatInt(p.Restored, 10), strconv.FormatInt(p.Unchanged, 10)}})
	case p.Restored == 0 && !p.Interrupted():
		return v.redirectWith(p.ReturnURL(), notice{Tone: info, Key: "act.restore.already", Args: name})
	}
	return v.redirectWith(p.ReturnURL(), notice{Tone: good, Key: "act.restore.done", Args: name})
}
