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
	// pageSize is asked for. maxPage bounds the bytes of a page, also of a registry that sends all at once.
	pageSize, maxPage = 1000, 32 << 20
	// maxPageNames bounds the names of a page, which take more memory than bytes if they are short.
	maxPageNames = 1_000_000
	// A list has at most so many pages, and names.
	maxPages, maxNames = 100_000, 10_000_000
)

var nextPattern = regexp.MustCompile(`<([^>]*)>[^<]*?;\s*rel="?next\b`)

// errEnough ends a list whose reader has stopped.
var errEnough = errors.New("enough")

// Tags yields the tags of a repository in the registry's order. An error is the last element.
func (c *Client) Tags(ctx context.Context, repository string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		r, err := c.at(http.MethodGet, repository, "tags", "list")
		if err == nil {
			err = c.names(ctx, r, "tags", tagPattern, nil, func(tag string) bool { return yield(tag, nil) })
		}
		if c.about(&err, "list the tags of %s", repository); err != nil {
			yield("", err)
		}
	}
}

// References is Tags, followed by the digests of pinned images without a tag. Only Pontoon lists those, and only for its own jobs.
func (c *Client) References(ctx context.Context, repository string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		pinned, wanted := false, true
		each := func(reference string) bool {
			wanted = yield(reference, nil)
			return wanted
		}
		r, err := c.at(http.MethodGet, repository, "tags", "list")
		if err == nil {
			maps.Copy(r.header, c.header)
			err = c.names(ctx, r, "tags", tagPattern, func(h http.Header) { pinned = pinned || h.Get("Pontoon-Pinned") != "" }, each)
		}
		if err == nil && pinned && wanted {
			r.url.RawQuery = "pinned=true"
			err = c.pages(ctx, *r, func(_ *answer, body []byte) error {
				var page struct{ Pinned []digest.Digest }
				if countValues(body) > pageSize+1 || json.Unmarshal(body, &page) != nil {
					return failure(ErrUnavailable, "the response is not a list of pinned images")
				}
				for _, d := range page.Pinned {
					if d.Validate() == nil && !each(d.String()) {
						return errEnough
					}
				}
				return nil
			})
		}
		if c.about(&err, "list the tags of %s", repository); err != nil && wanted {
			yield("", err)
		}
	}
}

// Catalog yields the repositories, if the registry tells them; many do not. An error is the last element.
func (c *Client) Catalog(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		r := &request{method: http.MethodGet, url: c.root.JoinPath("_catalog"), scope: "registry:catalog:*"}
		err := c.names(ctx, r, "repositories", namePattern, nil, func(name string) bool {
			name, ours := strings.CutPrefix(name, c.under)
			return !ours || yield(name, nil)
		})
		if e, ok := errors.AsType[*Error](err); ok && errors.Is(e.Kind, ErrNotFound) {
			e.Kind = ErrUnsupported
		}
		if c.about(&err, "list the repositories"); err != nil {
			yield("", err)
		}
	}
}

// names leaves out what is not of the grammar: it could not be asked for, and must not reach a terminal. header is called
// for each page, unless it is nil.
func (c *Client) names(ctx context.Context, r *request, field string, grammar *regexp.Regexp, header func(http.Header), yield func(string) bool) error {
	var count int
	var last string
	read := func(a *answer, body []byte) error {
		if header != nil {
			header(a.Header)
		}
		if countValues(body) > maxPageNames {
			return failure(ErrUnsupported, "a page of the list has more than %d names", maxPageNames)
		}
		var page map[string]json.RawMessage
		var names []string
		if json.Unmarshal(body, &page) != nil || json.Unmarshal(page[field], &names) != nil {
			return failure(ErrUnavailable, "the response is not a list of %s", field)
		}
		if len(names) == 0 || names[len(names)-1] == last { // it has ignored ?last=
			return nil
		}
		last = names[len(names)-1]
		if count += len(names); count > maxNames {
			return failure(ErrUnsupported, "the list has more than %d names", maxNames)
		}
		for _, name := range names {
			if len(name) <= maxName && grammar.MatchString(name) && !yield(name) {
				return errEnough
			}
		}
		return nil
	}
	query := url.Values{"n": {strconv.Itoa(pageSize)}}
	r.url.RawQuery = query.Encode()
	err := c.pages(ctx, *r, read)
	for before := 0; err == nil && count-before == pageSize; { // the specification lets a full page come without a Link
		before = count
		query.Set("last", last)
		r.url.RawQuery = query.Encode()
		if err = c.pages(ctx, *r, read); count == before && (errors.Is(err, ErrRejected) || errors.Is(err, ErrUnsupported)) {
			return nil // ECR takes only a cursor of its own, which it would have sent
		}
	}
	if e, ok := errors.AsType[*Error](err); ok && e.Status == http.StatusBadRequest && count == 0 { // its pages are smaller
		r.url.RawQuery = ""
		err = c.pages(ctx, *r, read)
	}
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// countValues answers no less than the elements and members of JSON, without decoding them.
func countValues(body []byte) int { return 1 + bytes.Count(body, []byte(",")) }

// pages follows the header Link (RFC 8288).
func (c *Client) pages(ctx context.Context, r request, read func(*answer, []byte) error) error {
	seen := map[string]bool{}
	for len(seen) < maxPages {
		a, err := c.do(ctx, &r)
		if e, ok := errors.AsType[*Error](err); ok && errors.Is(e.Kind, ErrNotFound) && len(seen) > 0 {
			return failure(ErrUnavailable, "the next page of the list does not exist")
		}
		if err != nil {
			return err
		}
		body, err := a.read(maxPage)
		if err == nil {
			err = read(a, body)
		}
		link := nextPattern.FindStringSubmatch(strings.Join(a.Header.Values("Link"), ","))
		if err != nil || link == nil {
			return err
		}
		next, err := a.from.Parse(link[1])
		if err != nil || len(link[1]) > 4*maxURL || seen[link[1]] {
			return failure(ErrUnavailable, "the list's next page cannot be read, or was read before")
		}
		seen[link[1]] = true
		if strings.HasSuffix(r.url.Path, next.Path) { // a registry behind a proxy may know neither its public host nor its path
			same := *r.url
			same.RawQuery, next = next.RawQuery, &same
		}
		r.url = next
	}
	return failure(ErrUnsupported, "the list has more than %d pages", maxPages)
}
