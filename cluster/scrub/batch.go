package scrub

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// A batch is recorded by one command. It has at most batchLayers layers, and at most batchBytes unless it is a single
	// layer, which then has checkpoints.
	batchLayers = 128
	batchBytes  = 1 << 30
	// readers is the number of layers that are checked concurrently.
	readers = 4
	// layerAttempts is how often a layer is tried before its error is recorded, with layerRetryDelay in between.
	layerAttempts   = 3
	layerRetryDelay = time.Second
	// importedOutage is how long a scheduled pass waits for an imported store before it continues without it.
	importedOutage = 15 * time.Minute
)

// batch holds consecutive layers of a pass, and their results.
type batch struct {
	*Job
	layers []meta.ScrubLayer
	// to is the cursor after the layers, and problem is the error that the metadata has recorded.
	to                *metav1.ScrubCursor
	problem           string
	epoch             string
	regions           meta.RegionStores
	recordsUnreadable bool
	// requested is true if an operator has requested the pass.
	requested bool
	// replicaID is empty unless both this node and the cluster have a replica. replicaFull is true if the replica should
	// have all layers of the batch.
	replicaID   string
	replicaFull bool
	// replicaFailed is set after an error, so that the other layers do not wait for the replica's timeouts.
	replicaFailed atomic.Bool

	mu        sync.Mutex // guards the fields below
	note      *metav1.NoteScrub
	badCopies []*metav1.ReplicaCopy
	// skipped holds the errors of the imported stores whose other layers are not tried, by name.
	skipped map[string]error
}

// errImportedStore marks the failure of a whole imported store.
var errImportedStore = errors.New("its imported store is unavailable or is the wrong one")

// outages records since when imported stores have been failing. It is safe for concurrent use.
type outages struct {
	mu    sync.Mutex
	since map[string]time.Time
}

// record records whether a store is failing, and returns for how long.
func (o *outages) record(store string, failing bool) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !failing {
		delete(o.since, store)
		return 0
	}
	if o.since == nil {
		o.since = map[string]time.Time{}
	}
	if o.since[store].IsZero() {
		o.since[store] = time.Now()
	}
	return time.Since(o.since[store])
}

// readBatch returns the next batch of the running pass, with at most limit layers and up to the start of the slice end.
func (j *Job) readBatch(v *meta.View, row *metav1.Scrub, end uint32, limit int) (*batch, error) {
	j.starts.ignoreUpTo(v.Index())
	pass := row.GetRunning()
	b := &batch{
		Job:               j,
		to:                &metav1.ScrubCursor{Slice: end},
		problem:           row.GetProblem(),
		regions:           v.RegionStores(),
		recordsUnreadable: v.RecordsUnreadable(),
		requested:         pass.GetRequested(),
		skipped:           map[string]error{},
		note: &metav1.NoteScrub{
			Pass:   pass.GetStarted().GetIndex(),
			From:   pass.GetCursor(),
			Began:  time.Now().UnixNano(),
			Totals: &metav1.ScrubTotals{},
		},
	}
	layers, more, layersErr := v.ScrubLayers(pass.GetCursor(), end, limit)
	system, systemErr := v.System()
	replica, replicaErr := v.Replica()
	queued, _, queuedErr := v.ReplicaCopies(nil, 1)
	if err := errors.Join(layersErr, systemErr, replicaErr, queuedErr); err != nil {
		return nil, err
	}
	var bytes int64
	for i, l := range layers {
		bytes += l.GetSize()
		if i > 0 && bytes > j.batchBytes {
			layers, more = layers[:i], true
			break
		}
	}
	b.layers, b.epoch = layers, system.GetEpoch()
	if more {
		b.to = layers[len(layers)-1].Cursor()
	}
	if j.cfg.Replica != nil {
		b.replicaID, b.replicaFull = replica.GetId(), replica.GetCompared() != nil && len(queued) == 0
	}
	return b, nil
}

// run checks the layers and returns the results. After an error, they are partial and do not move the cursor.
func (b *batch) run(ctx context.Context) (*metav1.NoteScrub, error) {
	if len(b.regions.GetStores()) > 1 && b.cfg.Regions == nil {
		return b.note, errors.New("the cluster has a store in each region, but the leader's configuration has no regions")
	}
	if err := b.cfg.Admit(ctx); err != nil {
		return b.note, err
	}
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(readers)
	for _, l := range b.layers {
		group.Go(func() error { return b.checkWithRetries(groupCtx, l) })
	}
	err := group.Wait()
	if err := b.cfg.Admit(ctx); err != nil { // The results may be from the wrong store.
		b.note.Findings = nil
		return b.note, err
	}
	if err == nil && len(b.badCopies) > 0 {
		note := &metav1.NoteReplica{Id: b.replicaID, Missing: b.badCopies}
		err = b.propose(ctx, &metav1.Command{Kind: &metav1.Command_NoteReplica{NoteReplica: note}})
	}
	if err != nil {
		return b.note, err
	}
	totals := b.note.GetTotals()
	b.note.To, totals.Layers = b.to, int64(len(b.layers))
	totals.Recopied += int64(len(b.badCopies))
	for _, l := range b.layers {
		totals.Bytes += l.GetSize()
	}
	return b.note, nil
}

// checkWithRetries checks a layer and records its result. It returns only errors that affect other layers too (SCRUB-3).
func (b *batch) checkWithRetries(ctx context.Context, l meta.ScrubLayer) error {
	for attempt := 1; ; attempt++ {
		b.mu.Lock()
		skipped := b.skipped[l.GetStore()]
		b.mu.Unlock()
		if skipped != nil && !l.GetLost() {
			b.addFinding(l, metav1.ScrubFault_SCRUB_FAULT_ERROR, skipped)
			return nil
		}
		var index uint64
		if err := b.view(ctx, func(v *meta.View) error { index = v.Index(); return nil }); err != nil {
			return err
		}
		if err := b.starts.wait(ctx, index); err != nil {
			return err
		}
		err := b.check(ctx, l)
		if err == nil {
			if !l.GetLost() { // Otherwise an imported store was not read.
				b.outages.record(l.GetStore(), false)
			}
			return nil
		}
		storeErr := b.probe(ctx, l, err)
		if errors.Is(storeErr, errImportedStore) && ctx.Err() == nil &&
			(b.outages.record(l.GetStore(), true) >= importedOutage || b.requested) {
			err = fmt.Errorf("not checked, because %w", storeErr)
		} else if storeErr != nil {
			return storeErr
		}
		if attempt == layerAttempts {
			b.addFinding(l, metav1.ScrubFault_SCRUB_FAULT_ERROR, err)
			if storeErr != nil {
				b.mu.Lock()
				b.skipped[l.GetStore()] = err
				b.mu.Unlock()
			}
			return nil
		}
		if !pace.Sleep(ctx, layerRetryDelay) {
			return context.Cause(ctx)
		}
	}
}

// probe returns an error if a layer's failure was caused by a whole store.
func (b *batch) probe(ctx context.Context, l meta.ScrubLayer, failure error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if errors.Is(failure, errRepair) {
		if err := b.cfg.Replica.Probe(ctx); err != nil {
			return fmt.Errorf("layer %s needs a repair, but the replica is unavailable: %w", l.Digest, err)
		}
	}
	switch err := b.cfg.Probe(ctx, l.GetStore(), l.GetKey(), l.GetSize()); {
	case err == nil:
		return nil
	case l.GetStore() != b.cfg.PrimaryName:
		return fmt.Errorf("%w: %w", errImportedStore, err)
	default:
		return fmt.Errorf("the store is unavailable or is the wrong one: %w", err)
	}
}

func (b *batch) addFinding(l meta.ScrubLayer, fault metav1.ScrubFault, cause error) {
	var text string
	if cause != nil {
		text = errorText(cause)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.note.Findings = append(b.note.Findings, &metav1.ScrubFinding{
		Digest:     l.Digest.Bytes(),
		Store:      l.GetStore(),
		Key:        l.GetKey(),
		Fault:      fault,
		Error:      text,
		Unreadable: b.recordsUnreadable && errors.Is(cause, errUnreadable),
	})
}

// addIntact records that a layer is intact. repaired is true if it was damaged or marked as lost.
func (b *batch) addIntact(l meta.ScrubLayer, repaired bool) {
	if l.HasFinding || l.GetLost() {
		b.addFinding(l, metav1.ScrubFault_SCRUB_FAULT_UNSPECIFIED, nil)
	}
	if repaired {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.note.Totals.Repaired++
	}
}
