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
	// maxPages and maxNames limit a whole listing.
	maxPages, maxNames = 100_000, 10_000_000
)

var nextPattern = regexp.MustCompile(`<([^>]*)>[^<]*?;\s*rel="?next\b`)

// errStopped ends a listing whose consumer has stopped iterating.
var errStopped = errors.New("enough")

// Tags yields the tags of a repository in the registry's order. An error ends the sequence.
func (c *Client) Tags(ctx context.Context, repository string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		r, err := c.newRequest(http.MethodGet, repository, "tags", "list")
		if err == nil {
			err = c.listNames(ctx, r, "tags", tagPattern, nil, func(tag string) bool { return yield(tag, nil) })
		}
		if c.wrapError(&err, "list the tags of %s", repository); err != nil {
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
			err = c.forEachPage(ctx, *r, func(_ *response, body []byte) error {
				var page struct{ Pinned []digest.Digest }
				if countValues(body) > pageSize+1 || json.Unmarshal(body, &page) != nil {
					return newError(ErrUnavailable, "the response is not a list of pinned images")
				}
				for _, d := range page.Pinned {
					if d.Validate() == nil && !emit(d.String()) {
						return errStopped
					}
				}
				return nil
			})
		}
		if c.wrapError(&err, "list the tags of %s", repository); err != nil && more {
			yield("", err)
		}
	}
}

// Catalog yields the names of the repositories. Many registries do not support this. An error ends the sequence.
func (c *Client) Catalog(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		r := &request{method: http.MethodGet, url: c.root.JoinPath("_catalog"), scope: "registry:catalog:*"}
		err := c.listNames(ctx, r, "repositories", namePattern, nil, func(name string) bool {
			name, hasPrefix := strings.CutPrefix(name, c.repoPrefix)
			return !hasPrefix || yield(name, nil)
		})
		if e, ok := errors.AsType[*Error](err); ok && errors.Is(e.Kind, ErrNotFound) {
			e.Kind = ErrUnsupported
		}
		if c.wrapError(&err, "list the repositories"); err != nil {
			yield("", err)
		}
	}
}

// listNames yields the names in a paginated listing. It skips names that do not match grammar, because they could not be
// requested and must not reach a terminal. header, if not nil, is called for each page.
func (c *Client) listNames(ctx context.Context, r *request, field string, grammar *regexp.Regexp, header func(http.Header), yield func(string) bool) error {
	var count int
	var last string
	read := func(resp *response, body []byte) error {
		if header != nil {
			header(resp.Header)
		}
		if countValues(body) > maxPageNames {
			return newError(ErrUnsupported, "a page of the list has more than %d names", maxPageNames)
		}
		var page map[string]json.RawMessage
		var names []string
		if json.Unmarshal(body, &page) != nil || json.Unmarshal(page[field], &names) != nil {
			return newError(ErrUnavailable, "the response is not a list of %s", field)
		}
		if len(names) == 0 || names[len(names)-1] == last { // empty, or the registry ignored ?last=
			return nil
		}
		last = names[len(names)-1]
		if count += len(names); count > maxNames {
			return newError(ErrUnsupported, "the list has more than %d names", maxNames)
		}
		for _, name := range names {
			if len(name) <= maxName && grammar.MatchString(name) && !yield(name) {
				return errStopped
			}
		}
		return nil
	}
	query := url.Values{"n": {strconv.Itoa(pageSize)}}
	r.url.RawQuery = query.Encode()
	err := c.forEachPage(ctx, *r, read)
	for previousCount := 0; err == nil && count-previousCount == pageSize; { // the specification allows a full page without a Link header
		previousCount = count
		query.Set("last", last)
		r.url.RawQuery = query.Encode()
		if err = c.forEachPage(ctx, *r, read); count == previousCount && (errors.Is(err, ErrRejected) || errors.Is(err, ErrUnsupported)) {
			return nil // ECR accepts only its own cursor, which it would have sent if there were more
		}
	}
	if e, ok := errors.AsType[*Error](err); ok && e.Status == http.StatusBadRequest && count == 0 { // the registry's maximum page size is smaller
		r.url.RawQuery = ""
		err = c.forEachPage(ctx, *r, read)
	}
	if errors.Is(err, errStopped) {
		return nil
	}
	return err
}

// countValues returns an upper bound on the number of values in a JSON document, without decoding it.
func countValues(body []byte) int { return 1 + bytes.Count(body, []byte(",")) }

// forEachPage calls read for each page, following Link headers (RFC 8288).
func (c *Client) forEachPage(ctx context.Context, r request, read func(*response, []byte) error) error {
	seen := map[string]bool{}
	for len(seen) < maxPages {
		resp, err := c.do(ctx, &r)
		if e, ok := errors.AsType[*Error](err); ok && errors.Is(e.Kind, ErrNotFound) && len(seen) > 0 {
			return newError(ErrUnavailable, "the next page of the list does not exist")
		}
		if err != nil {
			return err
		}
		body, err := resp.read(maxPage)
		if err == nil {
			err = read(resp, body)
		}
		link := nextPattern.FindStringSubmatch(strings.Join(resp.Header.Values("Link"), ","))
		if err != nil || link == nil {
			return err
		}
		next, err := resp.from.Parse(link[1])
		if err != nil || len(link[1]) > 4*maxURL || seen[link[1]] {
			return newError(ErrUnavailable, "the list's next page cannot be read, or was read before")
		}
		seen[link[1]] = true
		if strings.HasSuffix(r.url.Path, next.Path) { // a registry behind a proxy may not know its public host or path
			rebased := *r.url
			rebased.RawQuery, next = next.RawQuery, &rebased
		}
		r.url = next
	}
	return newError(ErrUnsupported, "the list has more than %d pages", maxPages)
}
