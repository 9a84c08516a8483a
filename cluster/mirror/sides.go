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

// side is a registry at one end of a rule. Repositories go by the names that they have there.
type side interface {
	transfer.Source
	transfer.Target
	// catalog may have repositories that the rule does not match.
	catalog(ctx context.Context) iter.Seq2[string, error]
	// tags yields the tags of a repository, and then the digests of its pinned images without a tag.
	tags(ctx context.Context, repository string) iter.Seq2[string, error]
	// look takes a tag or a digest, and answers the zero value for what is not there.
	look(ctx context.Context, repository, reference string) (value, error)
	// set answers errMoved where the side can tell that the tag no longer is as it was.
	set(ctx context.Context, repository, tag string, m transfer.Manifest, was value, written *metav1.Provenance, pushed *metav1.PushTime) error
}

// value is what a tag names.
type value struct {
	digest meta.Digest
	// written is nil where the registry does not tell: all but Pontoon.
	written *metav1.Provenance
	// pushed is nil in the same cases. writable says that the mirror may correct it.
	pushed   *metav1.PushTime
	writable bool
}

var errMoved = errors.New("the tag was moved at the target during the copy")

// there is the remote.
type there struct {
	transfer.Registry
	client *remote.Client
}

func (t there) catalog(ctx context.Context) iter.Seq2[string, error] {
	return t.client.Catalog(ctx)
}

func (t there) tags(ctx context.Context, repository string) iter.Seq2[string, error] {
	return t.client.References(ctx, repository)
}

// look asks by HEAD, which Docker Hub does not count.
func (t there) look(ctx context.Context, repository, reference string) (value, error) {
	s, err := t.Inspect(ctx, repository, reference)
	return value{s.Digest, s.Written, s.Pushed, s.Writable}, unlessAbsent(err)
}

// conditional gives the condition only to a Pontoon: the ETags of others need not be digests.
func (t there) conditional(was value, written *metav1.Provenance) *remote.Client {
	header := http.Header{meta.HeaderWritten: {meta.FormatWritten(written)}}
	switch {
	case was.digest == "":
		header.Set("If-None-Match", "*")
	case was.written != nil:
		header.Set("If-Match", `"`+was.digest.String()+`"`)
	}
	return t.client.With(header)
}

func (t there) set(ctx context.Context, repository, tag string, m transfer.Manifest, was value, written *metav1.Provenance, pushed *metav1.PushTime) error {
	client := t.conditional(was, written)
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

// remove never falls back to the digest, which would take all other tags of the image along (MIRROR-5).
func (t there) remove(ctx context.Context, repository, tag string, was value, written *metav1.Provenance) error {
	switch err := t.conditional(was, written).DeleteManifest(ctx, repository, tag); {
	case errors.Is(err, remote.ErrChanged):
		return errMoved
	case errors.Is(err, remote.ErrUnsupported):
		return fmt.Errorf("the target does not support deleting a tag by name, and Pontoon does not delete by digest instead: %w", err)
	default:
		return unlessAbsent(err)
	}
}

func unlessAbsent(err error) error {
	if transfer.Absent(err) {
		return nil
	}
	return err
}
