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

// nameList collects one page of tag or repository names.
type nameList struct {
	*call
	// n is the page size. The page starts after last.
	n     int
	last  string
	names []string
	// more is true if further pages follow.
	more bool
}

// newNameList parses the parameters n and last. n defaults to, and is capped at, limit. last need not be an existing
// name: "team/" starts the list at that team's repositories.
func newNameList(c *call, limit int) (*nameList, error) {
	n, err := c.pageSize(limit)
	return &nameList{call: c, n: n, last: c.query.Get("last"), names: []string{}}, err
}

func (c *call) pageSize(limit int) (int, error) {
	if c.query.Get("n") == "" {
		return limit, nil
	}
	n, ok := parseDecimal(c.query.Get("n"))
	if !ok {
		return 0, invalid(metav1.Noun_NOUN_CURSOR, "n: got %q, expected a number from 0", clip(c.query.Get("n")))
	}
	return int(min(n, int64(limit))), nil
}

// tagBatchSize is the number of tags read and held in memory at a time.
const tagBatchSize = 1000

// listTags handles the tag list (end-8). Like distribution, it returns all tags if n is absent, because many clients
// ignore Link and would take one page for the whole list.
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
		l.n = tagBatchSize
	}
	err = l.readPage(l.readTags)
	if c.mayFetch() {
		err = l.proxyTags(all, err)
	}
	if err != nil {
		return err
	}
	if all && l.more {
		return l.streamTags()
	}
	return l.write("/v2/"+c.requestedName()+"/tags/list", struct {
		Name string   `json:"name"`
		Tags []string `json:"tags"`
	}{c.requestedName(), l.names})
}

// readPage fills the page by calling read. Most lists are far shorter than the page size that clients request, so it reserves the
// memory for a long page only if one batch is not enough.
func (l *nameList) readPage(read func(n int) error) error {
	err := read(min(l.n, tagBatchSize))
	if err != nil || !l.more || l.n <= tagBatchSize {
		return err
	}
	l.names = []string{}
	if err := l.reserve(l.n * nameCost); err != nil {
		return err
	}
	return read(l.n)
}

// readTags reads the next n tags after last.
func (l *nameList) readTags(n int) error {
	return l.view(false, func(v *meta.View) error {
		if _, err := v.Repository(l.name); err != nil || n == 0 {
			return err
		}
		if l.last == "" {
			if err := l.announcePinned(v); err != nil {
				return err
			}
		}
		names, more, err := v.TagNames(l.name, l.last, n)
		l.names, l.more = append(l.names, names...), more
		return err
	})
}

// streamTags writes the tags already read and all that follow. Each batch uses its own View, so a slow client holds
// neither a View nor much memory. A tag that exists throughout the request is always listed.
func (l *nameList) streamTags() error {
	l.w.Header().Set("Content-Type", "application/json")
	l.sent = true
	l.w.WriteHeader(http.StatusOK)
	if l.r.Method == http.MethodHead {
		return nil
	}
	body, comma := fmt.Appendf(nil, `{"name":%q,"tags":[`, l.requestedName()), ""
	for {
		for _, tag := range l.names {
			body = append(append(append(append(body, comma...), '"'), tag...), '"') // tags need no JSON escaping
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
		if err := l.readTags(l.n); err != nil {
			return err
		}
	}
}

// listRepositories handles the Docker API's catalog, paged like tags. It lists only repositories that the caller may
// list.
func (c *call) listRepositories() error {
	l, err := newNameList(c, c.CatalogMax)
	if err != nil {
		return err
	}
	if err := l.readPage(l.readRepositories); err != nil {
		return err
	}
	return l.write("/v2/_catalog", struct {
		Repositories []string `json:"repositories"`
	}{l.names})
}

// readRepositories reads the next n repositories after last.
func (l *nameList) readRepositories(n int) error {
	return l.view(false, func(v *meta.View) error {
		rights, err := v.Access().Rights(l.identity)
		if err != nil || n == 0 {
			return err
		}
		rows, more, err := v.Access().Repositories(rights, l.last, n)
		l.names, l.more = append(l.names, rows...), more
		return err
	})
}

// write sends the list, with a Link header if more pages follow.
func (l *nameList) write(path string, list any) error {
	if err := l.reserve(encodingCost * listSize(l.names)); err != nil {
		return err
	}
	if l.more && len(l.names) > 0 {
		l.setNextLink(path, url.Values{"n": {strconv.Itoa(l.n)}, "last": {l.names[len(l.names)-1]}})
	}
	body, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return l.writeJSON(http.StatusOK, "application/json", append(body, '\n'))
}

// setNextLink sets the Link header for the next page (RFC 5988), preserving the ns parameter.
func (c *call) setNextLink(path string, query url.Values) {
	if ns := c.query.Get("ns"); ns != "" {
		query.Set("ns", ns)
	}
	c.w.Header().Set("Link", "<"+path+"?"+query.Encode()+`>; rel="next"`)
}
