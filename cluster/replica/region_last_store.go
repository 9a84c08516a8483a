package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
)

// readProgress lets the read of a whole store continue after an error or a change of leader.
type readProgress struct {
	checkpoints job.Checkpoints
	// through is the last key of the finished pages. intact holds the keys of the other layers that were verified.
	through string
	intact  sync.Map
	// equal holds the keys of the kept layers that have passed compareKept.
	equal sync.Map
}

func (p *readProgress) needs(l ListedLayer) bool {
	_, intact := p.intact.Load(l.Key)
	return l.suspect || (l.Key > p.through && !intact)
}

func (p *readProgress) advance(ctx context.Context, key string) {
	if key > p.through {
		p.through = key
		p.intact.Clear()
		_ = p.checkpoints.Save(ctx, "", []byte(key)) // The next leader would only repeat some reads.
	}
}

// verifyLastStore reads all layers in the only store that remains after the removal of source. It continues the read with the same name.
func (c *removalCheck) verifyLastStore(ctx context.Context, last, source RegionStore, name string) error {
	p := c.reads[name]
	if p == nil {
		checkpoints := job.Checkpoints{Ledger: c.cfg.Ledger, Actor: regionActor, Scope: "removal " + name}
		p = &readProgress{checkpoints: checkpoints, through: string(checkpoints.Load(ctx, ""))}
		c.reads[name] = p
	}
	listing := Listing{Reader: c.watched[last.Region].limited, Damaged: true, Needs: p.needs, progress: p}
	if _, err := c.dropMissingCopies(ctx, last, listing); err != nil {
		return err
	}
	return listKept(ctx, c.cfg.Ledger, c.cfg.StoreName, nil, func(l ListedLayer) error {
		if _, equal := p.equal.Load(l.Key); equal {
			return nil
		}
		err := c.compareKept(ctx, last, source, l)
		if err == nil {
			p.equal.Store(l.Key, true)
		}
		return err
	})
}

// expiryAdvice says how to end the need for a kept layer. A held backup also keeps the layers that were pushed after it.
func expiryAdvice(kept ListedLayer) string {
	return fmt.Sprintf("wait until those backups expire; the oldest is %s: if `pontoon backup list` shows it as held, "+
		"and you no longer need to restore it, run `pontoon backup delete %[1]s`", kept.keptFor)
}

// compareKept returns an error if two stores have different copies of a kept layer. Only a backup has its digest.
func (r *Regions) compareKept(ctx context.Context, last, source RegionStore, kept ListedLayer) (err error) {
	l := kept.Layer
	if absent, err := isTooShort(ctx, source.Blobs, l); absent || err != nil {
		return storeError(source.Region, err)
	}
	reader := r.watched[last.Region].limited
	l.Digest, err = computeDigest(ctx, reader, source.Blobs, l)
	if errors.Is(err, blobs.ErrCorrupt) {
		return nil
	}
	if err != nil {
		return keptReadError(source.Region, l.Key, err)
	}
	err = verifyKept(ctx, reader, last.Blobs, l)
	if _, differs := errors.AsType[*paced.MismatchError](err); differs {
		return fmt.Errorf("the regions %s and %s have different copies of %s, which older backups need: "+
			"run `pontoon backup verify NAME --deep` with REGISTRY_CLUSTER_REGION=%[1]s and with REGISTRY_CLUSTER_REGION=%[2]s, "+
			"and delete only a listed bad copy; otherwise %[4]s", last.Region, source.Region, l.Key, expiryAdvice(kept))
	}
	if errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt) {
		return storeError(last.Region, reader.CopyKey(ctx, last.Keys, source.Blobs, l))
	}
	return keptReadError(last.Region, l.Key, err)
}

// keptReadError adds advice for an unreadable copy. Only the operator may give it up, because it can be the only intact one.
func keptReadError(region, key string, err error) error {
	if blobs.IsUnreadable(err) {
		err = fmt.Errorf("read %s, which older backups need: %w; it may be the only intact copy: "+
			"make it readable, or delete it if that is impossible", key, err)
	}
	return storeError(region, err)
}
