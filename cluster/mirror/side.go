package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// side is the registry at one end of a rule. Its methods take that registry's own repository names.
type side interface {
	transfer.Source
	transfer.Target
	// catalog yields repository names. It may include repositories that the rule does not match.
	catalog(ctx context.Context) iter.Seq2[string, error]
	// tags yields the tags of a repository, and then the digests of its pinned images without a tag.
	tags(ctx context.Context, repository string) iter.Seq2[string, error]
	// lookup resolves a tag or a digest. The digest is empty if the reference does not exist.
	lookup(ctx context.Context, repository, reference string) (tagValue, error)
	// setTag writes a tag. It returns errMoved if the side can detect that the tag no longer has the expected value.
	setTag(
		ctx context.Context,
		repository, tag string,
		m transfer.Manifest,
		previous tagValue,
		written *metav1.Provenance,
		pushed *metav1.PushTime,
	) error
}

// tagValue is the digest of a tag, with information about its last write.
type tagValue struct {
	digest meta.Digest
	// written is nil if the registry reports no provenance. Only Pontoon reports it. Without a digest, it is the time of a
	// deletion that the registry has yet to replicate.
	written *metav1.Provenance
	// pushed is nil if the registry reports no push time. Only Pontoon reports it. writable means that the mirror may
	// correct the push time.
	pushed   *metav1.PushTime
	writable bool
}

var errMoved = errors.New("the tag was moved at the target during the copy")

// hiddenDigest represents the digest of a tag that exists, but that the target does not show. No content has this digest.
var hiddenDigest, _ = meta.ParseDigest("sha256:" + strings.Repeat("0", 64))

// remoteSide is the other registry. The requests of an attempt wait for a slot, except those that transfer blobs.
type remoteSide struct {
	transfer.Registry
	client *remote.Client
	// isTarget means that lookups precede a write.
	isTarget bool
	// ignoresAliases means that lookups find nothing under a former name. A task may be older than the rename of its repository.
	ignoresAliases bool
	// exceptTags are the rule's exclusions, which the remote applies to its pinned images.
	exceptTags []string
}

// Manifest implements transfer.Reader.
func (t remoteSide) Manifest(ctx context.Context, repository string, d meta.Digest) (transfer.Manifest, error) {
	defer requestSlot(ctx)()
	return t.Registry.Manifest(ctx, repository, d)
}

// Resolve implements transfer.Reader.
func (t remoteSide) Resolve(ctx context.Context, repository, tag string) (meta.Digest, error) {
	defer requestSlot(ctx)()
	return t.Registry.Resolve(ctx, repository, tag)
}

// Referrers implements transfer.Source.
func (t remoteSide) Referrers(ctx context.Context, repository string, subject meta.Digest) ([]meta.Digest, error) {
	defer requestSlot(ctx)()
	return t.Registry.Referrers(ctx, repository, subject)
}

// HasBlob implements transfer.Target.
func (t remoteSide) HasBlob(ctx context.Context, repository string, d meta.Digest) (bool, error) {
	defer requestSlot(ctx)()
	return t.Registry.HasBlob(ctx, repository, d)
}

// MountBlob implements transfer.Target.
func (t remoteSide) MountBlob(ctx context.Context, repository string, d meta.Digest, from string) (bool, error) {
	defer requestSlot(ctx)()
	return t.Registry.MountBlob(ctx, repository, d, from)
}

// PutManifest implements transfer.Target.
func (t remoteSide) PutManifest(ctx context.Context, repository string, m transfer.Manifest, tag transfer.Tag) error {
	defer requestSlot(ctx)()
	return t.Registry.PutManifest(ctx, repository, m, tag)
}

func (t remoteSide) catalog(ctx context.Context) iter.Seq2[string, error] {
	return t.client.Catalog(ctx)
}

func (t remoteSide) tags(ctx context.Context, repository string) iter.Seq2[string, error] {
	client := t.client
	if len(t.exceptTags) > 0 {
		client = client.With(http.Header{meta.HeaderExceptTags: {strings.Join(t.exceptTags, " ")}})
	}
	return func(yield func(string, error) bool) {
		defer client.ForgetTagList(repository) // the copies that follow must not use an older list than this one
		client.References(ctx, repository)(yield)
	}
}

// lookup uses a HEAD request, which Docker Hub does not count as a pull. Harbor responds with 412 for an image that
// its policy bars from being pulled, and still accepts pushes. At a target, such a reference counts as present.
func (t remoteSide) lookup(ctx context.Context, repository, reference string) (tagValue, error) {
	defer requestSlot(ctx)()
	s, err := t.Inspect(ctx, repository, reference)
	if e, ok := errors.AsType[*remote.Error](err); ok && e.Status == http.StatusPreconditionFailed && t.isTarget {
		d, _ := asDigest(reference)
		return tagValue{digest: cmp.Or(d, hiddenDigest)}, nil
	}
	if e, ok := errors.AsType[*remote.Error](err); ok {
		s.Written, _ = meta.ParseWritten(e.Written)
	}
	if s.ByAlias && t.ignoresAliases {
		return tagValue{}, nil
	}
	return tagValue{s.Digest, s.Written, s.Pushed, s.Writable}, ignoreNotFound(err)
}

// conditional returns a client whose writes are conditional on the expected value. It sends If-Match only to Pontoon,
// because other registries' ETags need not be digests.
func (t remoteSide) conditional(previous tagValue, written *metav1.Provenance) *remote.Client {
	header := http.Header{meta.HeaderWritten: {meta.FormatWritten(written)}}
	switch {
	case previous.digest == "":
		header.Set("If-None-Match", "*")
	case previous.written != nil:
		header.Set("If-Match", `"`+previous.digest.String()+`"`)
	}
	return t.client.With(header)
}

func (t remoteSide) setTag(
	ctx context.Context,
	repository, tag string,
	m transfer.Manifest,
	previous tagValue,
	written *metav1.Provenance,
	pushed *metav1.PushTime,
) error {
	defer requestSlot(ctx)()
	client := t.conditional(previous, written)
	if pushed != nil {
		client = client.With(http.Header{meta.HeaderPushed: {meta.FormatPushed(pushed)}})
	}
	err := client.PutManifest(ctx, repository, tag,
		remote.Manifest{MediaType: m.MediaType, Digest: digest.Digest(m.Digest.String()), Body: m.Body})
	if errors.Is(err, remote.ErrChanged) {
		return errMoved
	}
	return err
}

// remove deletes a tag by name. It never falls back to the digest, which would delete the image's other tags too
// (MIRROR-5).
func (t remoteSide) remove(ctx context.Context, repository, tag string, previous tagValue, written *metav1.Provenance) error {
	defer requestSlot(ctx)()
	switch err := t.conditional(previous, written).DeleteManifest(ctx, repository, tag); {
	case errors.Is(err, remote.ErrChanged):
		return errMoved
	case errors.Is(err, remote.ErrUnsupported):
		return fmt.Errorf("the target does not support deleting a tag by name, and Pontoon does not delete by digest instead: %w", err)
	default:
		return ignoreNotFound(err)
	}
}

func ignoreNotFound(err error) error {
	if transfer.Absent(err) {
		return nil
	}
	return err
}
