package signature

import (
	"context"
	"encoding/json"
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

// format is a way to write a signature down, as Judgement.format names it.
type format string

const (
	cosignFormat   format = "cosign"
	bundleFormat   format = "bundle"
	notationFormat format = "notation"
)

const coseLayer = "application/cose"

// formatOf knows the media types of cosign's SIGNATURE_SPEC and BUNDLE_SPEC, and of the Notary Project's specification.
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
	// maxUnderTag and maxInReferrer bound the signatures that are examined of one manifest; meta.MaxSignatures bounds those.
	maxUnderTag, maxInReferrer = 128, 4
	// maxSize bounds one signature, and the manifest of a referrer, in bytes. Real ones have up to 20 KiB.
	maxSize = 256 << 10
)

// Reader reads signatures. Safe for concurrent use.
type Reader struct {
	Ledger meta.Ledger
	// Open reads a blob from the store that has it.
	Open func(context.Context, *metav1.Blob) (io.ReadCloser, error)
}

// Found is an image and the manifests that hold its signatures, as one View had them.
type Found struct {
	repository string
	image      ocispec.Descriptor
	holders    []holder
}

// holder is a manifest whose layers are signatures. Without a body it is in the store.
type holder struct {
	digest meta.Digest
	tagged bool
	blobs  [][]byte
	body   []byte
}

// Find looks up where the signatures of an image are. It reads only rows. An image that is not there is KIND_UNKNOWN.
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
	for _, one := range all {
		row, err := v.Manifest(repository, one)
		if err != nil {
			return nil, err
		}
		body, err := v.ManifestBody(one)
		if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
			return nil, err
		}
		f.holders = append(f.holders, holder{one, one == meta.Digest(tag.GetDigest()), row.GetBlobs(), body})
	}
	return f, nil
}

// layers lists the signatures in a manifest. Of too many it keeps the first and the last (SIGNATURE-4): cosign appends.
func (r Reader) layers(ctx context.Context, repository string, h holder) (kept []ocispec.Descriptor, leftOut int, err error) {
	most, size := maxInReferrer, int64(maxSize)
	if h.tagged {
		most, size = maxUnderTag, meta.MaxManifest
	}
	if h.body == nil {
		if h.body, err = r.read(ctx, repository, h.digest.String(), size); err != nil {
			return nil, 0, err
		}
	}
	var m struct{ Layers []ocispec.Descriptor }
	if err := json.Unmarshal(h.body, &m); err != nil {
		return nil, 0, flaw{fmt.Errorf("its manifest cannot be read: %w", err)}
	}
	// Package json also takes "Layers" and "Digest". Only what meta has parsed is kept with the manifest.
	named := map[digest.Digest]bool{}
	for _, b := range h.blobs {
		named[digest.Digest(meta.Digest(b).String())] = true
	}
	all := slices.DeleteFunc(m.Layers, func(l ocispec.Descriptor) bool { return formatOf(l.MediaType) == "" || !named[l.Digest] })
	switch {
	case len(all) == 0:
		return nil, 0, flaw{errors.New("its manifest has no layer that is a signature")}
	case len(all) <= most:
		return all, 0, nil
	}
	return slices.Concat(all[:most/2], all[len(all)-most/2:]), len(all) - most, nil
}

// flaw is a fault of a signature itself, for any signer.
type flaw struct{ error }

// read answers a blob of the repository, whose digest it has compared. An error that is no flaw is the registry's.
func (r Reader) read(ctx context.Context, repository, name string, limit int64) ([]byte, error) {
	d, err := meta.ParseDigest(name)
	if err != nil {
		return nil, flaw{err}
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
		return nil, flaw{fmt.Errorf("has %d bytes, and at most %d are read", blob.GetSize(), limit)}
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
	if digest.Digest(name).Algorithm().FromBytes(body).String() != name {
		return nil, fmt.Errorf("read signature %s: the content in the store does not match the digest", d)
	}
	return body, nil
}
