package pkgindex

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// pollInterval is the delay of indexing while no request needs it.
	pollInterval = 10 * time.Second
	// retryInterval applies to documents that could not be read, and flushInterval limits the work that a crash loses.
	retryInterval, flushInterval, sweepInterval = 30 * time.Second, 10 * time.Minute, 6 * time.Hour
	// stepSize is the number of manifests that are updated together.
	stepSize = 512
)

// job is the state of Index.Run.
type job struct {
	*Index
	cursor meta.ImageCursor
	// comparing is the start of the running comparison, and compared its position. If it must be repeated, again is true.
	comparing time.Time
	compared  meta.ManifestName
	again     bool
	// retried is the position in the images to retry, and readErr the last reason for a retry.
	retried                         meta.ManifestName
	readErr                         error
	lastRetry, lastFlush, lastSweep time.Time

	// The following fields last for one round. w is nil until the round needs the index.
	w *writer
	// failures counts the consecutive failed reads of each store.
	failures map[string]int
	urgent   bool
	rhythm   pace.Rhythm
}

// Run updates the index until ctx ends.
func (x *Index) Run(ctx context.Context) error {
	j := &job{Index: x, lastFlush: time.Now(), lastSweep: time.Now()}
	defer j.close()
	health.Schedule(ctx, time.Time{}, time.Now().Add(pollInterval))
	for j.wait(ctx) {
		err := j.round(ctx)
		if ctx.Err() != nil {
			break
		}
		if j.db != nil && j.db.err() != nil {
			err = j.discard(j.db.err())
		}
		j.report(err != nil)
		if err != nil {
			err = fmt.Errorf("update the package index in %s: %w", x.cfg.Dir, err)
		}
		health.Done(ctx, cmp.Or(err, j.readErr), time.Now().Add(pollInterval))
	}
	return nil
}

// wait blocks until the next round is due. It returns false once ctx has ended.
func (j *job) wait(ctx context.Context) bool {
	var failed <-chan struct{}
	if j.db != nil {
		failed = j.db.failed // Pebble retries failed background work without a delay
	}
	j.urgent = false
	select {
	case <-j.wake:
		j.urgent = true
	case <-time.After(pace.Next(pollInterval)):
	case <-failed:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func (j *job) report(failed bool) {
	j.publish(progress{cursor: j.cursor, comparing: j.comparing, failed: failed, unread: j.readErr != nil})
}

// rest limits the job to a fifth of a core, unless a request has needed this round.
func (j *job) rest(ctx context.Context) error {
	health.Progress(ctx)
	if j.urgent || len(j.wake) > 0 {
		return ctx.Err()
	}
	return j.rhythm.Rest(ctx)
}

func (j *job) view(ctx context.Context, fn func(*meta.View) error) error {
	return j.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		v.SkipHotRows()
		return fn(v)
	})
}

// round does all work that is due. New changes are indexed between the steps of longer work.
func (j *job) round(ctx context.Context) (err error) {
	defer func() { j.w = nil }()
	j.failures = map[string]int{}
	j.rhythm = pace.Rhythm{Stint: time.Millisecond / 2, Times: 4, Most: 100 * time.Millisecond, Begun: time.Now()}
	for err == nil {
		if err := j.followChanges(ctx); err != nil {
			return err
		}
		j.report(false)
		switch {
		case !j.comparing.IsZero():
			err = j.compareStep(ctx)
		case j.db == nil:
			return nil
		case time.Since(j.lastRetry) >= retryInterval:
			err = j.retryStep(ctx)
		default:
			return j.maintain(ctx)
		}
	}
	return err
}

func (j *job) followChanges(ctx context.Context) error {
	var changed []meta.ManifestName
	var next meta.ImageCursor
	var complete bool
	err := j.view(ctx, func(v *meta.View) (err error) {
		next = v.ImageCursor()
		changed, complete, err = v.ChangedImages(j.cursor)
		return err
	})
	if err != nil {
		return err
	}
	if !complete {
		j.again = j.compared != meta.ManifestName{}
		j.comparing = cmp.Or(j.comparing, time.Now())
	}
	for names := range slices.Chunk(changed, stepSize) {
		if err := j.update(ctx, names); err != nil {
			return err
		}
	}
	j.cursor = next
	return nil
}

// compareStep updates the next manifests that are in the metadata or in the index.
func (j *job) compareStep(ctx context.Context) error {
	var names []meta.ManifestName
	err := j.view(ctx, func(v *meta.View) (err error) {
		names, _, err = v.ManifestNames(j.compared, stepSize)
		return err
	})
	if err != nil {
		return err
	}
	if _, missing := j.fs.Stat(j.cfg.Dir); missing == nil || j.db != nil || len(names) > 0 {
		if err := j.open(); err != nil {
			return err
		}
		names = sortedNames(append(names, j.w.imagesAfter(rowImage, j.compared)...))
		if err := j.update(ctx, names[:min(len(names), stepSize)]); err != nil {
			return err
		}
	}
	switch {
	case len(names) >= stepSize:
		j.compared = names[stepSize-1]
	case j.again:
		j.compared, j.again = meta.ManifestName{}, false
	default:
		j.compared, j.comparing = meta.ManifestName{}, time.Time{}
	}
	return nil
}

// sortedNames sorts names in place, and returns them without duplicates.
func sortedNames(names []meta.ManifestName) []meta.ManifestName {
	slices.SortFunc(names, func(a, b meta.ManifestName) int {
		return cmp.Or(cmp.Compare(a.Repository, b.Repository), cmp.Compare(a.Digest, b.Digest))
	})
	return slices.Compact(names)
}

// retryStep updates the next images with unread documents. While a store is down, only one step runs in each interval.
func (j *job) retryStep(ctx context.Context) error {
	if err := j.open(); err != nil {
		return err
	}
	names := j.w.imagesAfter(rowRetry, j.retried)
	if j.retried == (meta.ManifestName{}) && !j.storeIsDown() {
		j.readErr = nil
	}
	err := j.update(ctx, names)
	j.retried = meta.ManifestName{}
	if len(names) == stepSize {
		j.retried = names[stepSize-1]
	}
	if len(names) < stepSize || j.storeIsDown() {
		j.lastRetry = time.Now()
	}
	return err
}

func (r *reader) imagesAfter(row byte, after meta.ManifestName) (names []meta.ManifestName) {
	r.iterate([]byte{row}, func(it *pebble.Iterator) {
		for ok := it.SeekGE(append(imageKey(row, after), 0)); ok && len(names) < stepSize; ok = it.Next() {
			names = append(names, imageOfKey(it.Key()))
		}
	})
	return names
}

func (j *job) maintain(ctx context.Context) error {
	if time.Since(j.lastFlush) < flushInterval || j.cfg.CheckSpace() != nil {
		return nil
	}
	j.lastFlush = time.Now()
	if err := j.open(); err != nil {
		return err
	}
	if j.w.dropped > 0 && time.Since(j.lastSweep) >= sweepInterval {
		j.lastSweep = time.Now()
		if err := j.w.sweep(ctx); err != nil {
			return err
		}
	}
	return j.db.flush()
}

// open sets j.w, and opens the database if necessary.
func (j *job) open() error {
	if j.db == nil {
		if err := j.cfg.CheckSpace(); err != nil {
			return err
		}
		db, err := openDatabase(j.fs, j.cfg.Dir)
		if err != nil {
			return j.discard(err)
		}
		err = newWriter(db, j.cfg.CheckSpace).err
		if errors.Is(err, errOtherFormat) { // the comparison after a start fills the new index
			j.cfg.Log.Info("rebuilding the package index for this release", "directory", j.cfg.Dir)
			if err := errors.Join(db.Close(), j.fs.RemoveAll(j.cfg.Dir)); err != nil {
				return err
			}
			return j.open()
		}
		if err != nil {
			return j.discard(errors.Join(err, db.Close()))
		}
		j.mu.Lock()
		j.db = db
		j.mu.Unlock()
	}
	if j.w == nil {
		j.w = newWriter(j.db, j.cfg.CheckSpace)
	}
	return nil
}

// close closes the database. The next round compares all manifests, because recent batches may be lost.
func (j *job) close() {
	j.cursor, j.compared, j.comparing = meta.ImageCursor{}, meta.ManifestName{}, time.Time{}
	j.report(true)
	j.mu.Lock()
	db := j.db
	j.db = nil
	j.mu.Unlock()
	if db == nil {
		return
	}
	if err := errors.Join(db.flush(), db.Close()); err != nil {
		j.cfg.Log.Debug("failed to save the package index", "error", err)
	}
}

// discard closes the index after an error, and deletes it unless the cause is a lack of resources. It returns the cause.
func (j *job) discard(cause error) error {
	j.close()
	for _, shortage := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.ENFILE} {
		if errors.Is(cause, shortage) {
			return cause
		}
	}
	j.rebuilds.Add(1)
	j.cfg.Log.Warn("the package index cannot be used, and will be rebuilt", "directory", j.cfg.Dir, "error", cause)
	return errors.Join(cause, j.fs.RemoveAll(j.cfg.Dir))
}
