package admin

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/pontoon-registry/pontoon/api/anatomy"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// signatureMerger adds entries to cosign's tags for promotions and restores. It pushes as the caller, so the rules of a push apply.
type signatureMerger struct {
	ledger meta.Ledger
	open   anatomy.Open
	pusher *push.Pusher
}

// losesSignatures reports whether replacing the manifest now with a former value of its tag may remove a signature.
func (v callerView) losesSignatures(former meta.Value, now meta.Digest) bool {
	if now == "" || !meta.IsSignatureList(former.Tag) {
		return false
	}
	row, err := v.Manifest(former.Repository, now) // fails while the repository is being restored
	hasLayers := err != nil || len(row.GetBlobs()) > 0
	return hasLayers && !v.History().HasSignatures(former.Life, meta.Digest(former.GetDigest()), now)
}

// merge adds the entries of the manifest d in the repository from to an existing tag.
func (s signatureMerger) merge(ctx context.Context, repository, tag, from string, d meta.Digest) error {
	target, err := s.read(ctx, repository, tag)
	if err != nil {
		return err
	}
	source, err := s.read(ctx, from, d.String())
	if err != nil {
		return err
	}
	union, err := meta.MergeSignatures(target.Body, source.Body)
	if err != nil || union.InTarget {
		return err
	}
	by := envelope(ctx)
	by.UserAgent = "pontoon" // marks the added entries as copies, so that a VEX statement does not gain the caller's trust
	repo := s.pusher.Into(repository, push.Caller{Envelope: by})
	for _, blob := range source.Blobs {
		if _, err := repo.Mount(ctx, blob, from); err != nil { // the push reports a blob that was not mounted
			return err
		}
	}
	if err := repo.Blob(ctx, union.ConfigDigest, int64(len(union.Config)), bytes.NewReader(union.Config)); err != nil {
		return err
	}
	unchanged := &metav1.TagCondition{Digest: target.Digest.Bytes()}
	_, err = repo.Manifest(ctx, union.Digest, target.MediaType, union.Manifest, []string{tag}, unchanged)
	return err
}

func (s signatureMerger) read(ctx context.Context, repository, reference string) (m *push.Manifest, _ error) {
	err := viewAsCaller(ctx, s.ledger, repository, func(v callerView) error {
		d, err := v.resolve(repository, reference)
		if err != nil {
			return err
		}
		row, err := v.Manifest(repository, d)
		if err != nil {
			return err
		}
		body, err := s.readBody(ctx, v, d, row)
		if err != nil {
			return fmt.Errorf("read manifest %s: %w", d, err)
		}
		m, err = push.ParseManifest(d, row.GetMediaType(), body)
		return err
	})
	return m, err
}

func (s signatureMerger) readBody(ctx context.Context, v callerView, d meta.Digest, row *metav1.Manifest) ([]byte, error) {
	if !row.GetLarge() {
		return v.ManifestBody(d)
	}
	blob, err := v.BlobLocation(d)
	if err != nil {
		return nil, err
	}
	in, err := s.open(ctx, blob)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(in, meta.MaxManifest))
	return body, cmp.Or(err, in.Close())
}
