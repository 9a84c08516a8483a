package transfer

import (
	"context"
	"io"
	"net/http"

	godigest "github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
)

// Registry is a Source and Target that uses the OCI distribution API. It returns the errors of package remote.
type Registry struct{ client *remote.Client }

// Remote returns a Registry that uses c. As a Target it makes tag writes conditional, but few registries enforce the
// condition.
func Remote(c *remote.Client) Registry { return Registry{c} }

func ociDigest(d meta.Digest) godigest.Digest { return godigest.Digest(d.String()) }

// Resolve implements Reader with a HEAD request.
func (r Registry) Resolve(ctx context.Context, repository, tag string) (meta.Digest, error) {
	found, err := r.headTag(ctx, repository, tag)
	if err != nil {
		return "", err
	}
	return meta.ParseDigest(found.Digest.String())
}

// headTag looks up a tag. A denied signature tag counts as missing only if the tag list lacks the tag, so that no image is
// copied without its signature and no signature is overwritten.
func (r Registry) headTag(ctx context.Context, repository, tag string) (v1.Descriptor, error) {
	found, err := r.client.HeadManifest(ctx, repository, tag)
	if !remote.MayBeMissingTag(err) || meta.SubjectOfTag(tag) == "" {
		return found, err
	}
	switch listed, listErr := r.client.HasTag(ctx, repository, tag); {
	case Passing(listErr):
		return found, listErr
	case listErr != nil:
		return found, err
	case listed:
		return r.client.HeadManifest(ctx, repository, tag)
	}
	return found, remote.ErrNotFound
}

// Manifest implements Reader.
func (r Registry) Manifest(ctx context.Context, repository string, d meta.Digest) (Manifest, error) {
	m, err := r.client.GetManifest(ctx, repository, d.String())
	if err != nil {
		return Manifest{Digest: d}, err
	}
	return Manifest{d, meta.ManifestType(m.MediaType, m.Body), m.Body}, nil
}

// Referrers implements Source with the referrers API or, without it, the fallback tag.
func (r Registry) Referrers(ctx context.Context, repository string, subject meta.Digest) (all []meta.Digest, err error) {
	found, err := r.client.Referrers(ctx, repository, ociDigest(subject))
	if err != nil {
		return nil, err
	}
	for _, referrer := range found {
		d, err := meta.ParseDigest(referrer.Digest.String())
		if err != nil {
			return nil, err
		}
		all = append(all, d)
	}
	return all, nil
}

// OpenBlob implements Source.
func (r Registry) OpenBlob(ctx context.Context, repository string, d meta.Digest, offset int64) (io.ReadCloser, error) {
	in, size, err := r.client.OpenBlob(ctx, repository, ociDigest(d), offset)
	return Sized(in, size), err
}

// HasBlob implements Target.
func (r Registry) HasBlob(ctx context.Context, repository string, d meta.Digest) (bool, error) {
	_, err := r.client.StatBlob(ctx, repository, ociDigest(d))
	if Absent(err) {
		return false, nil
	}
	return err == nil, err
}

// MountBlob implements Target. If from is empty it makes no request, because most registries would start an upload
// instead.
func (r Registry) MountBlob(ctx context.Context, repository string, d meta.Digest, from string) (bool, error) {
	if from == "" {
		return false, nil
	}
	return r.client.MountBlob(ctx, repository, from, ociDigest(d))
}

// PutBlob implements Target.
func (r Registry) PutBlob(ctx context.Context, repository string, d meta.Digest, size int64, content io.Reader) error {
	return r.client.PushBlob(ctx, repository, ociDigest(d), size, content)
}

// PutManifest implements Target. If the registry has no referrers API, a referrer is added to its subject's fallback tag.
func (r Registry) PutManifest(ctx context.Context, repository string, m Manifest, tag Tag) error {
	put := remote.Manifest{MediaType: m.MediaType, Digest: ociDigest(m.Digest), Body: m.Body}
	if tag.Name == "" {
		return r.client.PutManifest(ctx, repository, m.Digest.String(), put)
	}
	client := r.client
	if tag.Pushed != nil { // a Pontoon registry reads the tag's original push time from these headers
		client = client.With(http.Header{
			meta.HeaderPushed: {meta.FormatPushed(tag.Pushed)}, meta.HeaderWritten: {meta.FormatWritten(meta.WriteTimeOf(tag.Pushed))},
		})
	}
	return client.PutTag(ctx, repository, tag.Name, put, ociDigest(tag.Was))
}
