package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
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

// FallbackTag returns the tag that lists the referrers of d in a registry without the referrers API (see "Referrers Tag
// Schema" in the distribution specification). d must be valid.
func FallbackTag(d digest.Digest) string {
	hex := d.Encoded()
	return d.Algorithm().String() + "-" + hex[:min(len(hex), 64)]
}

// Referrers returns the descriptors of the manifests whose subject is d, using the referrers API or else the fallback
// tag. Descriptors with invalid digests are omitted.
func (c *Client) Referrers(ctx context.Context, repository string, d digest.Digest) (found []v1.Descriptor, err error) {
	defer c.wrapError(&err, "list the referrers of %s in %s", d, repository)
	if found, err = c.requestReferrers(ctx, repository, d); errors.Is(err, errNoReferrersAPI) {
		found, err = c.readFallbackTag(ctx, repository, d)
	}
	if err != nil {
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

// fallbackTagList holds the fallback tags that a repository had at some time.
type fallbackTagList struct {
	repository string
	tags       map[string]bool
	expires    time.Time
}

// hasFallbackTag reports whether the repository lists the subject's fallback tag. It is for registries that deny requests
// for missing tags, as Artifactory can, and returns an error if the client cannot read the subject either. A tag list that
// is denied counts as empty.
func (c *Client) hasFallbackTag(ctx context.Context, repository string, subject digest.Digest) (bool, error) {
	list := c.fallbackTags.Load()
	if list == nil || list.repository != repository || time.Now().After(list.expires) {
		list = &fallbackTagList{repository: repository, tags: map[string]bool{}}
		for tag, err := range c.Tags(ctx, repository) {
			if errors.Is(err, ErrDenied) {
				_, err = c.withoutHeaders().HeadManifest(ctx, repository, subject.String())
				return false, err
			} else if err != nil && !errors.Is(err, ErrNotFound) {
				return false, err
			}
			if algorithm, hex, _ := strings.Cut(tag, "-"); len(hex) == 64 && digest.Algorithm(algorithm).Available() {
				list.tags[tag] = true
			}
			if len(list.tags) > maxValues {
				return false, tooManyValuesError()
			}
		}
		list.expires = time.Now().Add(time.Minute)
		c.fallbackTags.Store(list)
	}
	return list.tags[FallbackTag(subject)], nil
}

// readFallbackTag returns the referrers listed in the subject's fallback tag.
func (c *Client) readFallbackTag(ctx context.Context, repository string, subject digest.Digest) ([]v1.Descriptor, error) {
	m, err := c.getManifest(ctx, repository, FallbackTag(subject))
	if e, ok := errors.AsType[*Error](err); ok && e.Status == http.StatusForbidden && errors.Is(err, ErrDenied) && !e.fromTokenServer {
		if listed, listErr := c.hasFallbackTag(ctx, repository, subject); listErr != nil || !listed {
			return nil, listErr
		}
		m, err = c.getManifest(ctx, repository, FallbackTag(subject)) // the tag may have been written since the denial
	}
	switch {
	case errors.Is(err, ErrNotFound), m.Digest == subject: // GitLab interprets the tag as the digest
		return nil, nil
	case err != nil:
		return nil, err
	case countValues(m.Body) > maxValues:
		return nil, tooManyValuesError()
	}
	var index v1.Index
	if m.MediaType != v1.MediaTypeImageIndex || json.Unmarshal(m.Body, &index) != nil {
		return nil, nil // as the specification requires
	}
	return index.Manifests, nil
}

// updateFallbackTag adds m to, or removes it from, its subject's fallback tag. It does nothing if the registry has the
// referrers API.
func (c *Client) updateFallbackTag(ctx context.Context, repository string, m Manifest, add bool) error {
	fields := m.fields()
	if fields.Subject == nil || checkDigest(fields.Subject.Digest) != nil || c.hasReferrers.Load() {
		return nil
	}
	if _, err := c.requestReferrers(ctx, repository, fields.Subject.Digest); !errors.Is(err, errNoReferrersAPI) {
		return err
	}
	c = c.withoutHeaders() // drop the precondition headers, which apply to the manifest and not to this tag
	c.fallbackTagMu.Lock()
	defer c.fallbackTagMu.Unlock()
	listed, err := c.readFallbackTag(ctx, repository, fields.Subject.Digest)
	d := cmp.Or(m.Digest, digest.FromBytes(m.Body))
	matchesDigest := func(r v1.Descriptor) bool { return r.Digest == d }
	if err != nil || slices.ContainsFunc(listed, matchesDigest) == add {
		return err
	}
	listed = slices.DeleteFunc(listed, matchesDigest)
	if add {
		listed = append(listed, v1.Descriptor{
			MediaType: m.MediaType, Digest: d, Size: int64(len(m.Body)),
			ArtifactType: cmp.Or(fields.ArtifactType, fields.Config.MediaType), Annotations: m.annotations(),
		})
	}
	body, err := json.Marshal(v1.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: v1.MediaTypeImageIndex, Manifests: listed})
	if err == nil {
		_, err = c.putManifest(ctx, repository, FallbackTag(fields.Subject.Digest), Manifest{MediaType: v1.MediaTypeImageIndex, Body: body})
	}
	return err
}
