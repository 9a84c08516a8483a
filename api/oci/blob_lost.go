package oci

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file detects missing or corrupt blob content during reads (BLOB-7). Keys are written once, so a missing or
// truncated object does not recover by itself. The blob is marked as lost, HEAD responds with 404, and the next push to
// any repository repairs it for all. Failures that may be temporary mark nothing: a store that is down, denies access or
// lacks this cluster's ownership marker, a 404 that did not come from the store itself, or an object that another node
// can see.
//
// Changed bytes are detected by the Cache, for every whole layer, and by stores that keep a whole-object checksum (S3,
// for single-part layers). The response is aborted before it completes. The object is then read several more times, and
// is marked only if it has the same wrong digest each time, since corruption in transit would vary. An operator who finds
// corruption by other means runs the scrub, which marks the layer (deploy/docs/admin/storage.md).

// markLost marks the blob as lost in the metadata and returns the error for the client.
func (b storedBlob) markLost(reason string) error {
	ctx, cancel := b.detachedContext(cleanupTimeout)
	defer cancel()
	if err := b.checkMayBeLost(ctx); push.IsAwaitingCopy(err) { // The store repairs the blob without a push.
		return err
	} else if err != nil {
		b.Log.ErrorContext(ctx, "blob is missing from the store, and was not marked as lost because the store may be misconfigured: "+
			"check the bucket, the root directory and its mount",
			"why", reason, "digest", b.digest.String(), "key", b.row.GetKey(), "error", err)
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
			"blob %s: the store is not the one that it was pushed to", b.digest)
	}
	repositories := b.countRepositories(ctx)
	_, err := b.pusher(pullsActor()).Propose(ctx, &metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: &metav1.MarkLost{
		Digest: b.digest.Bytes(), Store: b.row.GetStore(), Key: b.row.GetKey(),
	}}})
	if meta.KindOf(err) == metav1.Kind_KIND_CONFLICT {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
			"blob %s: it was just stored again; retry the request", b.digest)
	}
	b.Log.ErrorContext(ctx, "blob is lost: push it again, to any repository",
		"why", reason, "digest", b.digest.String(), "size", b.row.GetSize(),
		"store", b.row.GetStore(), "key", b.row.GetKey(), "repositories", repositories, "repository", b.name, "marked", err == nil)
	if err == nil {
		b.Metrics.Lost()
	}
	if err != nil && meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE {
		return err
	}
	return unknown(metav1.Noun_NOUN_BLOB, "blob %s: its bytes are lost; push it again", b.digest)
}

// checkMayBeLost returns an error if missing bytes must not be treated as lost, because the store may be misconfigured.
func (b storedBlob) checkMayBeLost(ctx context.Context) error {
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

// countRepositories counts the repositories that contain the blob, up to 1,000, for the log.
func (b storedBlob) countRepositories(ctx context.Context) (n int) {
	_ = b.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error { // a failed count must not prevent marking
		_, err := v.MountSource(b.digest, func(string) bool { n++; return false })
		return err
	})
	return n
}

// diagnose inspects a blob after a read error that the client did not cause, and marks it as lost if the stored object
// does not match the metadata. It returns the error to report.
func (b storedBlob) diagnose(err error) error {
	if b.openInFlight != nil || errors.Is(err, blobs.ErrUnavailable) || statusOf(err).status == statusClientClosed {
		return err
	}
	ctx, cancel := b.detachedContext(cleanupTimeout)
	defer cancel()
	store, serr := b.source()
	if serr != nil {
		return err
	}
	size, serr := store.Stat(ctx, b.row.GetKey())
	reason := ""
	switch {
	case blobs.IsUnreadable(err) && (serr != nil || size >= b.row.GetSize()):
		b.noteUnreadable(ctx, store)
		return err
	case serr != nil:
		return err
	case size < b.row.GetSize():
		reason = fmt.Sprintf("the store has %d bytes of it", size)
	case !errors.Is(err, blobs.ErrCorrupt):
		return err
	case !b.isCorrupt(ctx, store, err):
		if b.sent {
			return err
		}
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
			"blob %s: its bytes were damaged on their way from the store", b.digest)
	default:
		reason = "its content does not match its digest"
	}
	lost := b.markLost(reason)
	if b.sent { // the response is aborted regardless of the error
		return err
	}
	return lost
}

// noteUnreadable records a read error as the scrub would, so that a push or a pull-through cache replaces the blob. It records nothing
// unless a second read fails too, and the store's ownership marker is readable. The scrub covers imported stores.
func (b storedBlob) noteUnreadable(ctx context.Context, store blobs.Source) {
	if b.stale || b.Standby || b.row.GetStore() != b.StoreName || b.pushService.CheckReachable(ctx, b.digest) != nil {
		return
	}
	_, readErr := b.reread(ctx, store)
	if !blobs.IsUnreadable(readErr) || b.Owned == nil || b.Owned(ctx) != nil {
		return
	}
	text := readErr.Error()
	note := &metav1.NoteScrub{Findings: []*metav1.ScrubFinding{{
		Digest: b.digest.Bytes(), Store: b.row.GetStore(), Key: b.row.GetKey(),
		Fault: metav1.ScrubFault_SCRUB_FAULT_ERROR, Error: strings.ToValidUTF8(text[:min(len(text), meta.MaxScrubText)], ""),
	}}}
	_ = b.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // After a failure, only the error is recorded.
		note.Findings[0].Unreadable = v.RecordsUnreadable()
		return nil
	})
	_, err := b.pusher(pullsActor()).Propose(ctx, &metav1.Command{Kind: &metav1.Command_NoteScrub{NoteScrub: note}})
	b.Log.ErrorContext(ctx, "blob is unreadable: fix the store, or push the blob again, to any repository",
		"digest", b.digest.String(), "key", b.row.GetKey(), "recorded", err == nil)
}

// corruptionRereads is how often a blob is reread before it is considered corrupt.
const corruptionRereads = 3

// isCorrupt rereads the blob and reports whether every read was complete and had the same wrong digest. Otherwise it logs
// why the blob is not marked. found is the error that prompted the check.
func (b storedBlob) isCorrupt(ctx context.Context, store blobs.Source, found error) bool {
	var wrong meta.Digest
	for i := range corruptionRereads {
		computed, err := b.reread(ctx, store)
		if err != nil {
			b.Log.WarnContext(ctx,
				"blob from the store was corrupt and could not be read again: it is not marked as lost, and the next pull checks again",
				"digest", b.digest.String(), "key", b.row.GetKey(), "found", found, "error", err)
			return false
		}
		if computed == b.digest || (i > 0 && computed != wrong) {
			b.Log.WarnContext(ctx, "blob from the store was corrupt in a different way each time: "+
				"it is not marked as lost; check the network path to the store",
				"digest", b.digest.String(), "key", b.row.GetKey(), "error", found)
			return false
		}
		wrong = computed
	}
	return true
}

// reread returns the digest of the stored object, which must have the recorded size.
func (b storedBlob) reread(ctx context.Context, store blobs.Source) (computed meta.Digest, err error) {
	in, err := store.Open(ctx, b.row.GetKey(), 0, b.row.GetSize())
	if err != nil {
		return computed, err
	}
	defer func() { _ = in.Close() }() // read-only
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
