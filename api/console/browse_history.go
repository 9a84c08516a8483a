package console

import (
	"strings"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

type historyPage struct {
	Head  imageHead
	Rows  []valueRow
	Pager pager
}

type valueRow struct {
	*adminv1.Value
	// Current is true if the tag now points to this digest, even if it was moved back to it.
	Current bool
}

func (c *Console) history(v *visit) error {
	repository, tag := v.query("repository"), v.query("tag")
	req := &adminv1.ListHistoryRequest{Repository: repository, Tag: tag, PageSize: listRows, PageToken: v.query("page")}
	res, err := invoke(v, c.api.History.ListHistory, req)
	if notFound(err) {
		return renderMissing(v, "look.missing.history", repository+":"+tag)
	} else if err != nil {
		return err
	}
	// Admins can still see the history of a deleted repository, to restore it from the trash.
	head, err := invoke(v, c.api.Repository.ListTags, &adminv1.ListTagsRequest{Repository: repository, PageSize: 1})
	if err != nil && !notFound(err) {
		return err
	}
	page := historyPage{
		Head:  imageHead{Repository: repositoryName(repository), Tag: tag, Permissions: head.GetVerbs(), Tab: "history"},
		Pager: pagerOf(v, "", res.GetNextPageToken()),
	}
	var currentDigest string
	for _, value := range res.GetValues() {
		if value.GetEnded() == nil {
			currentDigest = value.GetDigest()
		}
		page.Rows = append(page.Rows, valueRow{value, value.GetDigest() == currentDigest})
	}
	page.Head.TagMissing = currentDigest == "" && v.query("page") == ""
	return v.render("browse_history", page)
}

// EndingKey returns the translation key for the way in which the value was removed.
func (r valueRow) EndingKey() string {
	return "look.ending." + strings.ReplaceAll(r.GetEnding(), " ", "_")
}
