package replica

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// regionMarkerName is the object that identifies a regional store. Its location cannot, because endpoints differ between nodes.
	regionMarkerName = "pontoon-region.json"
	// A probe reads the marker. It makes up to probeAttempts requests, probeRetry apart, within probeTimeout.
	probeInterval, probeTimeout = time.Second, 3 * time.Second
	probeAttempts, probeRetry   = 3, 100 * time.Millisecond
	// Writes are probed less often, because they cost more.
	writeProbeInterval = 8 * time.Second
	// fullFor is how long a store counts as full after a failed copy, unless that is retried.
	fullFor = 2 * time.Minute
)

var (
	errNotConfigured = errors.New("this node has no settings for it: add it to the list `regions`, and restart the node")
	errNotProbed     = errors.New("it has not responded since this node started")
	errDeclaredLost  = errors.New("it was declared lost, and is refilled when an empty bucket or directory replaces it")
)

// regionMarker is the content of regionMarkerName. The zero value means that there is no valid marker.
type regionMarker struct {
	Cluster string `json:"cluster"`
	Region  string `json:"region"`
	// ID is random, and is recorded in the state. It is empty before meta.StoreIdentityVersion.
	ID string `json:"id,omitempty"`
	// Claim is the store ID that the region had, or was to get, when the marker was written. Declaring a store lost changes that ID,
	// which distinguishes the lost store from a replacement whose claim was interrupted.
	Claim uint64 `json:"claim,omitempty"`
}

// watchedStore is a configured regional store.
type watchedStore struct {
	Store
	last atomic.Pointer[probeResult]
	// limited has the rate limit for the background work on this store.
	limited *paced.Reader
	// suspects holds the layers whose reads have indicated damage, until they are checked.
	suspects damagedKeys
	target   targetChecker
	// writeErr holds the result of the last write probe.
	writeErr atomic.Pointer[error]
	// fullAt is when a copy last found no room, in Unix nanoseconds. A successful copy clears it.
	fullAt atomic.Int64
	// diverged is true while other nodes write to another store with the same markers.
	diverged atomic.Bool
}

// probeResult is what a store has responded to a probe.
type probeResult struct {
	marker    regionMarker
	version   string
	roundTrip time.Duration
	err       error
	// responding is canceled by the next probe that fails.
	responding context.Context
}

func newWatchedStore(s Store, bytesPerSecond int64) *watchedStore {
	w := &watchedStore{Store: s, limited: paced.NewReader(bytesPerSecond)}
	w.last.Store(&probeResult{err: errNotProbed, responding: context.Background()})
	w.writeErr.Store(new(error))
	return w
}

func (w *watchedStore) runProbes(ctx context.Context) {
	for ctx.Err() == nil {
		w.probeUntilFailure(ctx)
		pace.Sleep(ctx, probeInterval)
	}
}

func (w *watchedStore) probeUntilFailure(ctx context.Context) {
	responding, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		result := w.probe(ctx)
		before := cmp.Or(w.last.Load().roundTrip, result.roundTrip)
		result.roundTrip, result.responding = min(result.roundTrip, (7*before+result.roundTrip)/8), responding
		w.last.Store(result)
		if result.err != nil || !pace.Wait(ctx, probeInterval) {
			return
		}
	}
}

func (w *watchedStore) probe(ctx context.Context) *probeResult {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for attempt := 1; ; attempt++ {
		result := w.readMarker(ctx, false)
		if result.err == nil || attempt == probeAttempts || !pace.Sleep(ctx, probeRetry) {
			return result
		}
	}
}

// readMarker reads the marker once. create allows the creation of a missing directory.
func (w *watchedStore) readMarker(ctx context.Context, create bool) *probeResult {
	began := time.Now()
	if w.Prepare != nil {
		if err := w.Prepare(create); err != nil {
			return &probeResult{err: err}
		}
	}
	body, version, err := w.Objects.Get(ctx, regionMarkerName)
	if err != nil && !errors.Is(err, blobs.ErrNotFound) {
		return &probeResult{err: err}
	}
	result := &probeResult{version: version, roundTrip: time.Since(began)}
	_ = json.Unmarshal(body, &result.marker) // A damaged marker counts as missing.
	return result
}

// evaluate returns an error if a probe shows that the store of a row must not be used.
func (r *Regions) evaluate(v *meta.View, row *metav1.RegionStore, p *probeResult) error {
	system, err := v.System()
	switch {
	case err != nil:
		return err
	case row.GetState() == metav1.RegionStoreState_REGION_STORE_STATE_NEW:
		return fmt.Errorf("%w; to use the old store again, run `pontoon region add %s`", errDeclaredLost, row.GetRegion())
	case r.isSingle(v): // The ownership marker identifies it. After a restore, the region marker names the old cluster.
		return nil
	case p.err != nil:
		return p.err
	case p.marker == regionMarker{} && r.watched[row.GetRegion()].Location != row.GetLocation():
		return fmt.Errorf("it lacks the marker %s: check its settings and mount; if it replaces %s, run `pontoon region add %s`",
			regionMarkerName, row.GetLocation(), row.GetRegion())
	case p.marker == regionMarker{}:
		return fmt.Errorf("it lacks the marker %s: check its settings and mount; "+
			"if it was emptied, see `pontoon region declare-lost --help`", regionMarkerName)
	case p.marker.Cluster != system.GetClusterId() || p.marker.Region != row.GetRegion():
		return fmt.Errorf("it belongs to region %.80q of cluster %.80q (according to %s): check its settings",
			p.marker.Region, p.marker.Cluster, regionMarkerName)
	case r.watched[row.GetRegion()].diverged.Load():
		return errDiverged
	}
	return p.marker.checkID(row)
}

// mayRespond reports whether a read from the store is worth trying. Unlike a write, it need not wait for the first probe.
func (s RegionStore) mayRespond() bool { return s.Err == nil || errors.Is(s.Err, errNotProbed) }

// runWriteProbes tests writes to a region's store, while it is one of several and has its marker.
func (r *Regions) runWriteProbes(ctx context.Context, region string) {
	isTarget := func(s RegionStore) bool { return s.Region == region && s.Err == nil && s.accepts() }
	for pause := writeProbeInterval; r.cfg.ProbeWrite != nil && pace.Sleep(ctx, pause); {
		var err error
		for range probeAttempts {
			err = nil
			if stores := r.Stores(ctx); len(stores) > 1 && slices.ContainsFunc(stores, isTarget) {
				attempt, cancel := context.WithTimeout(ctx, probeTimeout)
				err = r.cfg.ProbeWrite(attempt, region)
				cancel()
			}
			if err == nil || !pace.Sleep(ctx, probeRetry) {
				break
			}
		}
		r.watched[region].writeErr.Store(&err)
		pause = writeProbeInterval
		if err != nil {
			pause = probeInterval
		}
	}
}

// noteCopy records the result of writing a copy to the store.
func (w *watchedStore) noteCopy(err error) {
	if err == nil {
		w.fullAt.Store(0)
	} else if errors.Is(err, blobs.ErrNoRoom) {
		w.fullAt.Store(time.Now().UnixNano())
	}
}

// writeError returns RegionStore.WriteErr. A nearly full store may pass the probe and reject layers.
func (r *Regions) writeError(region string) error {
	err := *r.watched[region].writeErr.Load()
	if time.Since(time.Unix(0, r.watched[region].fullAt.Load())) < fullFor {
		err = cmp.Or(err, blobs.ErrNoRoom)
	}
	if err == nil && r.cfg.RejectedWrite != nil {
		err = r.cfg.RejectedWrite(region)
	}
	if err != nil {
		return fmt.Errorf("it does not accept writes: %w", err)
	}
	return nil
}
