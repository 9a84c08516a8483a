package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var errNoTarget = errors.New("no other store accepts the deleted layers that backups need: add a region, or cancel the removal")

// keptProgress is the state of one removal's comparison of the kept layers.
type keptProgress struct {
	// targets is the result of summarizeDamage for the remaining stores. The progress is void when it changes.
	targets string
	// confirmed holds the keys of the layers that have passed confirmKept.
	confirmed sync.Map
	// passed is true if the latest comparison has confirmed all layers.
	passed bool
	// preview is used only before command version 12.
	preview scanPreview
}

// checkKept reports whether the kept layers allow the next step of a removal (REGION-8). They are compared before the first step.
// Those that were deleted meanwhile are compared before each step that may be the last, and after each preview of the scan.
func (c *removalCheck) checkKept(ctx context.Context, source RegionStore, row *metav1.RegionStore) (bool, error) {
	var mayBeLast, endsWithScan bool
	err := c.localView(ctx, func(v *meta.View) error {
		mayBeLast, endsWithScan = v.MayEndRemoval(row), v.ScanEndsRemoval()
		return v.Err()
	})
	if err != nil {
		return false, err
	}
	targets := c.Targets(ctx)
	p := c.keptProgressOf(row, c.summarizeDamage(ctx, targets...))
	needsPreview := endsWithScan && (mayBeLast || !p.preview.covers(row))
	if p.passed && !mayBeLast && !needsPreview {
		p.preview.allowedAt = row.GetScannedThrough()
		return true, nil
	}
	p.preview.allowedAt = nil
	hadPassed := p.passed
	if hadPassed && needsPreview {
		if ends, err := c.previewScan(ctx, source, &p.preview); !ends || err != nil {
			return false, err
		}
	}
	foundNew, err := c.confirmAllKept(ctx, targets, source, p)
	p.passed = err == nil
	// Reads may have taken long, so the next call repeats the preview, and checks the other conditions again.
	if err != nil || !hadPassed || (needsPreview && foundNew) {
		return false, err
	}
	if meta.IsDrained(row) { // REGION-11. Recovering a lost layer restarts the scan, which voids the last step.
		if err := c.recoverUnrecorded(ctx, source); err != nil {
			return false, err
		}
	}
	p.preview.allowedAt = row.GetScannedThrough()
	isUnchanged := p.targets == c.summarizeDamage(ctx, c.Targets(ctx)...)
	return isUnchanged && !c.mayLackBackups(ctx, c.Stores(ctx)), nil
}

// confirmAllKept compares the kept layers that are not confirmed yet, and reports whether there were any.
func (r *Regions) confirmAllKept(ctx context.Context, targets []RegionStore, source RegionStore, p *keptProgress) (bool, error) {
	var foundNew atomic.Bool
	err := listKept(ctx, r.cfg.Ledger, r.cfg.StoreName, nil, func(l ListedLayer) error {
		if _, confirmed := p.confirmed.Load(l.Key); confirmed {
			return nil
		}
		foundNew.Store(true)
		err := r.confirmKept(ctx, targets, source, l)
		if err == nil {
			p.confirmed.Store(l.Key, true)
		}
		return err
	})
	return foundNew.Load(), err
}

func (c *removalCheck) keptProgressOf(row *metav1.RegionStore, targets string) *keptProgress {
	removal := row.GetChanged().GetIndex()
	if p := c.comparisons[removal]; p == nil || p.targets != targets {
		c.comparisons[removal] = &keptProgress{targets: targets}
	}
	return c.comparisons[removal]
}

// confirmKept returns an error if the source can supply a kept layer, and none of the targets has an equal copy.
func (r *Regions) confirmKept(ctx context.Context, targets []RegionStore, source RegionStore, kept ListedLayer) (failure error) {
	for _, target := range targets {
		err := storeError(target.Region, target.Err)
		if err == nil {
			err = r.compareKept(ctx, target, source, kept)
		}
		if err == nil {
			return nil
		}
		failure = cmp.Or(failure, err)
	}
	return cmp.Or(failure, errNoTarget)
}

// expiryAdvice says how to end the need for a kept layer. A held backup also keeps the layers that were pushed after it.
func expiryAdvice(kept ListedLayer) string {
	return fmt.Sprintf("wait until those backups expire; the oldest is %s: if `pontoon backup list` shows it as held, "+
		"and you no longer need to restore it, run `pontoon backup delete %[1]s`", kept.keptFor)
}

// compareKept returns an error if two stores have different copies of a kept layer. Only a backup has its digest.
func (r *Regions) compareKept(ctx context.Context, target, source RegionStore, kept ListedLayer) (err error) {
	l := kept.Layer
	if absent, err := isTooShort(ctx, source.Blobs, l); absent || err != nil {
		return storeError(source.Region, err)
	}
	reader := r.watched[target.Region].limited
	l.Digest, err = computeDigest(ctx, reader, source.Blobs, l)
	if errors.Is(err, blobs.ErrCorrupt) {
		return nil
	}
	if err != nil {
		return keptReadError(source.Region, l.Key, err)
	}
	err = verifyKept(ctx, reader, target.Blobs, l)
	if _, differs := errors.AsType[*paced.MismatchError](err); differs {
		return fmt.Errorf("the regions %s and %s have different copies of %s, which older backups need: "+
			"run `pontoon backup verify NAME --deep` with REGISTRY_CLUSTER_REGION=%[1]s and with REGISTRY_CLUSTER_REGION=%[2]s, "+
			"and delete only a listed bad copy; otherwise %[4]s", target.Region, source.Region, l.Key, expiryAdvice(kept))
	}
	if errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt) {
		return storeError(target.Region, reader.CopyKey(ctx, target.Keys, source.Blobs, l))
	}
	return keptReadError(target.Region, l.Key, err)
}

// errMayBeOnlyCopy is the advice for an unreadable copy that blocks a removal. Only the operator may give it up.
var errMayBeOnlyCopy = errors.New("it may be the only intact copy: make it readable, or delete it if that is impossible")

// keptReadError adds advice for an unreadable copy.
func keptReadError(region, key string, err error) error {
	if blobs.IsUnreadable(err) {
		err = fmt.Errorf("read %s, which older backups need: %w; %w", key, err, errMayBeOnlyCopy)
	}
	return storeError(region, err)
}
