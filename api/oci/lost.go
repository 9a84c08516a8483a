package oci

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// What a reader finds wrong with the bytes of a live blob (BLOB-7). Keys are written
// once, so bytes that are missing, or too few, do not come back by waiting: the
// blob is marked lost, HEAD says 404, and the next push of it, in any
// repository, heals it for all. Nothing is marked by what may mend itself: a store
// that is down, denies, has no owner mark of this cluster, or a 404 that is not its own (blobs/s3); nor what another node has.
//
// A byte that changed is looked for by a Cache, in every whole layer, and by a store that keeps a checksum of the
// whole object (S3 of a layer that fits one part). The answer is cut before it is whole. The object is then read
// a few times more, and marked if its digest is wrong each time, and the same: what spoils bytes on their way spoils others each time.
// Of another one that an operator learns of, the object is deleted, and the next pull marks it (deploy/docs/admin/storage.md).

// markLost tells the ledger that the bytes of a blob are not there, and answers what the client hears.
func (b stored) markLost(why string) error {
	ctx, cancel := b.lasting(settle)
	defer cancel()
	if err := b.mayBeLost(ctx); err != nil {
		b.Log.ErrorContext(ctx, "blob is missing from the store, and was not marked as lost because the store may be misconfigured: "+
			"check the bucket, the root directory and its mount", "why", why, "digest", b.digest.String(), "key", b.row.GetKey(), "error", err)
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "blob %s: the store is not the one that it was pushed to", b.digest)
	}
	repositories := b.repositoriesOf(ctx)
	_, err := b.pusher(bookkeeper()).Propose(ctx, &metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: &metav1.MarkLost{
		Digest: b.digest.Bytes(), Store: b.row.GetStore(), Key: b.row.GetKey(),
	}}})
	if meta.KindOf(err) == metav1.Kind_KIND_CONFLICT {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "blob %s: it was just stored again; retry the request", b.digest)
	}
	b.Log.ErrorContext(ctx, "blob is lost: push it again, to any repository", "why", why, "digest", b.digest.String(), "size", b.row.GetSize(),
		"store", b.row.GetStore(), "key", b.row.GetKey(), "repositories", repositories, "repository", b.name, "marked", err == nil)
	if err == nil {
		b.Metrics.Lost()
	}
	if err != nil && meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE {
		return err
	}
	return unknown(metav1.Noun_NOUN_BLOB, "blob %s: its bytes are lost; push it again", b.digest)
}

// mayBeLost answers why bytes that are missing here do not count as lost.
func (b stored) mayBeLost(ctx context.Context) error {
	if b.row.GetStore() != b.StoreName {
		return b.Adopted.MayBeLost(ctx, b.row.GetStore(), b.row.GetKey(), b.row.GetSize())
	}
	if b.Owned != nil {
		if err := b.Owned(ctx); err != nil {
			return err
		}
	}
	if b.Elsewhere != nil {
		return b.Elsewhere(ctx, b.row.GetKey(), b.row.GetSize())
	}
	return nil
}

// repositoriesOf counts the repositories that hold a blob, up to 1,000, for the log.
func (b stored) repositoriesOf(ctx context.Context) (n int) {
	_ = b.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error { // a count of 0 is no reason to leave it unmarked
		_, err := v.MountSource(b.digest, func(string) bool { n++; return false })
		return err
	})
	return n
}

// suspect looks at a blob whose stream failed for another reason than its client, and marks it lost if what is stored
// is not what the ledger says. It answers the error to go on with.
func (b stored) suspect(err error) error {
	if b.arriving != nil || errors.Is(err, blobs.ErrUnavailable) || answerOf(err).status == statusClientClosed {
		return err
	}
	ctx, cancel := b.lasting(settle)
	defer cancel()
	store, serr := b.source()
	if serr != nil {
		return err
	}
	size, serr := store.Stat(ctx, b.row.GetKey())
	why := ""
	switch {
	case serr != nil:
		return err
	case size != b.row.GetSize():
		why = fmt.Sprintf("the store has %d bytes of it", size)
	case !errors.Is(err, blobs.ErrCorrupt):
		return err
	case !b.damaged(ctx, store, err):
		if b.sent {
			return err
		}
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "blob %s: its bytes were damaged on their way from the store", b.digest)
	default:
		why = "its content does not match its digest"
	}
	lost := b.markLost(why)
	if b.sent { // the answer is cut, whatever is said
		return err
	}
	return lost
}

// looks is how often a blob is read before it counts as damaged.
const looks = 3

// damaged reads a blob again, as far as ctx allows, and says whether it came whole and wrong, each time in the same way. If
// not, the log is told why it is not marked. found is what made it suspect.
func (b stored) damaged(ctx context.Context, store blobs.Source, found error) bool {
	var wrong meta.Digest
	for i := range looks {
		computed, err := b.reread(ctx, store)
		if err != nil {
			b.Log.WarnContext(ctx, "blob from the store was corrupt and could not be read again: it is not marked as lost, and the next pull checks again",
				"digest", b.digest.String(), "key", b.row.GetKey(), "found", found, "error", err)
			return false
		}
		if computed == b.digest || i > 0 && computed != wrong {
			b.Log.WarnContext(ctx, "blob from the store was corrupt in a different way each time: it is not marked as lost; check the network path to the store",
				"digest", b.digest.String(), "key", b.row.GetKey(), "error", found)
			return false
		}
		wrong = computed
	}
	return true
}

// reread answers the digest of what the store has, which must be as long as the ledger says.
func (b stored) reread(ctx context.Context, store blobs.Source) (computed meta.Digest, err error) {
	in, err := store.Open(ctx, b.row.GetKey(), 0, b.row.GetSize())
	if err != nil {
		return computed, err
	}
	defer func() { _ = in.Close() }() // only read
	s := push.NewSum(b.digest.Algorithm())
	n, err := io.Copy(s, in)
	if err != nil && !errors.Is(err, blobs.ErrCorrupt) {
		return computed, err
	}
	if n != b.row.GetSize() {
		return computed, io.ErrUnexpectedEOF
	}
	return s.Digest()
}
