package gc

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// checkStore compares the keys in the metadata with the store's listing under prefix. Both are in key order. It proceeds
// page by page, and reads the metadata after listing each page.
func (w *verifier) checkStore(prefix string) error {
	swept, err := w.lastCleanCycle()
	if err != nil {
		return err
	}
	after := ""
	listAll := func(ctx context.Context) iter.Seq2[blobs.Object, error] { return w.cfg.Store.List(ctx, prefix, "") }
	err = forEachPage(w.ctx, w.limits.page, listAll, func(listed []blobs.Object) error {
		last := listed[len(listed)-1].Key
		if err := w.checkKeyRange(after, last, listed); err != nil {
			return err
		}
		after = last
		return w.checkOrphans(listed, swept)
	})
	if err != nil {
		return err
	}
	return w.checkKeyRange(after, "", nil)
}

// lastCleanCycle returns the start of the last cycle that deleted all the orphans it found, or nil if there is none.
func (w *verifier) lastCleanCycle() (begun *metav1.Stamp, err error) {
	err = w.view(w.ctx, func(v *meta.View) error {
		history, err := v.Cycles(100)
		for _, c := range history {
			if c.GetOutcome() == metav1.CycleOutcome_CYCLE_OUTCOME_DONE {
				begun = c.GetBegun()
				break
			}
		}
		return err
	})
	return begun, err
}

// liveKey is a blob's storage key, as seen by one view.
type liveKey struct {
	digest meta.Digest
	key    string
	size   int64
}

// checkKeyRange checks the live keys in the range (after, last] against the listed objects. An empty last means no upper
// limit.
func (w *verifier) checkKeyRange(after, last string, listed []blobs.Object) error {
	for more := true; more; {
		var mismatches []liveKey
		err := w.view(w.ctx, func(v *meta.View) error {
			rows, next, err := v.Objects(w.cfg.StoreName, "", after, w.limits.page)
			if err != nil {
				return err
			}
			more = next
			for _, row := range rows {
				if last != "" && row.Key > last {
					more = false
					break
				}
				after = row.Key
				mismatch, err := w.findMismatch(v, row, listed)
				if err != nil {
					return err
				}
				if mismatch != nil {
					mismatches = append(mismatches, *mismatch)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		for _, s := range mismatches {
			if err := w.confirmMismatch(s); err != nil {
				return err
			}
		}
	}
	return nil
}

// findMismatch returns the row's key if it is live but is missing from the listing or listed with a different size, and
// nil otherwise.
func (w *verifier) findMismatch(v *meta.View, row meta.ObjectItem, listed []blobs.Object) (*liveKey, error) {
	d := meta.Digest(row.GetLive().GetDigest())
	if d == "" {
		return nil, nil
	}
	blob, err := v.StoredBlob(d)
	if err != nil || blob.GetKey() != row.Key || blob.GetStore() != w.cfg.StoreName || blob.GetLost() {
		return nil, err
	}
	i, found := slices.BinarySearchFunc(listed, row.Key, func(o blobs.Object, key string) int { return strings.Compare(o.Key, key) })
	if found && listed[i].Size == blob.GetSize() {
		return nil, nil
	}
	return &liveKey{digest: d, key: row.Key, size: blob.GetSize()}, nil
}

// confirmMismatch stats the key, checks that it still belongs to the blob, and only then reports a difference. The object
// may have been written after the listing or deleted since the view.
func (w *verifier) confirmMismatch(s liveKey) error {
	var size int64
	err := w.callStore(w.ctx, "stat", func(ctx context.Context) (err error) {
		size, err = w.cfg.Store.Stat(ctx, s.key)
		return err
	})
	missing := errors.Is(err, blobs.ErrNotFound)
	if err != nil && !missing {
		return fmt.Errorf("stat %s: %w", s.key, err)
	}
	if !missing && size == s.size {
		return nil
	}
	stillLive := false
	err = w.view(w.ctx, func(v *meta.View) error {
		blob, err := v.StoredBlob(s.digest)
		stillLive = blob.GetKey() == s.key && blob.GetStore() == w.cfg.StoreName && !blob.GetLost()
		return err
	})
	if err != nil || !stillLive {
		return err
	}
	if !missing {
		return w.reportDifference(Difference{Kind: Size, Blob: s.digest, Key: s.key, Detail: fmt.Sprintf("the store has %d bytes, the metadata records %d", size, s.size)})
	}
	if err := w.reportDifference(Difference{Kind: Missing, Blob: s.digest, Key: s.key, Detail: fmt.Sprintf("its content (%d bytes) is missing from the store", s.size)}); err != nil {
		return err
	}
	return w.markLost(s)
}

// markLost marks the blob as lost if VerifyOptions.MarkLost is set (BLOB-7). Apply rejects the command if the blob has a
// different key by then.
func (w *verifier) markLost(s liveKey) error {
	if !w.options.MarkLost {
		return nil
	}
	if w.imported {
		if err := w.cfg.Adopted.MayBeLost(w.ctx, w.cfg.StoreName, s.key, s.size); err != nil {
			return fmt.Errorf("%s is not marked lost: %w", s.digest, err)
		}
	}
	_, err := w.propose(w.ctx, &metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: &metav1.MarkLost{
		Digest: s.digest.Bytes(), Store: w.cfg.StoreName, Key: s.key}}})
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_CONFLICT, metav1.Kind_KIND_UNKNOWN:
		return nil // The blob has been pushed again or deleted.
	}
	if err != nil {
		return fmt.Errorf("mark %s lost: %w", s.digest, err)
	}
	w.sum.MarkedLost++
	return nil
}

// checkOrphans counts the objects of this cluster's epoch that the metadata does not record. An orphan is a difference
// only if the last clean cycle should have deleted it. A later cycle deletes the others.
func (w *verifier) checkOrphans(listed []blobs.Object, swept *metav1.Stamp) error {
	var orphans, left []blobs.Object
	err := w.view(w.ctx, func(v *meta.View) error {
		system, err := v.System()
		if err != nil {
			return err
		}
		for _, o := range listed {
			// Count orphans of any age.
			orphan, err := w.isOrphan(v, listedEntry{epoch: system.GetEpoch(), key: o.Key, date: o.Modified}, o.Modified)
			if err != nil {
				return err
			}
			if !orphan {
				continue
			}
			orphans = append(orphans, o)
			due, err := w.wasDue(v, o, system.GetSettings().GetUploadLifetime(), swept)
			if err != nil {
				return err
			}
			if due {
				left = append(left, o)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, o := range orphans {
		w.sum.OrphanKeys++
		w.sum.OrphanBytes += o.Size
	}
	for _, o := range left {
		if err := w.reportDifference(Difference{Kind: Orphan, Key: o.Key, Detail: "it is not in the metadata, and the last cycle did not delete it"}); err != nil {
			return err
		}
	}
	return nil
}

// wasDue reports whether a cycle that began at swept should have deleted an orphan: the orphan was old enough and its
// upload had ended. The end of an upload is known until its row is removed, one upload lifetime later.
func (w *verifier) wasDue(v *meta.View, o blobs.Object, lifetime int64, swept *metav1.Stamp) (bool, error) {
	if swept == nil || !o.Modified.Add(w.cfg.OrphanAge).Before(time.Unix(0, swept.GetWallTime())) {
		return false, nil
	}
	name, _, err := blobs.ParseKey(o.Key)
	if err != nil {
		return false, nil //nolint:nilerr // an invalid key is not an orphan of this cluster
	}
	u, err := v.StoredUpload(name.Upload)
	if err != nil || u == nil {
		return err == nil, err
	}
	ended := u.GetExpires() // the end of an upload that timed out but has no outcome yet
	if u.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
		ended -= lifetime
	}
	return ended <= swept.GetClusterTime(), nil
}
