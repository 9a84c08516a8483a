// Package signtest provides an in-memory registry without listeners, and keys that sign like cosign, for tests of
// signature verification. Signatures made by the real cosign are in the testdata of package signature. No product code
// imports it.
package signtest

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The media types of cosign's signature layers, experimental referrers and bundles.
const (
	CosignLayer    = "application/vnd.dev.cosign.simplesigning.v1+json"
	CosignArtifact = "application/vnd.dev.cosign.artifact.sig.v1+json"
	Bundle         = "application/vnd.dev.sigstore.bundle.v0.3+json"
)

// Must fails the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Registry is a metadata store with blobs in memory. Its Open method is safe for concurrent use.
type Registry struct {
	*meta.Solo
	// Blobs maps digest strings to contents. A test may delete or corrupt them.
	Blobs sync.Map
	// Actor is the caller of all commands that pass through Propose. If it is nil, everything is allowed.
	Actor *metav1.Actor

	t       testing.TB
	uploads int
}

// NewRegistry returns an empty registry that is closed when the test ends.
func NewRegistry(t testing.TB) *Registry {
	t.Helper()
	return &Registry{Solo: metatest.NewSolo(t, metatest.Now), t: t}
}

// Open reads a blob.
func (r *Registry) Open(_ context.Context, b *metav1.Blob) (io.ReadCloser, error) {
	body, ok := r.Blobs.Load(b.GetKey()[strings.LastIndex(b.GetKey(), "/")+1:])
	if !ok {
		return nil, errors.New("the store has lost it")
	}
	return io.NopCloser(bytes.NewReader(body.([]byte))), nil
}

// Propose proposes a command on behalf of r.Actor.
func (r *Registry) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	c.Envelope = &metav1.Envelope{Actor: r.Actor}
	return r.Solo.Propose(ctx, c)
}

// Do proposes a command given in protobuf text format, and fails the test on an error.
func (r *Registry) Do(format string, args ...any) *metav1.Result {
	r.t.Helper()
	return metatest.Do(r.t, r, format, args...)
}

// Packed converts a digest to the binary form of package meta.
func Packed(d digest.Digest) meta.Digest { return metatest.Digest(d) }

func (r *Registry) upload(repository string, body []byte) *metav1.CommitUpload {
	r.uploads++
	id, d := fmt.Sprintf("%032d", r.uploads), digest.FromBytes(body)
	r.Blobs.Store(d.String(), body)
	opened := r.Do(`open_upload {repository: %q id: %q store: "s" algorithm: 1}`, repository, id)
	return &metav1.CommitUpload{
		Repository: repository, Id: id, Revision: opened.GetUpload().GetRevision(), Digest: Packed(d).Bytes(), Size: int64(len(body)),
		Key: "solo/" + id + "/" + d.String(),
	}
}

// Put pushes a manifest without uploading its blobs, and tags it unless tag is empty.
func (r *Registry) Put(repository, tag string, body []byte) ocispec.Descriptor {
	r.t.Helper()
	facts, err := meta.ParseManifest("", body)
	Must(r.t, err)
	d := ocispec.Descriptor{MediaType: facts.MediaType, Digest: digest.FromBytes(body), Size: int64(len(body))}
	c := &metav1.PutManifest{
		Repository: repository, Digest: Packed(d.Digest).Bytes(), MediaType: d.MediaType, Size: d.Size, Body: body,
		Subject: facts.Subject.Bytes(), ArtifactType: facts.ArtifactType, Annotations: facts.Annotations, Tags: strings.Fields(tag),
	}
	if len(body) > 64<<10 {
		c.Body, c.Annotations, c.Upload = nil, nil, r.upload(repository, body)
	}
	for _, b := range facts.Blobs {
		if _, pushed := r.Blobs.Load(b.String()); pushed {
			c.Blobs = append(c.Blobs, b.Bytes())
		}
	}
	_, err = r.Propose(r.t.Context(), &metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: c}})
	Must(r.t, err)
	return d
}

// Image pushes an image that is tagged with name. The same name always gives the same digest.
func (r *Registry) Image(repository, name string) ocispec.Descriptor {
	r.t.Helper()
	body := fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"manifests":[],"annotations":{"name":%q}}`, meta.MediaTypeIndex, name)
	return r.Put(repository, name, body)
}

// Layer is a signature layer.
type Layer struct {
	MediaType   string
	Body        []byte
	Annotations map[string]string
}

// Blob pushes a blob.
func (r *Registry) Blob(repository string, body []byte) {
	r.t.Helper()
	_, err := r.Propose(r.t.Context(), &metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: r.upload(repository, body)}})
	Must(r.t, err)
}

// Attach pushes one manifest with the signature layers. It is a referrer of image or, if artifactType is empty, has
// cosign's signature tag.
func (r *Registry) Attach(repository string, image ocispec.Descriptor, artifactType string, layers ...Layer) ocispec.Descriptor {
	r.t.Helper()
	m := ocispec.Manifest{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: meta.MediaTypeImage, Config: ocispec.DescriptorEmptyJSON}
	tag := TagOf(image)
	if artifactType != "" {
		m.ArtifactType, m.Subject, tag = artifactType, &image, ""
	}
	pushed := map[digest.Digest]bool{}
	for _, l := range layers {
		d := digest.FromBytes(l.Body)
		if !pushed[d] {
			r.Blob(repository, l.Body)
		}
		pushed[d] = true
		m.Layers = append(m.Layers, ocispec.Descriptor{
			MediaType:   l.MediaType,
			Digest:      d,
			Size:        int64(len(l.Body)),
			Annotations: l.Annotations,
		})
	}
	body, err := json.Marshal(m)
	Must(r.t, err)
	return r.Put(repository, tag, body)
}

// TagOf returns cosign's tag for the signatures of an image.
func TagOf(image ocispec.Descriptor) string { return "sha256-" + image.Digest.Encoded() + ".sig" }

// Key is a private key that signs like cosign 2.
type Key struct {
	*ecdsa.PrivateKey
	t testing.TB
}

// NewKey generates a random key.
func NewKey(t testing.TB) Key {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	Must(t, err)
	return Key{key, t}
}

// PEM returns the public key as PEM.
func (k Key) PEM() string {
	der, err := x509.MarshalPKIXPublicKey(k.Public())
	Must(k.t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

// Signer returns a signer that trusts the key.
func (k Key) Signer(name string) *metav1.Signer {
	return &metav1.Signer{Name: name, Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: k.PEM()}}}
}

// Payload returns the payload that cosign 2 signs for an image.
func Payload(image ocispec.Descriptor) []byte {
	return fmt.Appendf(nil, `{"critical":{"image":{"docker-manifest-digest":%q},"type":"cosign container image signature"}}`, image.Digest)
}

// Signs returns a signature of an image. If chain is given, it includes the key's certificate and its issuers.
func (k Key) Signs(image ocispec.Descriptor, chain ...*x509.Certificate) Layer {
	sum := sha256.Sum256(Payload(image))
	signature, err := ecdsa.SignASN1(rand.Reader, k.PrivateKey, sum[:])
	Must(k.t, err)
	annotations := map[string]string{"dev.cosignproject.cosign/signature": base64.StdEncoding.EncodeToString(signature)}
	l := Layer{CosignLayer, Payload(image), annotations}
	if len(chain) > 0 {
		l.Annotations["dev.sigstore.cosign/certificate"], l.Annotations["dev.sigstore.cosign/chain"] = PEM(chain[0]), PEM(chain[1:]...)
	}
	return l
}

// PEM encodes certificates as PEM.
func PEM(all ...*x509.Certificate) (text string) {
	for _, c := range all {
		text += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}))
	}
	return text
}

// Authority is a certificate authority for code signing.
type Authority struct {
	Certificate *x509.Certificate
	key         Key
}

// NewAuthority returns a root authority that never expires.
func NewAuthority(t testing.TB) Authority {
	a := Authority{key: NewKey(t), Certificate: &x509.Certificate{
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}}
	a.Certificate.Subject.CommonName = "root"
	a.Certificate = a.issue(a.Certificate, a.key)
	return a
}

// Certify issues a certificate for builds@example.com, "CN=builds,O=Acme,ST=WA,C=US", with the given validity period. The
// change functions may modify the template first.
func (a Authority) Certify(k Key, from, to time.Time, change ...func(*x509.Certificate)) *x509.Certificate {
	c := &x509.Certificate{
		NotBefore: from, NotAfter: to, EmailAddresses: []string{"builds@example.com"},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning},
	}
	c.Subject.CommonName = "builds"
	c.Subject.Organization = []string{"Acme"}
	c.Subject.Province = []string{"WA"}
	c.Subject.Country = []string{"US"}
	for _, f := range change {
		f(c)
	}
	return a.issue(c, k)
}

func (a Authority) issue(c *x509.Certificate, k Key) *x509.Certificate {
	der, err := x509.CreateCertificate(rand.Reader, c, a.Certificate, k.Public(), a.key.PrivateKey)
	Must(k.t, err)
	c, err = x509.ParseCertificate(der)
	Must(k.t, err)
	return c
}

// Signer returns a signer that trusts the authority's certificates for builds@example.com.
func (a Authority) Signer(name string) *metav1.Signer {
	return &metav1.Signer{Name: name, Kind: &metav1.Signer_Certificate{
		Certificate: &metav1.CertificateSigner{Roots: PEM(a.Certificate), Subject: "builds@example.com"},
	}}
}
