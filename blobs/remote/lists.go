package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/opencontainers/go-digest"
)

const (
	// pageSize is the requested number of entries per page. maxPage limits the bytes of a page, even if the registry does
	// not paginate.
	pageSize, maxPage = 1000, 32 << 20
	// maxPageNames limits the names per page, because short names use more memory than their encoding.
	maxPageNames = 1_000_000
	// maxNames limits a whole listing.
	maxNames     = 10_000_000
	catalogScope = "registry:catalog:*"
)

// errStopped ends a listing whose consumer has stopped iterating.
var errStopped = errors.New("enough")

// Tags yields the tags of a repository in the registry's order. An error ends the sequence.
func (c *Client) Tags(ctx context.Context, repository string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		r, err := c.newRequest(http.MethodGet, repository, "tags", "list")
		if err == nil {
			err = c.listNames(ctx, r, "tags", tagPattern, nil, func(tag string) bool { return yield(tag, nil) })
		}
		c.wrapError(&err, "list the tags of %s", repository)
		if err != nil {
			yield("", err)
		}
	}
}

// References yields the same as Tags, followed by the digests of untagged pinned images. Only a Pontoon registry lists
// those, and only for requests whose headers (see With) identify them as coming from a Pontoon job, such as a mirror.
func (c *Client) References(ctx context.Context, repository string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		pinned, more := false, true
		emit := func(reference string) bool {
			more = yield(reference, nil)
			return more
		}
		r, err := c.newRequest(http.MethodGet, repository, "tags", "list")
		if err == nil {
			maps.Copy(r.header, c.header)
			err = c.listNames(ctx, r, "tags", tagPattern, func(h http.Header) { pinned = pinned || h.Get("Pontoon-Pinned") != "" }, emit)
		}
		if err == nil && pinned && more {
			r.url.RawQuery = "pinned=true"
			err = c.forEachPage(ctx, *r, true, func(resp *response, body []byte) error {
				var page struct{ Pinned []digest.Digest }
				if countValues(body) > pageSize+1 || json.Unmarshal(body, &page) != nil {
					return resp.unexpected("a list of pinned images", body)
				}
				for _, d := range page.Pinned {
					if d.Validate() == nil && !emit(d.String()) {
						return errStopped
					}
				}
				return nil
			})
		}
		c.wrapError(&err, "list the tags of %s", repository)
		if err != nil && more {
			yield("", err)
		}
	}
}

// Catalog yields the names of the repositories. Many registries do not support this. An error ends the sequence.
func (c *Client) Catalog(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		r := &request{method: http.MethodGet, url: c.root.JoinPath("_catalog"), scope: catalogScope}
		err := c.listNames(ctx, r, "repositories", namePattern, nil, func(name string) bool {
			name, hasPrefix := strings.CutPrefix(name, c.repoPrefix)
			return !hasPrefix || yield(name, nil)
		})
		if e, ok := errors.AsType[*Error](err); ok && errors.Is(e.Kind, ErrNotFound) {
			e.Kind = ErrUnsupported
		}
		c.wrapError(&err, "list the repositories")
		if err != nil {
			yield("", err)
		}
	}
}

// listNames yields the names in a paginated listing. It skips names that do not match grammar, because they could not be
// requested and must not reach a terminal. header, if not nil, is called for each page.
func (c *Client) listNames(
	ctx context.Context, r *request, field string, grammar *regexp.Regexp, header func(http.Header), yield func(string) bool,
) error {
	r.list = true
	list := &nameList{field: field, grammar: grammar, header: header, yield: yield, first: map[string]bool{}}
	get := func(query url.Values) error {
		r.url.RawQuery, list.pages = query.Encode(), 0
		return c.forEachPage(ctx, *r, list.count > 0, list.read)
	}
	n := []string{strconv.Itoa(pageSize)}
	err := get(url.Values{"n": n})
	if status := statusOf(err); list.count == 0 && (status == http.StatusBadRequest || status == http.StatusUnprocessableEntity) {
		err = get(nil) // the registry's maximum page size is smaller
	}
	for err == nil && list.pages == 1 && list.lastPageSize == pageSize { // the specification allows a full page without a Link header
		count, last := list.count, list.last
		err = get(url.Values{"n": n, "last": {last}})
		ignored := err == nil && list.last == last && list.lastPageSize > 0
		// ECR accepts only its own cursor.
		if ignored || (list.count == count && (errors.Is(err, ErrRejected) || errors.Is(err, ErrUnsupported))) {
			err = get(nil)
			break
		}
	}
	if errors.Is(err, errStopped) {
		return nil
	}
	return err
}

// nameList is the state of a listing of tags or repositories.
type nameList struct {
	field   string
	grammar *regexp.Regexp
	header  func(http.Header)
	yield   func(string) bool
	// first holds the first names, which are skipped if the list has to be read again from its start.
	first map[string]bool
	// count is the number of names so far, and last the latest one.
	count int
	last  string
	// pages is the number of pages that one request has led to, and lastPageSize the number of names on the latest.
	pages, lastPageSize int
}

func (l *nameList) read(resp *response, body []byte) error {
	if l.header != nil {
		l.header(resp.Header)
	}
	if countValues(body) > maxPageNames {
		return newError(ErrUnsupported, "a page of the list has more than %d names", maxPageNames)
	}
	names, ok := parseNames(body, l.field)
	if !ok {
		return resp.unexpected("a list of "+l.field, body)
	}
	l.pages, l.lastPageSize = l.pages+1, len(names)
	l.count += len(names)
	if l.count > maxNames {
		return newError(ErrUnsupported, "the list has more than %d names", maxNames)
	}
	for _, name := range names {
		l.last = name
		if len(name) > maxName || l.first[name] || !l.grammar.MatchString(name) {
			continue
		}
		if len(l.first) < pageSize {
			l.first[name] = true
		}
		if !l.yield(name) {
			return errStopped
		}
	}
	return nil
}

// parseNames returns the names in a page. For an empty list, the field may be null, or missing beside the repository's name.
func parseNames(body []byte, field string) (names []string, ok bool) {
	var page map[string]json.RawMessage
	if json.Unmarshal(trimBOM(body), &page) != nil || bytes.ContainsAny(page["errors"], `{"`) {
		return nil, false
	}
	if page[field] == nil {
		return nil, len(page) == 1 && page["name"] != nil
	}
	err := json.Unmarshal(page[field], &names)
	return names, err == nil
}

// countValues returns an upper bound on the number of values in a JSON document, without decoding it.
func countValues(body []byte) int { return 1 + bytes.Count(body, []byte(",")) }
