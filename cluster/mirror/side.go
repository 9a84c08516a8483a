package mirror

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"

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
	// lookup resolves a tag or a digest. It returns the zero value if the reference does not exist.
	lookup(ctx context.Context, repository, reference string) (tagValue, error)
	// setTag writes a tag. It returns errMoved if the side can detect that the tag no longer has the expected value.
	setTag(ctx context.Context, repository, tag string, m transfer.Manifest, previous tagValue, written *metav1.Provenance, pushed *metav1.PushTime) error
}

// tagValue is the digest of a tag, with information about its last write.
type tagValue struct {
	digest meta.Digest
	// written is nil if the registry reports no provenance. Only Pontoon reports it.
	written *metav1.Provenance
	// pushed is nil if the registry reports no push time. Only Pontoon reports it. writable means that the mirror may
	// correct the push time.
	pushed   *metav1.PushTime
	writable bool
}

var errMoved = errors.New("the tag was moved at the target during the copy")

// remoteSide is the other registry.
type remoteSide struct {
	transfer.Registry
	client *remote.Client
}

func (t remoteSide) catalog(ctx context.Context) iter.Seq2[string, error] {
	return t.client.Catalog(ctx)
}

func (t remoteSide) tags(ctx context.Context, repository string) iter.Seq2[string, error] {
	return t.client.References(ctx, repository)
}

// lookup uses a HEAD request, which Docker Hub does not count as a pull.
func (t remoteSide) lookup(ctx context.Context, repository, reference string) (tagValue, error) {
	s, err := t.Inspect(ctx, repository, reference)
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

func (t remoteSide) setTag(ctx context.Context, repository, tag string, m transfer.Manifest, previous tagValue, written *metav1.Provenance, pushed *metav1.PushTime) error {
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
