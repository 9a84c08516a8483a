package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// errNotIndex means that a fallback tag points to something other than an index. The distribution specification requires readers
// to assume that there are no referrers, and recommends that writers fail.
var errNotIndex = errors.New("the fallback tag is not an index")

// FallbackTag returns the tag that lists the referrers of d in a registry without the referrers API (see "Referrers Tag
// Schema" in the distribution specification). d must be valid.
func FallbackTag(d digest.Digest) string {
	hex := d.Encoded()
	return d.Algorithm().String() + "-" + hex[:min(len(hex), 64)]
}

// readFallbackTag returns the referrers listed in the subject's fallback tag. A denied tag counts as missing only if the tag
// list lacks the tag or does not exist.
func (c *Client) readFallbackTag(ctx context.Context, repository string, subject digest.Digest) ([]v1.Descriptor, error) {
	tag := FallbackTag(subject)
	m, err := c.getManifest(ctx, repository, tag)
	if MayBeMissingTag(err) {
		switch listed, listErr := c.HasTag(ctx, repository, tag); {
		case errors.Is(listErr, ErrNotFound): // some registries have no list for a repository without tags
			return nil, nil
		case !listed:
			return nil, listErr
		}
		m, err = c.getManifest(ctx, repository, tag)
	}
	switch {
	case errors.Is(err, ErrNotFound):
		return nil, nil
	case m.Digest == subject: // GitLab interprets the tag as the digest, and `cosign copy` gives the tag to the subject
		return nil, nil
	case err != nil:
		return nil, err
	case countValues(m.Body) > maxValues:
		return nil, tooManyValuesError()
	}
	var index v1.Index
	if m.MediaType != v1.MediaTypeImageIndex || json.Unmarshal(m.Body, &index) != nil {
		return nil, errNotIndex
	}
	return index.Manifests, nil
}

// forFallbackTag returns a client for the requests that precede a write of a fallback tag. The client shares no tag lists, which
// may be outdated, and lacks the precondition headers, which apply to another request.
func (c *Client) forFallbackTag() *Client {
	c = c.withoutHeaders()
	c.sharesTagLists = false
	return c
}

// needsFallbackTag reports whether the registry lacks the referrers API.
func (c *Client) needsFallbackTag(ctx context.Context, repository string, subject digest.Digest) (bool, error) {
	if c.hasReferrers.Load() {
		return false, nil
	}
	_, err := c.requestReferrers(ctx, repository, subject)
	if errors.Is(err, errNoReferrersAPI) {
		return true, nil
	}
	return false, err
}

// updateFallbackTag adds m to, or removes it from, its subject's fallback tag. It does nothing if the registry has the
// referrers API.
func (c *Client) updateFallbackTag(ctx context.Context, repository string, m Manifest, add bool) error {
	fields := m.fields()
	if fields.Subject == nil || checkDigest(fields.Subject.Digest) != nil {
		return nil
	}
	if needed, err := c.needsFallbackTag(ctx, repository, fields.Subject.Digest); !needed {
		return err
	}
	c = c.forFallbackTag()
	c.fallbackTagMu.Lock()
	defer c.fallbackTagMu.Unlock()
	listed, err := c.readFallbackTag(ctx, repository, fields.Subject.Digest)
	switch {
	case errors.Is(err, errNotIndex) && add:
		return newError(ErrUnsupported, "the registry has no referrers API, and needs the tag %s to list referrers; "+
			"that tag has other content, so delete it there", FallbackTag(fields.Subject.Digest))
	case errors.Is(err, errNotIndex):
		return nil
	}
	d := m.digest()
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

// isOwnFallbackTag reports whether ref is the fallback tag of m. `cosign copy` gives images that tag.
func isOwnFallbackTag(ref string, m Manifest) bool {
	return isAttachmentTag(ref) && m.digest().Validate() == nil && ref == FallbackTag(m.digest())
}

// putUnderOwnFallbackTag is like putManifest, but fails if the registry needs the tag to list the referrers of m.
func (c *Client) putUnderOwnFallbackTag(ctx context.Context, repository, tag string, m Manifest) (*response, error) {
	reader := c.forFallbackTag()
	switch needed, err := reader.needsFallbackTag(ctx, repository, m.digest()); {
	case err != nil:
		return nil, err
	case !needed:
		return c.putManifest(ctx, repository, tag, m)
	}
	c.fallbackTagMu.Lock()
	defer c.fallbackTagMu.Unlock()
	switch listed, err := reader.readFallbackTag(ctx, repository, m.digest()); {
	case err != nil && !errors.Is(err, errNotIndex):
		return nil, err
	case len(listed) > 0:
		return nil, newError(ErrUnsupported, "the registry has no referrers API, and needs this tag to list the image's referrers; "+
			"exclude the tag, or delete it at the source")
	}
	return c.putManifest(ctx, repository, tag, m)
}
