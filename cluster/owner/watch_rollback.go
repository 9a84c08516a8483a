package owner

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// rollbackEvents is the number of log entries that are searched for recent layers, and rollbackSample is about the number of
	// them that one check requests from the store.
	rollbackEvents, rollbackSample = 1000, 16
	// rollbackIntervals is the number of the watch's intervals between two checks.
	rollbackIntervals = 3
)

var errLacksLayers = errors.New("the primary store lacks layers: they were deleted, or the store was rolled back to an earlier copy. " +
	"If it is the right store, run `pontoon storage scrub --wait`, which copies them from the replica or names the affected images")

// rollbackCheck detects a store that has the marker but has lost recent layers. Only Run uses its fields, except lacks.
type rollbackCheck struct {
	// at and index are the time and the log index of the last check.
	at    time.Time
	index uint64
	// newest holds the newest layer of the last check, which a later push must not hide.
	newest []meta.Digest
	// suspects holds the layers that remain to be found after a loss.
	suspects []meta.Digest
	lacks    atomic.Bool
}

// Complete returns an error while this node's store is the right one, but is known to lack layers.
func (w *Watch) Complete() error {
	if w.rollback.lacks.Load() && w.Problem() == "" {
		return errLacksLayers
	}
	return nil
}

// checkRollback looks for a sample of the layers that were pushed since the last check. After a loss, it looks for all recent
// layers, so that the repair of one does not hide the others.
func (w *Watch) checkRollback(ctx context.Context) error {
	c := &w.rollback
	due := c.lacks.Load() || time.Since(c.at) >= rollbackIntervals*w.interval()-retryInterval/2
	if !due || w.cluster.Expected == nil || w.Problem() != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	c.at = time.Now()
	var err error
	if len(c.suspects) == 0 {
		err = w.findSuspects(ctx)
	}
	if err == nil {
		c.suspects, err = w.skipPresent(ctx, c.suspects)
	}
	if err == nil {
		c.lacks.Store(len(c.suspects) > 0)
	}
	return err
}

func (w *Watch) findSuspects(ctx context.Context) error {
	c := &w.rollback
	var recent []meta.Digest
	index := c.index
	err := w.cluster.Expected(ctx, func(v *meta.View, store string) (err error) {
		index = v.Index()
		isGone := func(d meta.Digest) bool {
			layers, err := findLayers(v, store, []meta.Digest{d}, 1)
			return err == nil && len(layers) == 0
		}
		if c.index == 0 || slices.ContainsFunc(c.newest, isGone) {
			c.newest = nil
			recent, err = sampleDigests(v, store, rollbackEvents)
		} else {
			recent, err = pushedDigests(v, min(index-c.index, rollbackEvents), rollbackEvents)
		}
		recent = slices.DeleteFunc(recent, isGone)
		return err
	})
	if err != nil {
		return err
	}
	var sample []meta.Digest
	for group := range slices.Chunk(recent, 1+len(recent)/rollbackSample) {
		sample = append(sample, group[0])
	}
	sample = slices.Compact(append(sample, c.newest...))
	rest, err := w.skipPresent(ctx, sample)
	if err != nil {
		return err
	}
	if len(rest) == 0 {
		c.index, c.newest = index, sample[:min(1, len(sample))]
		return nil
	}
	return w.cluster.Expected(ctx, func(v *meta.View, store string) error {
		all, err := sampleDigests(v, store, rollbackEvents)
		c.suspects = slices.Concat(rest, all)
		return err
	})
}

// skipPresent returns the digests from the first one whose layer the store lacks, or that could not be checked.
func (w *Watch) skipPresent(ctx context.Context, digests []meta.Digest) ([]meta.Digest, error) {
	for ; len(digests) > 0; digests = digests[1:] {
		health.Progress(ctx)
		var layers []Layer
		err := w.cluster.Expected(ctx, func(v *meta.View, store string) (err error) {
			layers, err = findLayers(v, store, digests[:1], 1)
			return err
		})
		if err != nil {
			return digests, err
		}
		for _, l := range layers {
			sizes, err := w.sizes(ctx, []string{l.key})
			if err != nil || sizes[0] < l.size {
				return digests, err
			}
		}
	}
	return nil, nil
}
