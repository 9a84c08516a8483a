package remote

import (
	"cmp"
	"context"
	_ "crypto/sha256" // go-digest knows the algorithms that are linked
	_ "crypto/sha512"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// MaxManifest bounds the bytes of a manifest, as the distribution specification advises.
const MaxManifest = 4 << 20

const (
	// accepted has every kind, since distribution converts what a client does not name (REMOTE-4).
	accepted = v1.MediaTypeImageIndex + ", " + v1.MediaTypeImageManifest +
		", application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json, */*"
	schema1 = "application/vnd.docker.distribution.manifest.v1+"
)

// Manifest is one as a registry has it.
type Manifest struct {
	MediaType string
	Digest    digest.Digest
	Body      []byte
}

// outline is what this package reads of a manifest.
type outline struct {
	MediaType, ArtifactType string
	Config                  struct{ MediaType string }
	Manifests               []json.RawMessage
	Subject                 *struct{ Digest digest.Digest }
	Annotations             map[string]string
}

func (m Manifest) outline() (o outline) {
	_ = json.Unmarshal(m.Body, &o) // whoever takes the manifest judges it
	return o
}

func (c *Client) askManifest(ctx context.Context, method, repository, ref string) (*answer, error) {
	r, err := c.at(method, repository, "manifests", ref)
	if err != nil {
		return nil, err
	}
	r.header.Set("Accept", accepted)
	r.pull = method == http.MethodGet
	a, err := c.do(ctx, r)
	switch {
	case err != nil:
		return nil, err
	case isPage(a.Response):
		err = pageError(a.Response)
	case strings.HasPrefix(contentType(a.Response), schema1):
		err = failure(ErrUnsupported, "the manifest uses Docker schema 1: push the image again with a current client")
	default:
		return a, nil
	}
	a.discard()
	return nil, err
}

// claimed is the digest that an answer names; empty if it names none that can be checked.
func (a *answer) claimed() digest.Digest {
	if d := digest.Digest(a.Header.Get("Docker-Content-Digest")); d.Validate() == nil {
		return d
	}
	return ""
}

// typed is the media type of a manifest as the answer has it; empty if that would fit anything.
func (a *answer) typed() string {
	if t := contentType(a.Response); strings.HasPrefix(t, "application/vnd.") {
		return t
	}
	return ""
}

func isDigest(ref string) bool { return strings.Contains(ref, ":") }

// HeadManifest describes what a tag or a digest names. Docker Hub does not count it. Of a registry whose answer lacks the
// digest, the type or the size, the manifest is fetched.
func (c *Client) HeadManifest(ctx context.Context, repository, ref string) (v1.Descriptor, error) {
	d, _, err := c.InspectManifest(ctx, repository, ref)
	return d, err
}

// InspectManifest is HeadManifest with the headers of the answer, which are foreign text.
func (c *Client) InspectManifest(ctx context.Context, repository, ref string) (_ v1.Descriptor, _ http.Header, err error) {
	defer c.about(&err, "look up %s %s", repository, ref)
	a, err := c.askManifest(ctx, http.MethodHead, repository, ref)
	var header http.Header
	switch {
	case err == nil:
		a.discard()
		if d := a.claimed(); d != "" && (!isDigest(ref) || ref == d.String()) && a.typed() != "" && a.ContentLength > 0 {
			c.recent.note(repository, d, ref)
			return v1.Descriptor{MediaType: a.typed(), Digest: d, Size: a.ContentLength}, a.Header, nil
		}
		header = a.Header
	case !isForeign(err): // else the URL may be signed for GET alone, or only a body would show that a 404 is a registry's
		return v1.Descriptor{}, nil, err
	}
	m, err := c.getManifest(ctx, repository, ref)
	c.recent.note(repository, m.Digest, ref)
	return v1.Descriptor{MediaType: m.MediaType, Digest: m.Digest, Size: int64(len(m.Body))}, header, err
}

// recentTags are those that were looked up last, by what they named. Safe for concurrent use.
type recentTags struct {
	mu sync.Mutex // guards both
	// young takes the place of old when it has maxRecent.
	young, old map[[2]string]string
}

const maxRecent = 1024

func (r *recentTags) note(repository string, d digest.Digest, ref string) {
	if d == "" || isDigest(ref) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.young == nil || len(r.young) == maxRecent {
		r.young, r.old = map[[2]string]string{}, r.young
	}
	r.young[[2]string{repository, d.String()}] = ref
}

func (r *recentTags) of(repository, d string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.young[[2]string{repository, d}], r.old[[2]string{repository, d}])
}

// GetManifest fetches what a tag or a digest names. It is checked against the digest that was asked for, else against the one
// that the registry names. One that it does not give by digest is asked for by the tag under which it was just found: Ollama's
// registry has no other way, nor has registry.k8s.io for signatures.
func (c *Client) GetManifest(ctx context.Context, repository, ref string) (_ Manifest, err error) {
	defer c.about(&err, "get %s %s", repository, ref)
	m, err := c.getManifest(ctx, repository, ref)
	e, ok := errors.AsType[*Error](err)
	if tag := c.recent.of(repository, ref); tag != "" && ok && (errors.Is(e.Kind, ErrNotFound) || e.Status == http.StatusInternalServerError) {
		if tagged, err := c.getManifest(ctx, repository, tag); err == nil && tagged.Digest.String() == ref {
			return tagged, nil
		}
	}
	return m, err
}

func (c *Client) getManifest(ctx context.Context, repository, ref string) (Manifest, error) {
	a, err := c.askManifest(ctx, http.MethodGet, repository, ref)
	if err != nil {
		return Manifest{}, err
	}
	m := Manifest{MediaType: a.typed(), Digest: a.claimed()}
	if m.Body, err = a.read(MaxManifest); err != nil {
		return Manifest{}, err
	}
	if isDigest(ref) {
		m.Digest = digest.Digest(ref)
	}
	if m.Digest == "" {
		m.Digest = digest.FromBytes(m.Body)
	} else if got := m.Digest.Algorithm().FromBytes(m.Body); got != m.Digest {
		return Manifest{}, failure(ErrCorrupt, "the manifest has the digest %s, expected %s", got, m.Digest)
	}
	if !json.Valid(m.Body) {
		return Manifest{}, failure(ErrUnavailable, "the response is not a manifest: it is not JSON")
	}
	if m.MediaType == "" {
		o, guessed := m.outline(), v1.MediaTypeImageManifest
		if o.Manifests != nil {
			guessed = v1.MediaTypeImageIndex
		}
		m.MediaType = cmp.Or(o.MediaType, guessed)
	}
	return m, nil
}

// PutManifest stores a manifest under a tag or its digest. If it has a subject and the registry does not say that it has noted
// that, it is added to the subject's fallback tag. A registry that changes the manifest is ErrCorrupt.
func (c *Client) PutManifest(ctx context.Context, repository, ref string, m Manifest) (err error) {
	defer c.about(&err, "put %s %s", repository, ref)
	a, err := c.putManifest(ctx, repository, ref, m)
	if err != nil || a.Header.Get("Oci-Subject") != "" {
		return err
	}
	return c.list(ctx, repository, m, true)
}

// PutTag is PutManifest on the condition that the tag names was, or with an empty one that it is not there. Pontoon answers
// ErrChanged otherwise; most registries ignore the condition.
func (c *Client) PutTag(ctx context.Context, repository, tag string, m Manifest, was digest.Digest) error {
	condition := http.Header{"If-None-Match": {"*"}}
	if was != "" {
		condition = http.Header{"If-Match": {`"` + was.String() + `"`}}
	}
	return c.With(condition).PutManifest(ctx, repository, tag, m)
}

func (c *Client) putManifest(ctx context.Context, repository, ref string, m Manifest) (*answer, error) {
	var tag url.Values
	if !isDigest(ref) && m.Digest.Validate() == nil && m.Digest.Algorithm() != digest.Canonical { // by tag it would get a SHA-256
		tag, ref = url.Values{"tag": {ref}}, m.Digest.String()
	}
	r, err := c.at(http.MethodPut, repository, "manifests", ref)
	if err != nil {
		return nil, err
	}
	r.header.Set("Content-Type", m.MediaType)
	r.body, r.url.RawQuery = m.Body, tag.Encode()
	a, err := c.write(ctx, r)
	if err != nil {
		return nil, err
	}
	if d := a.claimed(); d != "" && d != cmp.Or(m.Digest, digest.FromBytes(m.Body)) {
		return nil, failure(ErrCorrupt, "the registry has stored the manifest as %s, which is not its digest", d)
	}
	if tag != nil && a.Header.Get("Oci-Tag") == "" {
		return nil, failure(ErrUnsupported, "the registry cannot tag a manifest with a %s digest", m.Digest.Algorithm())
	}
	return a, nil
}

// write is do for a request that changes something, and whose answer has no body that matters.
func (c *Client) write(ctx context.Context, r *request) (*answer, error) {
	a, err := c.do(ctx, r)
	if err != nil {
		return nil, err
	}
	if a.discard(); a.StatusCode == http.StatusOK && isPage(a.Response) { // a portal says 200 to everything
		return nil, pageError(a.Response)
	}
	return a, nil
}

// DeleteManifest deletes a tag and nothing else, or the manifest of a digest, which also leaves the fallback tag of its subject.
func (c *Client) DeleteManifest(ctx context.Context, repository, ref string) (err error) {
	defer c.about(&err, "delete %s %s", repository, ref)
	r, err := c.at(http.MethodDelete, repository, "manifests", ref)
	if err != nil {
		return err
	}
	if isDigest(ref) && !c.hasReferrers.Load() {
		m, err := c.getManifest(ctx, repository, ref)
		if err == nil {
			err = c.list(ctx, repository, m, false)
		}
		if err != nil {
			return err
		}
	}
	_, err = c.write(ctx, r)
	if e, ok := errors.AsType[*Error](err); ok && e.Status == http.StatusBadRequest && !isDigest(ref) {
		e.Kind = ErrUnsupported // distribution 2 takes the tag for a bad digest
	}
	return err
}
