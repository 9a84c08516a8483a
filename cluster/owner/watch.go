package owner

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Watch periodically checks that this node's store is the one that holds the cluster's layers. An unmounted directory or
// a mistyped bucket name would accept pushes that no other node can read. A node with the wrong store therefore accepts
// and serves no layers, is not ready, collects no garbage and marks nothing lost.
//
//	check the marker and the newest layers ─► all present ───────────────────────────────► right store
//	                                       └► something is missing ─► ask other members ─► evaluate
//
// If the store does not respond, its previous result remains in effect.
type Watch struct {
	store   atomic.Pointer[watchedStore]
	cluster Cluster
	log     *slog.Logger
	// lastResult is the result of the last check, or nil until the store has responded once.
	lastResult atomic.Pointer[checkResult]
	// firstDone is closed when the first check has ended, with any outcome.
	firstDone chan struct{}
	// wake makes Run start the next check without waiting.
	wake chan struct{}
	// needsLeader is true if the store responded to the last check, but the metadata was unavailable, as during an election.
	needsLeader atomic.Bool
	rollback    rollbackCheck
	reach       reachability

	// mu is held during a check and guards the fields below.
	mu sync.Mutex
	// began is the start of the first check, and lastFound is the newest layer that was found in the store.
	began     time.Time
	lastFound foundLayer
	// accepted is the last place that has passed checkCopy.
	accepted string
	// mountChecked is true if checkMount has nothing left to ask about the directory.
	mountChecked bool
}

// Store describes this node's store to a Watch.
type Store struct {
	Blobs blobs.Store
	Keys  blobs.KeyWriter
	// Objects holds the marker. It is nil if the store cannot hold one.
	Objects blobs.Objects
	// Markers is Objects with the ability to follow pointers. It may be nil.
	Markers blobs.Objects
	// Place is the store's full location. Ask is the advice for operators, which names the location. Hint is the advice
	// for clients, which does not.
	Place, Ask, Hint string
	// Follow switches to the directory that is now at the store's path, and Make creates a directory there. Both are nil
	// for a bucket.
	Follow func() (changed, missing bool, err error)
	Make   func() error
	// Generation returns a number that grows when the directory in use changes, even without a call of Follow. Requests are then
	// rejected until the new directory has been checked. It may be nil.
	Generation func() uint64
	// NoBucket reports whether an error means that the bucket does not exist.
	NoBucket func(error) bool
	// Heard is called with the result of each request to the store. Refused returns the error for clients while the store
	// rejects all requests, and nil otherwise.
	Heard   func(error)
	Refused func() error
	// TryWrite tests that the store accepts a write. WriteErr returns the error of this node's last regular test, unless a write has
	// succeeded since. Both may be nil.
	TryWrite func(context.Context) error
	WriteErr func() error
}

// watchedStore is a Store with the progress of its first check.
type watchedStore struct {
	Store
	// firstResult is closed when lastResult first describes this store.
	firstResult chan struct{}
	// requestCheck wakes Run once, and returns the time until which requests wait for firstResult.
	requestCheck func() time.Time
}

// foundLayer is the key of a layer, and the directory in which it was found.
type foundLayer struct {
	key       string
	directory directoryID
}

// directory identifies the directory that is now in use.
func (s *watchedStore) directory() directoryID {
	if s.Generation == nil {
		return directoryID{store: s}
	}
	return directoryID{store: s, generation: s.Generation()}
}

// Cluster gives a Watch access to this node's cluster.
type Cluster struct {
	// Ours returns the IDs of the clusters whose marker is valid for this store: this cluster and the one from which it
	// was restored. It returns none if the node is not in a cluster yet.
	Ours func() ([]string, error)
	// Layers returns a sample of the layers that must be in the store, newest first.
	Layers func(context.Context) ([]Layer, error)
	// Others returns the other members' observations of the marker and the keys. It is nil if this node can never have
	// peers.
	Others func(ctx context.Context, keys []string) []Sight
	// Writers returns the other members' observations of the marker, and of a test write. It is nil if this node needs no write access.
	Writers func(context.Context) []Sight
	// Markable returns ErrNotOwner if the store cannot hold a marker.
	Markable func(context.Context) error
	// Moved explains that the cluster has replaced this node's store with another one, and is empty otherwise. It may be nil.
	Moved func() string
	// Regional decides instead of the layers and the other members if the cluster has regional stores. marked is true if the store
	// has the cluster's marker. problem is empty for the right store. It may be nil.
	Regional func(ctx context.Context, marked bool) (decided bool, problem string)
	// Removed explains that a store with the cluster's marker is no longer part of the cluster, and is empty otherwise. It may be nil.
	Removed func(context.Context) (problem string, err error)
	// RegionAdvice follows the problem of a store without a marker, which may be a regional store that has not been added.
	RegionAdvice string
	// Misplaced is called for a store without the cluster's marker, and returns an error if it is in the wrong role. mayReplace is
	// true if an operator may still make it the primary store. It may be nil.
	Misplaced func(context.Context) (mayReplace bool, err error)
	// Outdated reports whether a newer state of the cluster exists. Its store must not be changed to match this one. It may be nil.
	Outdated func(context.Context) bool
	// Expected calls fn with the current state and the store's name in it, unless the store is allowed to lack layers. It may be nil.
	Expected func(ctx context.Context, fn func(v *meta.View, store string) error) error
	// LastWrite returns the place and the log index that the store records for the cluster's last write. It may be nil, and
	// needs Expected and Store.Keys.
	LastWrite func(context.Context) (place string, index uint64, err error)
	// Accepted is called with a place that has passed the check for a copy. It may be nil.
	Accepted func(place string)
}

// Layer is the key and the expected size of a layer.
type Layer struct {
	key  string
	size int64
}

// Key returns the layer's storage key.
func (l Layer) Key() string { return l.key }

const (
	// directoryInterval is how often a directory is checked, which takes two system calls and reading a small file.
	// bucketInterval is how often a bucket is checked, with one small request. It is longer because a bucket's identity
	// changes only if its endpoint does.
	directoryInterval, bucketInterval = time.Second, 10 * time.Second
	// retryInterval is the interval between checks while the store is wrong or the result is unknown.
	retryInterval = time.Second
	// firstCheckTimeout limits the first check, for which readiness waits.
	firstCheckTimeout = 3 * time.Second
	// swapTimeout limits the wait of requests after SetStore. It exceeds the timeouts of checkMount and checkCopy together.
	swapTimeout = 4 * time.Second
	// peerGracePeriod is how long after startup a decision is postponed while other members do not respond.
	peerGracePeriod = 5 * time.Second
	// checkTimeout limits each later check.
	checkTimeout = 10 * time.Second
	// followTimeout limits the part of a check that follows a pointer.
	followTimeout = time.Second
)

// errStoreUnchecked is returned while it is not yet known whether this is the right store.
var errStoreUnchecked = meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
	"the layer store has not responded since this node started to use it")

// errReadLayers marks an error of a check that came from the metadata, not from the store.
var errReadLayers = errors.New("read the list of expected layers")

// NewWatch returns a Watch. Checks begin when Run is called.
func NewWatch(store Store, cluster Cluster, log *slog.Logger) *Watch {
	w := &Watch{cluster: cluster, log: log, firstDone: make(chan struct{}), wake: make(chan struct{}, 1)}
	w.SetStore(store)
	return w
}

// SetStore replaces the store that later checks examine. No request is admitted until the new store has been checked. The first
// request makes Run start that check, and requests wait up to four seconds for it.
func (w *Watch) SetStore(store Store) {
	requestCheck := sync.OnceValue(func() time.Time {
		pace.Signal(w.wake)
		return time.Now().Add(swapTimeout)
	})
	w.store.Store(&watchedStore{Store: store, firstResult: make(chan struct{}), requestCheck: requestCheck})
}

// Run checks the store periodically until ctx is canceled.
func (w *Watch) Run(ctx context.Context) error {
	health.Watch(ctx, func(ctx context.Context) error {
		wrong := health.Identify(w.Right(), "same-store", "")
		if w.isOutdated(ctx) { // The newer state may have deleted layers.
			return wrong
		}
		return errors.Join(wrong, health.Identify(w.Complete(), "layers-missing", ""))
	})
	health.Schedule(ctx, time.Time{}, time.Time{}) // The node may have to join a cluster first.
	for first, failed := true, false; ; {
		if ours, err := w.cluster.Ours(); err == nil && len(ours) > 0 {
			limit := checkTimeout
			if first {
				limit = firstCheckTimeout
			}
			err := w.runCheck(ctx, ours, limit, w.Look)
			if err != nil && ctx.Err() == nil {
				w.log.Debug("failed to determine which cluster owns the store", "error", err)
			}
			w.needsLeader.Store(errors.Is(err, errReadLayers) && meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE)
			if first {
				first = false
				close(w.firstDone)
			}
			if err == nil {
				err = w.runCheck(ctx, ours, checkTimeout, w.checkRollback)
			}
			w.checkReach(ctx, ours)
			failed = err != nil || w.Reachable() != nil
			health.Done(ctx, err, time.Now().Add(w.interval()))
		}
		wait := w.interval()
		if failed { // An error during an election must not last until the next regular check.
			wait = min(wait, 2*retryInterval)
		}
		select {
		case <-time.After(pace.Next(wait)):
		case <-w.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

// interval returns the time to wait before the next check.
func (w *Watch) interval() time.Duration {
	switch known := w.lastResult.Load(); {
	case known == nil || known.problem != "":
		return retryInterval
	case w.store.Load().Follow != nil:
		return directoryInterval
	}
	return bucketInterval
}

// resultFor returns the last result if it describes store, and nil otherwise.
func (w *Watch) resultFor(store *watchedStore) *checkResult {
	if known := w.lastResult.Load(); known != nil && known.directory.store == store {
		return known
	}
	return nil
}

// Problem explains why this node has the wrong store. It is empty if no problem is known.
func (w *Watch) Problem() string {
	if known := w.lastResult.Load(); known != nil {
		return known.problem
	}
	return ""
}

// Alone reports whether this node has the wrong store and no other node has seen the expected store either.
func (w *Watch) Alone() bool {
	known := w.lastResult.Load()
	return known != nil && known.alone
}

// Looked returns a channel that is closed when the first check has ended, with any outcome.
func (w *Watch) Looked() <-chan struct{} { return w.firstDone }

// Right returns an error while this node is known to have the wrong store.
func (w *Watch) Right() error {
	if problem := w.Problem(); problem != "" {
		return errors.New(problem)
	}
	return nil
}
