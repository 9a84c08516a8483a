package remote

import (
	"cmp"
	"context"
	_ "crypto/sha256" // registers the algorithm with go-digest
	_ "crypto/sha512"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// MaxManifest is the maximum size of a manifest in bytes, as the distribution specification recommends.
const MaxManifest = 4 << 20

const (
	// acceptedManifestTypes lists every type, because Distribution converts manifests of types that a client omits
	// (REMOTE-4).
	acceptedManifestTypes = v1.MediaTypeImageIndex + ", " + v1.MediaTypeImageManifest + ", " +
		dockerManifestList + ", " + dockerManifest + ", */*"
	dockerManifestList = "application/vnd.docker.distribution.manifest.list.v2+json"
	dockerManifest     = "application/vnd.docker.distribution.manifest.v2+json"
	schema1            = "application/vnd.docker.distribution.manifest.v1+"
)

// Manifest is a manifest exactly as the registry stores it.
type Manifest struct {
	MediaType string
	Digest    digest.Digest
	Body      []byte
}

// digest returns m.Digest or, if that is empty, the SHA-256 digest of the body.
func (m Manifest) digest() digest.Digest { return cmp.Or(m.Digest, digest.FromBytes(m.Body)) }

// manifestFields holds the fields of a manifest that this package uses.
type manifestFields struct {
	SchemaVersion           int
	MediaType, ArtifactType string
	Config                  struct{ MediaType string }
	Manifests               []struct{}
	Subject                 *struct{ Digest digest.Digest }
}

func (m Manifest) fields() (fields manifestFields) {
	_ = json.Unmarshal(m.Body, &fields) // the recipient validates the manifest
	return fields
}

// annotations is separate from fields, because annotations are rarely needed and can take many times their size.
func (m Manifest) annotations() map[string]string {
	var fields struct{ Annotations map[string]string }
	_ = json.Unmarshal(m.Body, &fields) // the recipient validates the manifest
	return fields.Annotations
}

// mediaType returns the type of a manifest that was served as the given type, which may be empty or wrong. The manifest's
// own field comes first, because the digest covers it.
func (f manifestFields) mediaType(served string) string {
	isIndex := served == v1.MediaTypeImageIndex || served == dockerManifestList
	isImage := served == v1.MediaTypeImageManifest || served == dockerManifest
	switch {
	case f.MediaType != "":
		return f.MediaType
	case f.Manifests != nil && f.Config.MediaType == "" && !isIndex:
		return v1.MediaTypeImageIndex
	case f.Manifests == nil && f.Config.MediaType != "" && !isImage:
		return v1.MediaTypeImageManifest
	}
	return cmp.Or(served, v1.MediaTypeImageManifest)
}

func (c *Client) requestManifest(ctx context.Context, method, repository, ref string) (*response, error) {
	r, err := c.newRequest(method, repository, "manifests", ref)
	if err != nil {
		return nil, err
	}
	r.header.Set("Accept", acceptedManifestTypes)
	exempt, known := c.exempt.get(repository)
	r.pull, r.exempt = method == http.MethodGet, exempt
	resp, err := c.do(ctx, r)
	// Docker Hub's pull limit does not apply to some publishers. A HEAD request shows whether this is one of them.
	if e, ok := errors.AsType[*Error](err); ok && e.unsent && r.pull && !known && c.Budget().Refill.After(time.Now()) {
		head, headErr := c.requestManifest(ctx, http.MethodHead, repository, ref)
		if headErr != nil {
			return nil, err
		}
		head.discard()
		r.exempt, _ = c.exempt.get(repository)
		resp, err = c.do(ctx, r)
	}
	if errors.Is(err, ErrLimited) && r.pull && r.exempt {
		c.exempt.put(repository, false)
	}
	if err != nil {
		return nil, err
	}
	c.servedManifest.Store(true)
	c.exempt.put(repository, resp.Header.Get("Ratelimit-Remaining") == "")
	if strings.HasPrefix(contentType(resp.Response), schema1) {
		resp.discard()
		return nil, schema1Error()
	}
	return resp, nil
}

func schema1Error() error {
	return newError(ErrUnsupported, "the manifest uses Docker schema 1: push the image again with a current client")
}

// contentDigest returns the Docker-Content-Digest header, or "" if it is missing or invalid.
func (resp *response) contentDigest() digest.Digest {
	if d := digest.Digest(resp.Header.Get("Docker-Content-Digest")); d.Validate() == nil {
		return d
	}
	return ""
}

// manifestType returns the response's media type, or "" if it is a generic one.
func (resp *response) manifestType() string {
	if t := contentType(resp.Response); strings.HasPrefix(t, "application/vnd.") {
		return t
	}
	return ""
}

func isDigest(ref string) bool { return strings.Contains(ref, ":") }

// HeadManifest returns the descriptor of the manifest that a tag or digest refers to. It uses HEAD, which Docker Hub does
// not count as a pull, and fetches the manifest only if the response is inconclusive or lacks the digest, type or size.
func (c *Client) HeadManifest(ctx context.Context, repository, ref string) (v1.Descriptor, error) {
	d, _, err := c.InspectManifest(ctx, repository, ref)
	return d, err
}

// InspectManifest is like HeadManifest but also returns the response headers, which are untrusted.
func (c *Client) InspectManifest(ctx context.Context, repository, ref string) (_ v1.Descriptor, _ http.Header, err error) {
	defer c.wrapError(&err, "look up %s", imageName(repository, ref))
	resp, err := c.requestManifest(ctx, http.MethodHead, repository, ref)
	var header http.Header
	switch {
	case err == nil:
		resp.discard()
		hasSize := resp.ContentLength > 0 && resp.Header.Get("Content-Encoding") == ""
		if d := resp.contentDigest(); d != "" && (!isDigest(ref) || ref == d.String()) && resp.manifestType() != "" && hasSize {
			c.rememberTag(repository, d, ref)
			return v1.Descriptor{MediaType: resp.manifestType(), Digest: d, Size: resp.ContentLength}, resp.Header, nil
		}
		header = resp.Header
	case !isInconclusiveHead(err):
		return v1.Descriptor{}, nil, err
	}
	m, err := c.getManifest(ctx, repository, ref)
	c.rememberTag(repository, m.Digest, ref)
	return v1.Descriptor{MediaType: m.MediaType, Digest: m.Digest, Size: int64(len(m.Body))}, header, err
}

// isInconclusiveHead reports whether a GET may succeed after a HEAD failed with err, or at least return the reason, for
// which a HEAD response has no body. A server may not implement HEAD, and a bucket's URL may be signed only for GET.
func isInconclusiveHead(err error) bool {
	e, ok := errors.AsType[*Error](err)
	if !ok || e.fromTokenServer {
		return false
	}
	switch e.Status {
	case http.StatusBadRequest, http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusNotAcceptable,
		http.StatusPreconditionFailed, http.StatusUnavailableForLegalReasons, http.StatusNotImplemented:
		return true
	}
	return e.foreign || e.unconfirmed
}

func (c *Client) rememberTag(repository string, d digest.Digest, ref string) {
	if d != "" && !isDigest(ref) {
		c.tagOf.put([2]string{repository, d.String()}, ref)
	}
}

// GetManifest fetches the manifest that a tag or digest refers to. It verifies the content against the requested digest
// or, for a tag, the digest that the registry reports. If a request by digest fails, it retries with the tag that
// recently resolved to that digest. Ollama's registry requires this, as does registry.k8s.io for signatures.
func (c *Client) GetManifest(ctx context.Context, repository, ref string) (_ Manifest, err error) {
	defer c.wrapError(&err, "get %s", imageName(repository, ref))
	m, err := c.getManifest(ctx, repository, ref)
	e, ok := errors.AsType[*Error](err)
	tag, _ := c.tagOf.get([2]string{repository, ref})
	if tag != "" && ok && (errors.Is(e.Kind, ErrNotFound) || e.Status == http.StatusInternalServerError) {
		if tagged, err := c.getManifest(ctx, repository, tag); err == nil && tagged.Digest.String() == ref {
			return tagged, nil
		}
	}
	return m, err
}

func (c *Client) getManifest(ctx context.Context, repository, ref string) (Manifest, error) {
	resp, err := c.requestManifest(ctx, http.MethodGet, repository, ref)
	if err != nil {
		return Manifest{}, err
	}
	m := Manifest{Digest: resp.contentDigest()}
	if m.Body, err = resp.readWith(c.readAll, MaxManifest); err != nil {
		return Manifest{}, err
	}
	if isDigest(ref) {
		m.Digest = digest.Digest(ref)
	}
	fields := m.fields()
	isManifest := fields.SchemaVersion != 0 || fields.MediaType != "" || fields.Config.MediaType != "" || fields.Manifests != nil
	got := cmp.Or(m.Digest, digest.FromBytes(nil)).Algorithm().FromBytes(m.Body)
	switch {
	case fields.SchemaVersion == 1:
		return Manifest{}, schema1Error()
	case !isManifest && (m.Digest == "" || len(m.Body) == 0 || isMarkup(m.Body) || (got != m.Digest && json.Valid(m.Body))):
		return Manifest{}, resp.unexpected("a manifest", m.Body)
	case m.Digest != "" && got != m.Digest:
		return Manifest{}, newError(ErrCorrupt, "the manifest has the digest %s, expected %s", got, m.Digest)
	case !json.Valid(m.Body):
		return Manifest{}, resp.unexpected("a manifest", m.Body)
	}
	m.Digest, m.MediaType = got, fields.mediaType(resp.manifestType())
	return m, nil
}

// PutManifest stores a manifest under a tag or its digest. If the manifest has a subject and the registry does not
// acknowledge it, the manifest is added to the subject's fallback tag. PutManifest returns ErrCorrupt if the registry
// modifies the manifest.
func (c *Client) PutManifest(ctx context.Context, repository, ref string, m Manifest) (err error) {
	defer c.wrapError(&err, "put %s", imageName(repository, ref))
	put := c.putManifest
	if isOwnFallbackTag(ref, m) {
		put = c.putUnderOwnFallbackTag
	}
	resp, err := put(ctx, repository, ref, m)
	if err != nil || resp.Header.Get("Oci-Subject") != "" {
		return c.checkPrecondition(ctx, repository, ref, err)
	}
	return c.updateFallbackTag(ctx, repository, m, true)
}

// checkPrecondition returns err, after making it match ErrChanged if it results from the precondition that With added.
// Status 412 alone does not show that: Harbor ignores preconditions, and uses the status for immutable tags.
func (c *Client) checkPrecondition(ctx context.Context, repository, ref string, err error) error {
	e, ok := errors.AsType[*Error](err)
	if !ok || e.Status != http.StatusPreconditionFailed {
		return err
	}
	expected := strings.Trim(c.header.Get("If-Match"), `"`)
	switch {
	case c.IsPontoon():
		e.unconditional = false
	case expected != "" || c.header.Get("If-None-Match") != "":
		now, lookupErr := c.withoutHeaders().HeadManifest(ctx, repository, ref)
		e.unconditional = (lookupErr != nil && !errors.Is(lookupErr, ErrNotFound)) || now.Digest.String() == expected
	}
	return err
}

// PutTag is like PutManifest, with the precondition that the tag points to previous or, if previous is empty, does not
// exist. If the precondition fails on a Pontoon registry, it returns ErrChanged. Most other registries ignore the
// precondition.
func (c *Client) PutTag(ctx context.Context, repository, tag string, m Manifest, previous digest.Digest) error {
	condition := http.Header{"If-None-Match": {"*"}}
	if previous != "" {
		condition = http.Header{"If-Match": {`"` + previous.String() + `"`}}
	}
	return c.With(condition).PutManifest(ctx, repository, tag, m)
}

func (c *Client) putManifest(ctx context.Context, repository, ref string, m Manifest) (*response, error) {
	var tag url.Values
	// A push by tag would assign a SHA-256 digest.
	if !isDigest(ref) && m.Digest.Validate() == nil && m.Digest.Algorithm() != digest.Canonical {
		tag, ref = url.Values{"tag": {ref}}, m.Digest.String()
	}
	r, err := c.newRequest(http.MethodPut, repository, "manifests", ref)
	if err != nil {
		return nil, err
	}
	r.header.Set("Content-Type", m.MediaType)
	r.body, r.url.RawQuery = m.Body, tag.Encode()
	resp, err := c.doWrite(ctx, r)
	if err != nil {
		return nil, err
	}
	if d := resp.contentDigest(); d != "" && d != m.digest() {
		return nil, newError(ErrCorrupt, "the registry has stored the manifest as %s, which is not its digest", d)
	}
	if tag != nil && resp.Header.Get("Oci-Tag") == "" {
		return nil, newError(ErrUnsupported, "the registry cannot tag a manifest with a %s digest", m.Digest.Algorithm())
	}
	return resp, nil
}

// doWrite is like do for a modifying request whose response body is not needed.
func (c *Client) doWrite(ctx context.Context, r *request) (*response, error) {
	resp, err := c.do(ctx, r)
	if err != nil {
		return nil, err
	}
	body, _ := resp.read(maxErrorBody)                             // the status suffices if the body cannot be read
	if resp.StatusCode == http.StatusOK && isHTML(resp.Response) { // a captive portal responds 200 to everything
		return nil, resp.pageError(body)
	}
	return resp, nil
}

// DeleteManifest deletes only the tag if ref is a tag. If ref is a digest, it deletes the manifest and removes it from
// its subject's fallback tag.
func (c *Client) DeleteManifest(ctx context.Context, repository, ref string) (err error) {
	defer c.wrapError(&err, "delete %s", imageName(repository, ref))
	r, err := c.newRequest(http.MethodDelete, repository, "manifests", ref)
	if err != nil {
		return err
	}
	if isDigest(ref) && !c.hasReferrers.Load() {
		m, err := c.getManifest(ctx, repository, ref)
		if err == nil {
			err = c.updateFallbackTag(ctx, repository, m, false)
		}
		if err != nil {
			return err
		}
	}
	_, err = c.doWrite(ctx, r)
	if e, ok := errors.AsType[*Error](err); ok && e.Status == http.StatusBadRequest && !e.fromTokenServer && !isDigest(ref) {
		e.Kind = ErrUnsupported // Distribution 2 treats the tag as an invalid digest
	}
	return c.checkPrecondition(ctx, repository, ref, err)
}

// imageName returns REPOSITORY:TAG or REPOSITORY@DIGEST for an error message.
func imageName(repository, ref string) string {
	if strings.Contains(ref, ":") {
		return repository + "@" + ref
	}
	return repository + ":" + ref
}
