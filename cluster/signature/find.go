package signature

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// format is a signature format, as named in Judgement.format.
type format string

const (
	cosignFormat   format = "cosign"
	bundleFormat   format = "bundle"
	notationFormat format = "notation"
)

const coseLayer = "application/cose"

// formatOf returns the format of a layer media type, or "" if it is not a signature. The types come from cosign's
// SIGNATURE_SPEC and BUNDLE_SPEC and from the Notary Project's specification.
func formatOf(layerType string) format {
	switch {
	case layerType == "application/vnd.dev.cosign.simplesigning.v1+json":
		return cosignFormat
	case strings.HasPrefix(layerType, "application/vnd.dev.sigstore.bundle"):
		return bundleFormat
	case layerType == "application/jose+json", layerType == coseLayer:
		return notationFormat
	}
	return ""
}

const (
	// maxUnderTag and maxInReferrer limit the signatures that are verified in one manifest. meta.MaxSignatures limits the
	// manifests.
	maxUnderTag, maxInReferrer = 128, 4
	// maxSize limits the size of one signature and of a referrer's manifest, in bytes. Real ones have up to 20 KiB.
	maxSize = 256 << 10
)

// Reader reads and verifies signatures. It is safe for concurrent use.
type Reader struct {
	Ledger meta.Ledger
	// Open opens a blob in the store that holds it.
	Open func(context.Context, *metav1.Blob) (io.ReadCloser, error)
}

// Found is an image and the manifests that contain its signatures, as seen by one view.
type Found struct {
	repository string
	image      ocispec.Descriptor
	manifests  []signatureManifest
}

// signatureManifest is a manifest whose layers are signatures. If body is nil, the manifest is stored as a blob.
type signatureManifest struct {
	digest meta.Digest
	tagged bool
	blobs  [][]byte
	body   []byte
}

// Find looks up the manifests that contain an image's signatures. It reads only metadata. If the image does not exist,
// the error has KIND_UNKNOWN.
func Find(v *meta.View, repository string, d meta.Digest) (*Found, error) {
	image, err := v.Manifest(repository, d)
	if err != nil {
		return nil, err
	}
	f := &Found{repository: repository, image: ocispec.Descriptor{
		MediaType: image.GetMediaType(), Digest: digest.Digest(d.String()), Size: image.GetSize(),
	}}
	all, err := v.Signatures(repository, d)
	if err != nil {
		return nil, err
	}
	tag, err := v.Tag(repository, strings.Replace(d.String(), ":", "-", 1)+".sig")
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return nil, err
	}
	for _, manifestDigest := range all {
		row, err := v.Manifest(repository, manifestDigest)
		if err != nil {
			return nil, err
		}
		body, err := v.ManifestBody(manifestDigest)
		if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
			return nil, err
		}
		isTagged := manifestDigest == meta.Digest(tag.GetDigest())
		f.manifests = append(f.manifests, signatureManifest{manifestDigest, isTagged, row.GetBlobs(), body})
	}
	return f, nil
}

// layers lists the signatures in a manifest. If there are too many, it keeps the first and the last ones (SIGNATURE-4),
// because cosign appends new signatures.
func (r Reader) layers(
	ctx context.Context, repository string, manifest signatureManifest,
) (kept []ocispec.Descriptor, leftOut int, err error) {
	limit, size := maxInReferrer, int64(maxSize)
	if manifest.tagged {
		limit, size = maxUnderTag, meta.MaxManifest
	}
	if manifest.body == nil {
		if manifest.body, err = r.read(ctx, repository, manifest.digest.String(), size); err != nil {
			return nil, 0, err
		}
	}
	var m struct{ Layers []ocispec.Descriptor }
	if err := meta.UnmarshalManifest(manifest.body, &m); err != nil {
		return nil, 0, invalidError{fmt.Errorf("its manifest cannot be read: %w", err)}
	}
	// Package json also accepts "Layers" and "Digest". Use only the layers that package meta parsed, because only those
	// are protected from garbage collection.
	named := map[digest.Digest]bool{}
	for _, b := range manifest.blobs {
		named[digest.Digest(meta.Digest(b).String())] = true
	}
	all := slices.DeleteFunc(m.Layers, func(l ocispec.Descriptor) bool { return formatOf(l.MediaType) == "" || !named[l.Digest] })
	switch {
	case len(all) == 0:
		return nil, 0, invalidError{errors.New("its manifest has no layer that is a signature")}
	case len(all) <= limit:
		return all, 0, nil
	}
	return slices.Concat(all[:limit/2], all[len(all)-limit/2:]), len(all) - limit, nil
}

// invalidError is a defect of the signature itself, regardless of the signer.
type invalidError struct{ error }

// read returns a blob of the repository after verifying its digest. Any error other than an invalidError is a failure of
// the registry.
func (r Reader) read(ctx context.Context, repository, digestText string, limit int64) ([]byte, error) {
	d, err := meta.ParseDigest(digestText)
	if err != nil {
		return nil, invalidError{err}
	}
	var blob *metav1.Blob
	err = r.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		blob, err = v.Blob(repository, d)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("look up a signature: %w", err)
	}
	if blob.GetSize() > limit {
		return nil, invalidError{fmt.Errorf("has %d bytes, and at most %d are read", blob.GetSize(), limit)}
	}
	stream, err := r.Open(ctx, blob)
	if err != nil {
		return nil, fmt.Errorf("read signature %s: %w", d, err)
	}
	defer stream.Close()
	body := make([]byte, blob.GetSize())
	if _, err := io.ReadFull(stream, body); err != nil {
		return nil, fmt.Errorf("read signature %s: %w", d, err)
	}
	if digest.Digest(digestText).Algorithm().FromBytes(body).String() != digestText {
		return nil, fmt.Errorf("read signature %s: the content in the store does not match the digest", d)
	}
	return body, nil
}
