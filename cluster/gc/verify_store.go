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
	cycleStart, err := w.lastCleanCycle()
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
		return w.checkOrphans(listed, cycleStart)
	})
	if err != nil {
		return err
	}
	return w.checkKeyRange(after, "", nil)
}

// lastCleanCycle returns the start of the last cycle that deleted all the orphans it found, or nil if none of the last
// 100 cycles did.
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

// liveKey is the storage key that held a blob's content when the metadata was read.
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
			rows, hasMore, err := v.Objects(w.cfg.StoreName, "", after, w.limits.page)
			if err != nil {
				return err
			}
			more = hasMore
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
		for _, live := range mismatches {
			if err := w.confirmMismatch(live); err != nil {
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
	if err != nil || !w.expects(v, blob, row.Key) {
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
func (w *verifier) confirmMismatch(live liveKey) error {
	var size int64
	err := w.callStore(w.ctx, "stat", func(ctx context.Context) (err error) {
		size, err = w.cfg.Store.Stat(ctx, live.key)
		return err
	})
	missing := errors.Is(err, blobs.ErrNotFound)
	if err != nil && !missing {
		return fmt.Errorf("stat %s: %w", live.key, err)
	}
	if !missing && size == live.size {
		return nil
	}
	stillLive := false
	err = w.view(w.ctx, func(v *meta.View) error {
		blob, err := v.StoredBlob(live.digest)
		stillLive = w.expects(v, blob, live.key)
		return err
	})
	if err != nil || !stillLive {
		return err
	}
	if !missing {
		return w.reportDifference(Difference{
			Kind:   Size,
			Blob:   live.digest,
			Key:    live.key,
			Detail: fmt.Sprintf("the store has %d bytes, the metadata records %d", size, live.size),
		})
	}
	difference := Difference{
		Kind:   Missing,
		Blob:   live.digest,
		Key:    live.key,
		Detail: fmt.Sprintf("its content (%d bytes) is missing from the store", live.size),
	}
	if err := w.reportDifference(difference); err != nil {
		return err
	}
	return w.markLost(live)
}

// markLost marks the blob as lost if VerifyOptions.MarkLost is set (BLOB-7). Apply rejects the command if the blob has a
// different key by then.
func (w *verifier) markLost(live liveKey) error {
	if !w.options.MarkLost {
		return nil
	}
	if w.region.Name != "" {
		return w.dropCopy(live)
	}
	if w.imported {
		if err := w.cfg.Adopted.MayBeLost(w.ctx, w.cfg.StoreName, live.key, live.size); err != nil {
			return fmt.Errorf("%s is not marked lost: %w", live.digest, err)
		}
	}
	_, err := w.propose(w.ctx, &metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: &metav1.MarkLost{
		Digest: live.digest.Bytes(), Store: w.cfg.StoreName, Key: live.key}}})
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_CONFLICT, metav1.Kind_KIND_UNKNOWN:
		return nil // The blob has been pushed again or deleted.
	}
	if err != nil {
		return fmt.Errorf("mark %s lost: %w", live.digest, err)
	}
	w.sum.MarkedLost++
	return nil
}

// checkOrphans counts the listed objects of this cluster's epoch that the metadata does not record. It reports an orphan
// as a difference only if the last clean cycle, which began at cycleStart, should have deleted it. A later cycle deletes
// the others.
func (w *verifier) checkOrphans(listed []blobs.Object, cycleStart *metav1.Stamp) error {
	var orphans, overdue []blobs.Object
	err := w.view(w.ctx, func(v *meta.View) error {
		system, err := v.System()
		if err != nil {
			return err
		}
		for _, o := range listed {
			// Count orphans of any age.
			orphan, err := w.isOrphan(v, objectEntry(system.GetEpoch(), o), o.Modified)
			if err != nil {
				return err
			}
			if !orphan {
				continue
			}
			orphans = append(orphans, o)
			due, err := w.wasDue(v, o, system.GetSettings().GetUploadLifetime(), cycleStart)
			if err != nil {
				return err
			}
			if due {
				overdue = append(overdue, o)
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
	for _, o := range overdue {
		difference := Difference{Kind: Orphan, Key: o.Key, Detail: "it is not in the metadata, and the last cycle did not delete it"}
		if err := w.reportDifference(difference); err != nil {
			return err
		}
	}
	return nil
}

// wasDue reports whether a cycle that began at cycleStart should have deleted an orphan: by then, the orphan was old
// enough and no leftover, and its upload had ended. The row of an ended upload expires one upload lifetime (in nanoseconds) after the end,
// which gives the time of the end. An upload without a row counts as ended.
func (w *verifier) wasDue(v *meta.View, o blobs.Object, lifetime int64, cycleStart *metav1.Stamp) (bool, error) {
	if cycleStart == nil || !o.Modified.Add(w.cfg.OrphanAge).Before(time.Unix(0, cycleStart.GetWallTime())) {
		return false, nil
	}
	released, err := w.releasedAt(v, o.Key, o.Modified)
	if err != nil || released == 0 || released > cycleStart.GetIndex() {
		return false, err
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
	return ended <= cycleStart.GetClusterTime(), nil
}
