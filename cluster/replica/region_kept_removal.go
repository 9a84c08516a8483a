package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
)

// keptProgress lets the comparison of one removal's kept layers continue after an error.
type keptProgress struct {
	// confirmed holds the keys of the layers that have passed, until done is true.
	confirmed sync.Map
	done      bool
}

// confirmKept checks that a remaining store has an equal copy of each kept layer in a store that is being removed (REGION-8).
func (r *Regions) confirmKept(ctx context.Context, source RegionStore, p *keptProgress) error {
	err := listKept(ctx, r.cfg.Ledger, r.cfg.StoreName, nil, func(l ListedLayer) (failure error) {
		if _, confirmed := p.confirmed.Load(l.Key); confirmed {
			return nil
		}
		for _, target := range r.Targets(ctx) {
			if target.Err != nil {
				failure = cmp.Or(failure, storeError(target.Region, target.Err))
				continue
			}
			err := r.compareKept(ctx, target, source, l)
			if err == nil {
				p.confirmed.Store(l.Key, true)
				return nil
			}
			failure = cmp.Or(failure, err)
		}
		return failure
	})
	if err == nil {
		p.done = true
		p.confirmed.Clear()
	}
	return err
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

// keptReadError adds advice for an unreadable copy. Only the operator may give it up, because it can be the only intact one.
func keptReadError(region, key string, err error) error {
	if blobs.IsUnreadable(err) {
		err = fmt.Errorf("read %s, which older backups need: %w; it may be the only intact copy: "+
			"make it readable, or delete it if that is impossible", key, err)
	}
	return storeError(region, err)
}
