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
	// Current says that the tag names this digest now, if only again.
	Current bool
}

func (c *Console) history(v *visit) error {
	repository, tag := v.query("repository"), v.query("tag")
	res, err := ask(v, c.calls.History.ListHistory, &adminv1.ListHistoryRequest{Repository: repository, Tag: tag, PageSize: listRows, PageToken: v.query("page")})
	if notFound(err) {
		return missing(v, "look.missing.history", repository+":"+tag)
	} else if err != nil {
		return err
	}
	// The history of a deleted repository is there for its admins, who bring it back from the trash.
	head, err := ask(v, c.calls.Repository.ListTags, &adminv1.ListTagsRequest{Repository: repository, PageSize: 1})
	if err != nil && !notFound(err) {
		return err
	}
	page := historyPage{
		Head:  imageHead{Repository: repositoryName(repository), Tag: tag, May: head.GetVerbs(), Tab: "history"},
		Pager: pagerOf(v, "", res.GetNextPageToken()),
	}
	var now string
	for _, value := range res.GetValues() {
		if value.GetEnded() == nil {
			now = value.GetDigest()
		}
		page.Rows = append(page.Rows, valueRow{value, value.GetDigest() == now})
	}
	page.Head.Gone = now == "" && v.query("page") == ""
	return v.render("history", page)
}

// EndingKey is the key of the text that says how it ended.
func (r valueRow) EndingKey() string {
	return "look.ending." + strings.ReplaceAll(r.GetEnding(), " ", "_")
}
