package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// errNoAPI says that a registry keeps no referrers itself.
var errNoAPI = errors.New("no referrers API")

// maxValues bounds those of JSON in a list of referrers, where one has about ten. Bytes alone do not bound memory: the three of "{},"
// become a descriptor of over a hundred.
const maxValues = 200_000

func tooMany() error { return failure(ErrUnsupported, "the list has more than %d values", maxValues) }

// FallbackTag is where clients list the referrers of a valid digest in a registry that does not (distribution specification,
// "Referrers Tag Schema").
func FallbackTag(d digest.Digest) string {
	hex := d.Encoded()
	return d.Algorithm().String() + "-" + hex[:min(len(hex), 64)]
}

// Referrers answers the manifests whose subject is d, by the API or else by the fallback tag. Their digests are valid.
func (c *Client) Referrers(ctx context.Context, repository string, d digest.Digest) (found []v1.Descriptor, err error) {
	defer c.about(&err, "list the referrers of %s in %s", d, repository)
	if found, err = c.askReferrers(ctx, repository, d); errors.Is(err, errNoAPI) {
		found, err = c.listed(ctx, repository, d)
	}
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(found, func(r v1.Descriptor) bool { return r.Digest.Validate() != nil }), nil
}

func (c *Client) askReferrers(ctx context.Context, repository string, d digest.Digest) (found []v1.Descriptor, err error) {
	r, err := c.at(http.MethodGet, repository, "referrers", d.String())
	if err := cmp.Or(err, checkDigest(d)); err != nil {
		return nil, err
	}
	size, values := 0, 0
	err = c.pages(ctx, *r, func(_ *answer, body []byte) error {
		if values += countValues(body); values > maxValues {
			return tooMany()
		}
		var page v1.Index
		if json.Unmarshal(body, &page) != nil || page.SchemaVersion == 0 && page.Manifests == nil {
			return failure(ErrUnavailable, "the response is not an index")
		}
		if size += len(body); size > maxPage {
			return failure(ErrUnsupported, "the list has more than %d bytes", maxPage)
		}
		c.hasReferrers.Store(true)
		found = append(found, page.Manifests...)
		return nil
	})
	// An unknown route is answered in many ways, with web pages too. Those are believed until the API has answered once.
	if e, ok := errors.AsType[*Error](err); ok && size == 0 && (errors.Is(e.Kind, ErrNotFound) || !c.hasReferrers.Load() && (e.foreign ||
		slices.Contains([]int{http.StatusNotFound, http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusNotAcceptable}, e.Status))) {
		return nil, errNoAPI
	}
	return found, err
}

// listed reads the fallback tag.
func (c *Client) listed(ctx context.Context, repository string, subject digest.Digest) ([]v1.Descriptor, error) {
	m, err := c.getManifest(ctx, repository, FallbackTag(subject))
	switch {
	case errors.Is(err, ErrNotFound), m.Digest == subject: // GitLab takes the tag for the digest
		return nil, nil
	case err != nil:
		return nil, err
	case countValues(m.Body) > maxValues:
		return nil, tooMany()
	}
	var index v1.Index
	if m.MediaType != v1.MediaTypeImageIndex || json.Unmarshal(m.Body, &index) != nil {
		return nil, nil // as the specification has it
	}
	return index.Manifests, nil
}

// list adds a manifest to the fallback tag of its subject, or takes it out, unless the registry keeps referrers itself.
func (c *Client) list(ctx context.Context, repository string, m Manifest, add bool) error {
	o := m.outline()
	if o.Subject == nil || checkDigest(o.Subject.Digest) != nil || c.hasReferrers.Load() {
		return nil
	}
	if _, err := c.askReferrers(ctx, repository, o.Subject.Digest); !errors.Is(err, errNoAPI) {
		return err
	}
	c = &Client{registry: c.registry, paces: c.paces} // a condition is about the manifest, not about this tag
	c.listing.Lock()
	defer c.listing.Unlock()
	listed, err := c.listed(ctx, repository, o.Subject.Digest)
	d := cmp.Or(m.Digest, digest.FromBytes(m.Body))
	same := func(r v1.Descriptor) bool { return r.Digest == d }
	if err != nil || slices.ContainsFunc(listed, same) == add {
		return err
	}
	if listed = slices.DeleteFunc(listed, same); add {
		listed = append(listed, v1.Descriptor{
			MediaType: m.MediaType, Digest: d, Size: int64(len(m.Body)),
			ArtifactType: cmp.Or(o.ArtifactType, o.Config.MediaType), Annotations: o.Annotations,
		})
	}
	body, err := json.Marshal(v1.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: v1.MediaTypeImageIndex, Manifests: listed})
	if err == nil {
		_, err = c.putManifest(ctx, repository, FallbackTag(o.Subject.Digest), Manifest{MediaType: v1.MediaTypeImageIndex, Body: body})
	}
	return err
}
