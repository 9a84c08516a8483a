package oci

import (
	"bytes"
	"context"
	"net/http"
	"net/url"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxImageLayers limits the layers that PullImage looks up.
const maxImageLayers = 2000

// Image is a manifest or an index that a caller may pull.
type Image struct {
	Digest  string
	IsIndex bool
	// Manifests holds the entries of an index.
	Manifests []ocispec.Descriptor
	// Layers holds the distinct layers of a manifest, except foreign layers. The repository has all of them.
	Layers []Layer
}

// Layer is a stored layer.
type Layer struct {
	Digest string
	Size   int64
}

// PullImage pulls a manifest on behalf of an authenticated caller, for preheating. It applies the same permissions and policies as
// a GET by a client that may only pull. It records the pull, unless the caller is the system, as for a preheat rule. In a
// pull-through cache, it waits until the layers are stored.
func (h *Handler) PullImage(ctx context.Context, id policy.Identity, repository, reference string) (Image, error) {
	if err := meta.ParseRepository(repository); err != nil {
		return Image{}, err
	}
	id.Judged = 0 // the caller was authorized for another permission
	res := &bufferedResponse{header: http.Header{}}
	req := &http.Request{Method: http.MethodGet, URL: &url.URL{}, Header: http.Header{"User-Agent": {"pontoon-preheat"}}}
	c := &call{
		Handler: h, route: route{target: targetManifest, name: repository, ref: reference}, w: res, r: req.WithContext(ctx),
		identity: id, required: []policy.Access{{Repository: repository, Verb: policy.Pull}}, pullOnly: true,
	}
	defer c.memory.Release()
	if err := c.maskStaleNotFound(c.getManifest()); err != nil {
		return Image{}, err
	}
	if err := c.reserveForParsing(res.Bytes()); err != nil {
		return Image{}, err
	}
	var body struct{ Manifests, Layers []ocispec.Descriptor }
	if err := meta.UnmarshalManifest(res.Bytes(), &body); err != nil {
		return Image{}, invalid(metav1.Noun_NOUN_MANIFEST, "manifest: %v", err)
	}
	c.memory.Release() // fetching the layers can take minutes
	image := Image{Digest: res.header.Get(headerDigest), IsIndex: body.Manifests != nil && body.Layers == nil, Manifests: body.Manifests}
	d, err := meta.ParseDigest(image.Digest)
	if err == nil && !image.IsIndex {
		image.Layers, err = c.storedLayers(d, body.Layers)
	}
	return image, err
}

// storedLayers looks up the layers of a manifest in the repository, because a manifest can contain any digest and size.
func (c *call) storedLayers(manifest meta.Digest, listed []ocispec.Descriptor) (layers []Layer, err error) {
	if len(listed) > maxImageLayers {
		return nil, invalid(metav1.Noun_NOUN_MANIFEST, "the image has %d layers, expected at most %d", len(listed), maxImageLayers)
	}
	if c.mayFetch() {
		if err := c.Proxy.FetchLayers(c.r.Context(), c.name, manifest); err != nil {
			return nil, err
		}
	}
	err = c.view(false, func(v *meta.View) error {
		m, err := v.Manifest(c.name, manifest)
		if err != nil {
			return err
		}
		seen, foreign := map[meta.Digest]bool{}, map[meta.Digest]bool{}
		for _, d := range m.GetOptionalBlobs() {
			foreign[meta.Digest(d)] = true
		}
		for _, layer := range listed {
			d, err := meta.ParseDigest(layer.Digest.String())
			if err != nil {
				return err
			}
			switch row, err := c.admittedLayer(v, d); {
			case err == nil && !seen[d]:
				seen[d], layers = true, append(layers, Layer{d.String(), row.GetSize()})
			case meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN && foreign[d]:
			case meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN && c.proxied != nil:
				return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_PROXY,
					"blob %s: could not be stored in %s: check the project's quota and the node's log, and try again", d, c.name)
			case err != nil:
				return err
			}
		}
		return nil
	})
	return layers, err
}

// bufferedResponse is an http.ResponseWriter that keeps the response in memory.
type bufferedResponse struct {
	bytes.Buffer
	header http.Header
}

func (b *bufferedResponse) Header() http.Header { return b.header }

func (*bufferedResponse) WriteHeader(int) {}
