package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// errNoReferrersAPI means that the registry does not support the referrers API.
var errNoReferrersAPI = errors.New("no referrers API")

// maxValues limits the JSON values in a list of referrers, which has about ten per referrer. A byte limit alone does not
// bound memory, because the three bytes "{}," decode to a descriptor of over a hundred.
const maxValues = 200_000

func tooManyValuesError() error {
	return newError(ErrUnsupported, "the list has more than %d values", maxValues)
}

// Referrers returns the descriptors of the manifests whose subject is d, using the referrers API or else the fallback
// tag. Descriptors with invalid digests are omitted.
func (c *Client) Referrers(ctx context.Context, repository string, d digest.Digest) (found []v1.Descriptor, err error) {
	defer c.wrapError(&err, "list the referrers of %s in %s", d, repository)
	if found, err = c.requestReferrers(ctx, repository, d); errors.Is(err, errNoReferrersAPI) {
		found, err = c.readFallbackTag(ctx, repository, d)
	}
	if err != nil && !errors.Is(err, errNotIndex) {
		return nil, err
	}
	seen := map[digest.Digest]bool{}
	return slices.DeleteFunc(found, func(r v1.Descriptor) bool {
		repeated := seen[r.Digest] && c.hasReferrers.Load() // pages may overlap
		seen[r.Digest] = true
		return repeated || r.Digest.Validate() != nil
	}), nil
}

func (c *Client) requestReferrers(ctx context.Context, repository string, d digest.Digest) (found []v1.Descriptor, err error) {
	r, err := c.newRequest(http.MethodGet, repository, "referrers", d.String())
	if err := cmp.Or(err, checkDigest(d)); err != nil {
		return nil, err
	}
	r.header.Set("Accept", v1.MediaTypeImageIndex+", */*")
	r.optional = !c.hasReferrers.Load()
	r.expectDenial = r.optional && c.referrersDenied.Load()
	size, values := 0, 0
	err = c.forEachPage(ctx, *r, false, func(resp *response, body []byte) error {
		if size == 0 && r.optional && isMarkup(body) && (r.leavesForWebsite(resp.from) || c.servesPageForAnyRoute(ctx, repository, d)) {
			return errNoReferrersAPI
		}
		values += countValues(body)
		if values > maxValues {
			return tooManyValuesError()
		}
		var page v1.Index
		if json.Unmarshal(trimBOM(body), &page) != nil || (page.SchemaVersion == 0 && page.Manifests == nil) {
			return resp.unexpected("an index", body)
		}
		size += len(body)
		if size > maxPage {
			return newError(ErrUnsupported, "the list has more than %d bytes", maxPage)
		}
		c.hasReferrers.Store(true)
		found = append(found, page.Manifests...)
		return nil
	})
	if e, ok := errors.AsType[*Error](err); ok && size == 0 && (errors.Is(e.Kind, ErrNotFound) || (r.optional && isUnknownRoute(e))) {
		if e.Status == http.StatusUnauthorized {
			c.referrersDenied.Store(true)
		}
		return nil, errNoReferrersAPI
	}
	return found, err
}

// isUnknownRoute reports whether e is one of the many ways in which registries respond to a route that they lack. Harbor up
// to 2.7 responds with 401. If the client really lacks access, reading the fallback tag fails as well.
func isUnknownRoute(e *Error) bool {
	if e.fromTokenServer || e.needsScope {
		return false
	}
	statuses := []int{
		http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed,
		http.StatusNotAcceptable, http.StatusGone, http.StatusUnprocessableEntity, http.StatusNotImplemented,
	}
	return e.foreign || (slices.Contains(statuses, e.Status) && !errors.Is(e.Kind, ErrLimited))
}

// servesPageForAnyRoute reports whether the server responds with a web page to a route that no registry has, as a web
// console on the same host does.
func (c *Client) servesPageForAnyRoute(ctx context.Context, repository string, d digest.Digest) bool {
	r, err := c.newRequest(http.MethodGet, repository, "no-such-route", d.String())
	if err != nil {
		return false
	}
	_, body, err := c.getPage(ctx, r, false)
	return err == nil && isMarkup(body)
}
