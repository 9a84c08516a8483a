package console

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// tagsDeletion is the preview or the result of deleting several tags of a repository.
type tagsDeletion struct {
	content
	*adminv1.RemoveTagsResponse
	// Submitted is true for the result. Previewed is the log index of the preview.
	Submitted bool
	Previewed uint64
	// Removed counts the tags that are deleted, and Kept those that cannot be deleted.
	Removed, Kept int
	// RestorableUntil is the end of the shortest time in the trash. Permanent is true if a tag does not enter the trash.
	RestorableUntil *timestamppb.Timestamp
	Permanent       bool
}

// selectedTags returns the values of the tag checkboxes. A list has no more than listRows.
func selectedTags(values []string) ([]string, error) {
	if len(values) > listRows {
		return nil, badRequest("tags.too_many")
	}
	tags := slices.Clone(values)
	for i := range tags {
		tags[i] = cleanInput(tags[i])
	}
	return tags, nil
}

func (c *Console) showTagsDeletion(v *visit) error { return c.deleteTags(v, v.r.URL.Query(), 0) }

func (c *Console) doTagsDeletion(v *visit) error {
	seen, err := parseSeenIndex(v.form("index"))
	if err != nil {
		return err
	}
	return c.deleteTags(v, v.r.PostForm, seen)
}

// deleteTags deletes the tags that are unchanged since the log index seen, or previews the deletion if seen is 0.
func (c *Console) deleteTags(v *visit, form url.Values, seen uint64) error {
	p := &tagsDeletion{
		content:   content{Repository: cleanInput(form.Get("repository")), List: cleanInput(form.Get("list"))},
		Submitted: seen > 0,
	}
	tags, err := selectedTags(form["tag"])
	if err != nil {
		return err
	}
	if len(tags) == 0 {
		return v.redirectWith(p.Home(), notice{Tone: info, Key: "tags.none_selected"})
	}
	p.RemoveTagsResponse, err = invoke(v, c.api.TagBatch.RemoveTags,
		&adminv1.RemoveTagsRequest{Repository: p.Repository, Tags: tags, Preview: !p.Submitted, Seen: seen})
	if err != nil {
		return err
	}
	if p.Submitted {
		if err := c.addSkipped(v, p, form["skipped"]); err != nil {
			return err
		}
	}
	p.Previewed = cmp.Or(seen, p.GetIndex())
	for _, r := range p.GetResults() {
		switch until := r.GetRemoved().GetHeldUntil(); {
		case r.GetError() != "":
			p.Kept++
		case r.GetMissing():
		default:
			p.Removed++
			p.Permanent = p.Permanent || until == nil
			if until != nil && (p.RestorableUntil == nil || until.AsTime().Before(p.RestorableUntil.AsTime())) {
				p.RestorableUntil = until
			}
		}
	}
	return v.render("action_delete_tags", p)
}

// addSkipped adds the selected tags that the preview showed as kept to the result, with their current reasons.
func (c *Console) addSkipped(v *visit, p *tagsDeletion, skipped []string) error {
	tags, err := selectedTags(skipped)
	if err != nil || len(tags) == 0 {
		return err
	}
	res, err := invoke(v, c.api.TagBatch.RemoveTags, &adminv1.RemoveTagsRequest{Repository: p.Repository, Tags: tags, Preview: true})
	for _, r := range res.GetResults() {
		if !r.GetMissing() {
			p.Results = append(p.Results, &adminv1.TagRemoval{
				Tag:   r.GetTag(),
				Error: cmp.Or(r.GetError(), "it could not be deleted at the time of the preview"),
			})
		}
	}
	return err
}

// Selected returns the tags that the page's form submits. A preview deletes only the tags that it showed as deletable, and
// a result offers to restore the tags that no longer exist.
func (p *tagsDeletion) Selected() (tags []string) {
	for _, r := range p.GetResults() {
		if r.GetRemoved() != nil || (p.Submitted && r.GetMissing()) { // missing if the form was submitted twice
			tags = append(tags, r.GetTag())
		}
	}
	return tags
}

// undoTagsDeletion restores tags to their values at the log index of the preview. It moves no tag that was pushed again.
func (c *Console) undoTagsDeletion(v *visit) error {
	index, err := parseSeenIndex(v.form("index"))
	if err != nil {
		return err
	}
	tags, err := selectedTags(v.r.PostForm["tag"])
	if err != nil {
		return err
	}
	result := &restorePage{content: content{Repository: v.form("repository"), List: v.form("list")}, Submitted: true}
	for _, tag := range tags {
		one := &restorePage{content: content{Repository: result.Repository, Tag: tag}, ToIndex: index}
		if err := c.restore(v, one, false); hasCode(err, connect.CodeNotFound) {
			one.Rejected++
			one.Rows = append(one.Rows, &adminv1.Restored{Value: &adminv1.Value{Tag: tag}, Refusal: v.problem(err).Message})
		} else if err != nil {
			return err
		}
		result.Restored += one.Restored
		result.Rejected += one.Rejected
		result.Rows = append(result.Rows, one.Rows...)
	}
	if result.Rejected > 0 {
		return v.renderAs(http.StatusConflict, "action_restore", result)
	}
	return v.done(result.Home(), "act.restore.done", strings.Join(tags, ", "))
}
