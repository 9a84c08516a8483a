package oci

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// nameList gathers one page of names, of tags or of repositories.
type nameList struct {
	*call
	// n is how many names are asked for, last the one after which they begin.
	n     int
	last  string
	names []string
	// more: the page ends before the list does.
	more bool
}

// newNameList reads n and last. An absent n, or more than the bound, means the bound. last is a place in the order and need
// be no name: "team/" begins a list with the repositories of a team.
func newNameList(c *call, bound int) (*nameList, error) {
	n, err := c.pageSize(bound)
	return &nameList{call: c, n: n, last: c.query.Get("last"), names: []string{}}, err
}

func (c *call) pageSize(bound int) (int, error) {
	if c.query.Get("n") == "" {
		return bound, nil
	}
	n, ok := decimal(c.query.Get("n"))
	if !ok {
		return 0, invalid(metav1.Noun_NOUN_CURSOR, "n: got %q, expected a number from 0", clip(c.query.Get("n")))
	}
	return int(min(n, int64(bound))), nil
}

// tagsAtOnce is how many tags are read from the ledger, and held, at a time.
const tagsAtOnce = 1000

// listTags is end-8. Without n the answer has all tags, as distribution's has: the many clients that follow no Link would
// take a page for the whole.
func (c *call) listTags() error {
	l, err := newNameList(c, c.TagsMax)
	if err != nil {
		return err
	}
	if c.query.Get("pinned") == "true" {
		return l.listPinned()
	}
	all := c.query.Get("n") == ""
	if all {
		l.n = tagsAtOnce
	}
	if err = l.readTags(); c.from != nil {
		err = l.throughTags(all, err)
	}
	if err != nil {
		return err
	}
	if all && l.more {
		return l.streamTags()
	}
	return l.write("/v2/"+c.name+"/tags/list", struct {
		Name string   `json:"name"`
		Tags []string `json:"tags"`
	}{c.name, l.names})
}

// readTags gathers the next n tags after last.
func (l *nameList) readTags() error {
	return l.view(false, func(v *meta.View) error {
		if _, err := v.Repository(l.name); err != nil || l.n == 0 {
			return err
		}
		if l.last == "" {
			if err := l.announcePinned(v); err != nil {
				return err
			}
		}
		names, more, err := v.TagNames(l.name, l.last, l.n)
		l.names, l.more = append(l.names, names...), more
		return err
	})
}

// streamTags answers with the tags that were read and all that follow. Each step is a read of its own, so that a slow client
// holds neither a state nor much memory; a tag that stays is in the list, whatever comes and goes meanwhile.
func (l *nameList) streamTags() error {
	l.w.Header().Set("Content-Type", "application/json")
	l.sent = true
	l.w.WriteHeader(http.StatusOK)
	if l.r.Method == http.MethodHead {
		return nil
	}
	body, comma := fmt.Appendf(nil, `{"name":%q,"tags":[`, l.name), ""
	for {
		for _, tag := range l.names {
			body = append(append(append(append(body, comma...), '"'), tag...), '"') // a tag has nothing that JSON escapes
			comma = ","
		}
		if !l.more {
			body = append(body, "]}\n"...)
		}
		if _, err := l.w.Write(body); err != nil {
			return clientGone(err)
		}
		if !l.more {
			return nil
		}
		body, l.last, l.names = body[:0], l.names[len(l.names)-1], l.names[:0]
		if err := l.readTags(); err != nil {
			return err
		}
	}
}

// listRepositories is the Docker API's catalog, with the same paging. It has what the caller may list.
func (c *call) listRepositories() error {
	l, err := newNameList(c, c.CatalogMax)
	if err != nil {
		return err
	}
	err = c.view(false, func(v *meta.View) error {
		rights, err := v.Access().Rights(c.who)
		if err != nil || l.n == 0 {
			return err
		}
		rows, more, err := v.Access().Repositories(rights, l.last, l.n)
		l.names, l.more = append(l.names, rows...), more
		return err
	})
	if err != nil {
		return err
	}
	return l.write("/v2/_catalog", struct {
		Repositories []string `json:"repositories"`
	}{l.names})
}

// write answers with the list, and with a Link to the rest.
func (l *nameList) write(path string, list any) error {
	if l.more && len(l.names) > 0 {
		l.link(path, url.Values{"n": {strconv.Itoa(l.n)}, "last": {l.names[len(l.names)-1]}})
	}
	body, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return l.writeJSON(http.StatusOK, "application/json", append(body, '\n'))
}

// link points to the next page (RFC 5988). It keeps ns, like every address we give out.
func (c *call) link(path string, query url.Values) {
	if ns := c.query.Get("ns"); ns != "" {
		query.Set("ns", ns)
	}
	c.w.Header().Set("Link", "<"+path+"?"+query.Encode()+`>; rel="next"`)
}
