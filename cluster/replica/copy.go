package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// copyWorkers is the number of layers that are copied concurrently. At most largeWorkers of them are larger than
	// largeLayer, so that small layers do not wait behind large ones.
	copyWorkers, largeWorkers = 8, 2
	largeLayer                = 32 << 20
	// While the queue is younger than catchUpAge, a copy starts when the previous one has finished, or after stagger. A burst
	// of concurrent copies would compete with pushes for the CPU.
	stagger, catchUpAge = 20 * time.Millisecond, 2 * time.Second
	// maxUnrecorded limits the finished copies that the metadata still lists as queued.
	maxUnrecorded = 10 * pageSize
	// copyStep names the copies in problems.
	copyStep = "copy layers to the replica"
	// recoveredAfter is the time after which the error of a copy is forgotten, if no copy has failed since.
	recoveredAfter = time.Minute
)

// copyID identifies a queued copy.
type copyID struct {
	index uint64
	key   string
}

// copyTarget is a store that has a queue of layers: the replica, or a region's store.
type copyTarget interface {
	// readPage returns the next layers to copy after a position, and the position after them. nil is the start and the end.
	readPage(ctx context.Context, after *metav1.ReplicaCopy) (page []queuedLayer, next *metav1.ReplicaCopy, err error)
	// copyLayer returns nil if the store has the layer, or the layer no longer exists.
	copyLayer(ctx context.Context, l queuedLayer) error
	// reportCopies reports a failed copy, or with nil that the problem has ended.
	reportCopies(ctx context.Context, err error)
}

// layerCopier works through the queue of a copyTarget.
type layerCopier struct {
	copyTarget
	// dequeue removes finished copies from the queue. It is nil if copyLayer does that.
	dequeue      func(context.Context, []*metav1.ReplicaCopy) error
	workers      sync.WaitGroup
	slots, large chan struct{}
	// paused prevents the start of further copies.
	paused atomic.Bool

	mu sync.Mutex // guards the fields below
	// taken holds the copies that are running or are in done. done holds the finished copies that are not recorded yet.
	taken map[copyID]bool
	done  []*metav1.ReplicaCopy
	// lastErr is the error of the last failed copy since the last call of dispatch.
	lastErr error
	// failed is the copy whose error is reported, and failedAt is the time of that error.
	failed   copyID
	failedAt time.Time
}

func newLayerCopier(target copyTarget, dequeue func(context.Context, []*metav1.ReplicaCopy) error) *layerCopier {
	return &layerCopier{
		copyTarget: target,
		dequeue:    dequeue,
		slots:      make(chan struct{}, copyWorkers),
		large:      make(chan struct{}, largeWorkers),
		taken:      map[copyID]bool{},
	}
}

// queuedLayer is a queued copy with its size. The size is -1 if the layer is lost or has been deleted.
type queuedLayer struct {
	*metav1.ReplicaCopy
	size int64
	// released is true if only backups need the key. replaced is true if the digest also has another, live key.
	released, replaced bool
}

// dispatch goes through the queue once and starts its copies. It does not wait for the last of them. It returns errBackOff
// if a copy has failed since the previous call.
func (c *layerCopier) dispatch(ctx context.Context) error {
	health.Schedule(ctx, time.Time{}, time.Time{}) // It may wait for the copies, which report their own progress.
	var after *metav1.ReplicaCopy
	for more := true; more; {
		page, next, err := c.readPage(ctx, after)
		if err != nil {
			return err
		}
		after, more = next, next != nil
		for _, l := range page {
			if !c.start(ctx, l) {
				more = false
				break
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lastErr != nil {
		c.lastErr = nil
		return errBackOff
	}
	if c.failed != (copyID{}) && time.Since(c.failedAt) > recoveredAfter { // The retry of a large layer may take hours.
		c.failed = copyID{}
		c.reportCopies(ctx, nil)
	}
	return nil
}

func readQueue(v *meta.View, after *metav1.ReplicaCopy) (page []queuedLayer, more bool, err error) {
	copies, more, err := v.ReplicaCopies(after, pageSize)
	if err != nil {
		return nil, false, err
	}
	for _, queued := range copies {
		object, err := v.Object(queued.GetStore(), queued.GetKey())
		l := queuedLayer{ReplicaCopy: queued, size: -1, released: object.GetCondemned() != nil}
		if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
			return nil, false, err
		}
		blob, err := v.StoredBlob(meta.Digest(queued.GetDigest()))
		switch {
		case err != nil:
			return nil, false, err
		case l.released:
			l.size = object.GetCondemned().GetSize()
			l.replaced = blob != nil && !blob.GetLost()
		case object.GetLive() != nil && !blob.GetLost():
			l.size = blob.GetSize()
		}
		page = append(page, l)
	}
	return page, more, nil
}

// start starts a copy, unless it is running or must wait for other large layers. It reports whether dispatch should continue.
func (c *layerCopier) start(ctx context.Context, l queuedLayer) bool {
	id := copyID{l.GetIndex(), l.GetKey()}
	c.mu.Lock()
	taken := c.taken[id]
	stop := len(c.done) >= maxUnrecorded || errors.Is(c.lastErr, blobs.ErrRefused) || errors.Is(c.lastErr, blobs.ErrNoRoom)
	c.mu.Unlock()
	if taken || stop {
		return !stop
	}
	if l.size > largeLayer {
		select {
		case c.large <- struct{}{}:
		default:
			return true
		}
	}
	select {
	case c.slots <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	if c.paused.Load() {
		c.releaseSlots(l)
		return false
	}
	c.mu.Lock()
	c.taken[id] = true
	c.mu.Unlock()
	finished := make(chan struct{})
	c.workers.Go(func() {
		defer close(finished)
		c.run(ctx, id, l)
		c.releaseSlots(l)
	})
	if time.Since(time.Unix(0, l.GetWallTime())).Abs() < catchUpAge {
		select {
		case <-finished:
		case <-time.After(stagger):
		}
	}
	return true
}

func (c *layerCopier) releaseSlots(l queuedLayer) {
	<-c.slots
	if l.size > largeLayer {
		<-c.large
	}
}

// run copies a layer and records the result. An error remains a problem while the copy is retried.
func (c *layerCopier) run(ctx context.Context, id copyID, l queuedLayer) {
	name := "layer " + meta.Digest(l.GetDigest()).String()
	copyCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	copyCtx = health.Part(copyCtx, name)
	health.Progress(copyCtx)
	err := c.copyLayer(copyCtx, l)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.lastErr, c.failed, c.failedAt = err, id, time.Now()
		delete(c.taken, id)
		c.reportCopies(ctx, fmt.Errorf("%s: %w", name, err))
		return
	}
	if c.dequeue == nil {
		delete(c.taken, id)
	} else {
		c.done = append(c.done, &metav1.ReplicaCopy{Index: id.index, Key: id.key})
	}
	if c.failed == id {
		c.failed = copyID{}
		c.reportCopies(ctx, nil)
	}
}

// record removes the finished copies from the queue.
func (c *layerCopier) record(ctx context.Context) error {
	for {
		c.mu.Lock()
		batch := c.done[:min(len(c.done), pageSize)]
		c.mu.Unlock()
		if len(batch) == 0 {
			return nil
		}
		if err := c.dequeue(ctx, batch); err != nil {
			return err
		}
		c.mu.Lock()
		c.done = c.done[len(batch):]
		for _, done := range batch {
			delete(c.taken, copyID{done.GetIndex(), done.GetKey()})
		}
		c.mu.Unlock()
		if len(batch) < pageSize {
			return nil
		}
	}
}

func (t *term) readPage(ctx context.Context, after *metav1.ReplicaCopy) (page []queuedLayer, next *metav1.ReplicaCopy, err error) {
	var more bool
	err = t.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		page, more, err = readQueue(v, after)
		return err
	})
	if more {
		next = page[len(page)-1].ReplicaCopy
	}
	return page, next, err
}

func (t *term) reportCopies(ctx context.Context, err error) {
	t.report(health.Part(ctx, copyStep), copyStep, err)
}

func (t *term) dequeue(ctx context.Context, done []*metav1.ReplicaCopy) error {
	return t.note(ctx, &metav1.NoteReplica{Copied: done})
}

// copyLayer copies a layer and reads it back. It returns nil if the replica has the layer, or the layer no longer exists.
func (t *term) copyLayer(ctx context.Context, l queuedLayer) error {
	if l.size < 0 {
		return nil
	}
	original := paced.Layer{Key: l.GetKey(), Digest: meta.Digest(l.GetDigest()).String(), Size: l.size}
	copied, replica := original, t.cfg.Replica
	copied.Key = meta.ReplicaKey(l.GetKey())
	reader := t.resuming(replica)
	if needed, err := t.target.needsCopy(ctx, reader, replica.Blobs, copied); err != nil {
		return err
	} else if !needed { // An earlier leader has copied it, or it was pushed there before a swap.
		return t.copyToPrimary(ctx, l, original)
	}
	source, err := t.source(ctx, l.GetStore())
	if err != nil && l.released && l.GetStore() != t.cfg.PrimaryName {
		return nil // The imported store has been migrated and removed.
	}
	if err != nil {
		return err
	}
	err = reader.CopyAs(ctx, replica.Keys, copied.Key, source, original)
	if t.reader.SourceFault(ctx, err, source, original) != paced.Intact {
		return t.markLost(ctx, l.GetStore(), source, original)
	}
	if err != nil && l.replaced {
		if _, readErr := t.reader.Check(ctx, source, original); blobs.IsUnreadable(readErr) {
			return t.cfg.Admit(ctx) // A push has repaired the layer, and its new key is copied instead.
		}
	}
	if err != nil {
		return err
	}
	if err := t.target.readBack(ctx, reader, replica.Blobs, copied); err != nil {
		return err
	}
	t.copiedBytes.Add(l.size)
	return nil
}

// source returns the store with the given name in the metadata.
func (r *Replica) source(ctx context.Context, store string) (blobs.Source, error) {
	if store != r.cfg.PrimaryName {
		return r.cfg.Imported(store)
	}
	return r.cfg.Primary.Blobs, r.cfg.Admit(ctx)
}

// markLost records that neither store has an intact copy of a layer, so that the next push repairs it (BLOB-7). It checks the
// layer again, because corruption in transit can hit the same bit of a tiny layer twice.
func (r *Replica) markLost(ctx context.Context, store string, source blobs.Source, l paced.Layer) error {
	if fault, err := r.reader.Check(ctx, source, l); err != nil || fault == paced.Intact {
		return cmp.Or(err, errors.New("its content differs between reads: check the network between this node and the store"))
	}
	d, err := meta.ParseDigest(l.Digest)
	if err == nil {
		err = r.cfg.MayBeLost(ctx, store, l.Key, l.Size)
	}
	if err != nil {
		return fmt.Errorf("it is missing or damaged in its store: %w", err)
	}
	lost := &metav1.MarkLost{Digest: d.Bytes(), Store: store, Key: l.Key}
	err = propose(ctx, r.cfg.Ledger, &metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: lost}})
	if kind := meta.KindOf(err); kind == metav1.Kind_KIND_CONFLICT || kind == metav1.Kind_KIND_UNKNOWN {
		return nil // The key is no longer live.
	}
	if err == nil {
		r.cfg.Log.ErrorContext(ctx, "blob is lost, and the replica has no intact copy: push it again, to any repository",
			"digest", l.Digest, "key", l.Key)
	}
	return err
}
