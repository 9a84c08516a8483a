package harness

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// ImageSetLayerSize is the size in bytes of the layers of ImageSet.PushImage.
const ImageSetLayerSize = 256 << 10

// ImageSet pushes images with retries and records them, so that a test can look for them in another registry.
type ImageSet struct {
	T *testing.T
	// Digests is keyed by repository:tag, and Referrers by repository@subject.
	Digests, Referrers map[string]string
	// Layers are the digests of the layers that tags still reference.
	Layers []string
}

// NewImageSet returns an empty ImageSet.
func NewImageSet(t *testing.T) *ImageSet {
	return &ImageSet{T: t, Digests: map[string]string{}, Referrers: map[string]string{}}
}

// Put pushes a manifest and its blobs, retrying for up to a minute. An empty tag pushes by digest.
func (m *ImageSet) Put(r *Client, repo, tag string, body Manifest, blobs ...[]byte) Descriptor {
	m.T.Helper()
	d := Describe(body.MediaType, body.Encode())
	Eventually(m.T, time.Minute, "a push to "+repo, func() (err error) {
		for _, content := range blobs {
			err = cmp.Or(err, r.PushBlob(m.T.Context(), repo, content))
		}
		return cmp.Or(err, r.PutManifest(m.T.Context(), repo, cmp.Or(tag, d.Digest), body.MediaType, body.Encode()))
	})
	if tag != "" {
		m.Digests[repo+":"+tag] = d.Digest
	}
	return d
}

// PushImage pushes an image with a layer that all images share and a layer derived from name.
func (m *ImageSet) PushImage(r *Client, repo, tag, name string) Descriptor {
	m.T.Helper()
	base, own, config := RandomBytes("base", ImageSetLayerSize), RandomBytes(name, ImageSetLayerSize), fmt.Appendf(nil, `{"os":"linux","architecture":"amd64","author":%q}`, name)
	m.Layers = append(m.Layers, DigestOf(own))
	return m.Put(r, repo, tag, Manifest{MediaType: MediaManifest, Config: new(Describe(MediaConfig, config)),
		Layers: []Descriptor{Describe(MediaLayer, base), Describe(MediaLayer, own)}}, base, own, config)
}

// Signer writes signatures in the tag format of cosign 2, for cases in which cosign is not installed, is too slow or
// refuses to sign.
type Signer struct {
	Key crypto.Signer
	// Certificate, if not empty, is a PEM certificate that is attached to signatures.
	PublicKeyFile, Certificate string
}

// NewSigner returns a Signer with a new key.
func NewSigner(t *testing.T) Signer {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	Must(t, err)
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	Must(t, err)
	q := Signer{Key: key, PublicKeyFile: filepath.Join(t.TempDir(), "cosign.pub")}
	ReplaceFile(t, q.PublicKeyFile, string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
	return q
}

// Signature returns the tag, manifest and blobs of a signature of the image digest.
func (q Signer) Signature(t *testing.T, image string) (string, Manifest, [][]byte) {
	payload := fmt.Appendf(nil, `{"critical":{"identity":{"docker-reference":""},"image":{"docker-manifest-digest":%q},"type":"cosign container image signature"}}`, image)
	sum := sha256.Sum256(payload)
	signature, err := q.Key.Sign(rand.Reader, sum[:], crypto.SHA256)
	Must(t, err)
	layer := Describe("application/vnd.dev.cosign.simplesigning.v1+json", payload)
	layer.Annotations = map[string]string{"dev.cosignproject.cosign/signature": base64.StdEncoding.EncodeToString(signature)}
	if q.Certificate != "" {
		layer.Annotations["dev.sigstore.cosign/certificate"] = q.Certificate
	}
	body := Manifest{MediaType: MediaManifest, Config: new(Describe(MediaConfig, []byte("{}"))), Layers: []Descriptor{layer}}
	return strings.Replace(image, ":", "-", 1) + ".sig", body, [][]byte{[]byte("{}"), payload}
}

// Sign pushes a signature of the image digest.
func (q Signer) Sign(t *testing.T, r *Client, repo, image string) {
	tag, body, blobs := q.Signature(t, image)
	NewImageSet(t).Put(r, repo, tag, body, blobs...)
}
