package remote

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"
	"time"
)

const (
	// maxPages limits the pages of a list, and maxRepeatedPages those that equal an earlier page, such as empty ones.
	maxPages, maxRepeatedPages = 100_000, 100
	// A page after the first is retried with a delay that doubles from firstPageDelay: up to maxPageRetries times, or
	// twice as often if it is rate limited.
	firstPageDelay, maxPageRetries = 250 * time.Millisecond, 4
	defaultPageRetryTimeout        = 2 * time.Minute
)

var (
	// linkPattern matches a link's target, with or without angle brackets, and its parameters.
	linkPattern = regexp.MustCompile(`(?:<([^>]*)>|([^\s,;<]+))((?:\s*;(?:"[^"]*"|[^",;])*)*)`)
	relPattern  = regexp.MustCompile(`(?i);\s*rel\s*=\s*("[^"]*"|[^\s;]*)`)
	nextPattern = regexp.MustCompile(`(?i)\bnext\b`)
)

// nextLink returns the target of the link to the next page (RFC 8288), or "" if there is none. Like go-containerregistry,
// it takes a link without a relation for that.
func nextLink(h http.Header) (target string) {
	for _, link := range linkPattern.FindAllStringSubmatch(strings.Join(h.Values("Link"), ","), -1) {
		switch rel := relPattern.FindStringSubmatch(link[3]); {
		case rel == nil:
			target = cmp.Or(target, link[1])
		case nextPattern.MatchString(rel[1]):
			return strings.TrimSpace(link[1] + link[2])
		}
	}
	return strings.TrimSpace(target)
}

// forEachPage calls read for each page, following Link headers. continued is true if r itself is not the first page.
func (c *Client) forEachPage(ctx context.Context, r request, continued bool, read func(*response, []byte) error) error {
	own, repeated := *r.url, 0
	links, bodies := map[[sha256.Size]byte]bool{}, map[[sha256.Size]byte]bool{}
	for len(links) < maxPages {
		resp, body, err := c.getPage(ctx, &r, continued)
		if r.url.Path != own.Path && own.RawQuery != "" && ctx.Err() == nil &&
			!errors.Is(err, ErrLimited) && (err != nil || isMarkup(body)) {
			r.url = &own // the link's path does not work, but its query may
			resp, body, err = c.getPage(ctx, &r, continued)
		}
		if e, ok := errors.AsType[*Error](err); ok && errors.Is(e.Kind, ErrNotFound) && continued {
			e.Kind, e.Message = ErrUnavailable, sanitize("the next page of the list does not exist: "+e.Message)
		}
		if err == nil {
			err = read(resp, body)
		}
		if err != nil {
			return err
		}
		if c.onPage != nil {
			c.onPage()
		}
		link := nextLink(resp.Header)
		if link == "" {
			return nil
		}
		next, err := resp.from.Parse(link)
		if err != nil || len(link) > 4*maxURL {
			return newError(ErrUnavailable, "the link to the list's next page is invalid")
		}
		linkSum, bodySum := sha256.Sum256([]byte(link)), sha256.Sum256(body)
		if bodies[bodySum] {
			repeated++
		}
		if links[linkSum] || repeated > maxRepeatedPages {
			return newError(ErrUnavailable, "the list does not end: its pages link to each other in a loop")
		}
		links[linkSum], bodies[bodySum], continued = true, true, true
		own.RawQuery, next.User = next.RawQuery, nil
		r.url = next
		if next.RawQuery != "" && isSameRoute(next, &own) {
			r.url = &own
		}
	}
	return newError(ErrUnsupported, "the list has more than %d pages", maxPages)
}

// isSameRoute reports whether two URLs differ at most in the parts that a registry behind a proxy may get wrong: the host,
// a path prefix and the repository's name. Nexus adds a prefix to its links, and Artifactory has omitted part of the name.
func isSameRoute(a, b *url.URL) bool { return path.Base(a.Path) == path.Base(b.Path) }

// getPage fetches one page. If retry is true, it waits out transient errors, because a caller that started the list again
// could meet a rate limit at the same page forever.
func (c *Client) getPage(ctx context.Context, r *request, retry bool) (resp *response, body []byte, err error) {
	end := time.Now().Add(c.cfg.PageRetryTimeout)
	if deadline, ok := ctx.Deadline(); ok && deadline.Before(end) {
		end = deadline
	}
	for retries := 0; ; retries++ {
		if resp, err = c.do(ctx, r); err == nil {
			body, err = resp.readWith(c.readAll, maxPage)
		}
		wait := max(RetryAfter(err), firstPageDelay<<min(retries, maxPageRetries))
		transient := (errors.Is(err, ErrLimited) && retries < 2*maxPageRetries) ||
			(errors.Is(err, ErrUnavailable) && retries < maxPageRetries)
		if !retry || !transient || time.Until(end) < wait {
			return resp, body, err
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}
