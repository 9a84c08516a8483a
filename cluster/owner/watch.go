package owner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Watch periodically checks that this node's store is the one that holds the cluster's layers. An unmounted directory or
// a mistyped bucket name would accept pushes that no other node can read. A node with the wrong store therefore accepts
// and serves no layers, is not ready, collects no garbage and marks nothing lost.
//
//	check the marker and the newest layers ─► all present ───────────────────────────────► right store
//	                                       └► something is missing ─► ask other members ─► evaluate
//
// If the store does not respond, the previous result remains in effect.
type Watch struct {
	store   Store
	cluster Cluster
	mark    Mark
	log     *slog.Logger
	// known is the last result, or nil until the store has responded once.
	known atomic.Pointer[checkResult]
	// firstDone is closed when the first check has ended, with any outcome.
	firstDone chan struct{}

	// mu is held during a check and guards the fields below.
	mu sync.Mutex
	// began is the start of the first check, and checked is the key of the newest layer that was found in the store.
	began   time.Time
	checked string
}

// Store describes this node's store to a Watch.
type Store struct {
	Blobs blobs.Store
	// Objects holds the marker. It is nil if the store cannot hold one.
	Objects blobs.Objects
	// Place is the store's full location. Ask is the advice for operators, which names the location. Hint is the advice
	// for clients, which does not.
	Place, Ask, Hint string
	// Follow switches to the directory that is now at the store's path, and Make creates a directory there. Both are nil
	// for a bucket.
	Follow func() (changed, missing bool, err error)
	Make   func() error
	// NoBucket reports whether an error means that the bucket does not exist.
	NoBucket func(error) bool
	// Heard is called with the result of each request to the store. Refused returns the error for clients while the store
	// rejects all requests, and nil otherwise.
	Heard   func(error)
	Refused func() error
}

// Cluster gives a Watch access to this node's cluster.
type Cluster struct {
	// Ours returns the clusters whose marker is valid for this store: this cluster and the one from which it was
	// restored. It returns none if the node is not in a cluster yet.
	Ours func() ([]string, error)
	// Layers returns a sample of the layers that must be in the store, newest first.
	Layers func(context.Context) ([]Layer, error)
	// Others returns the other members' observations of the marker and the keys. It is nil if this node can never have
	// peers.
	Others func(ctx context.Context, keys []string) []Sight
	// Markable returns ErrNotOwner if the store cannot hold a marker.
	Markable func(context.Context) error
}

// Layer is the key and the expected size of a layer.
type Layer struct {
	key  string
	size int64
}

const (
	// directoryInterval is how often a directory is checked, which takes two system calls and reading a small file.
	// bucketInterval is how often a bucket is checked, with one small request. It is longer because a bucket's identity
	// changes only if its endpoint does.
	directoryInterval, bucketInterval = time.Second, 10 * time.Second
	// retryInterval is the interval between checks while the store is wrong or the result is unknown.
	retryInterval = time.Second
	// firstCheckTimeout limits the first check, for which readiness waits.
	firstCheckTimeout = 3 * time.Second
	// peerGracePeriod is how long after startup a decision is postponed while other members do not respond.
	peerGracePeriod = 5 * time.Second
	// checkTimeout limits each later check.
	checkTimeout = 10 * time.Second
)

// errStoreUnseen is returned while it is not yet known whether this is the right store.
var errStoreUnseen = meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
	"the layer store has not responded since this node started")

// NewWatch returns a Watch. Checks begin when Run is called.
func NewWatch(store Store, cluster Cluster, log *slog.Logger) *Watch {
	return &Watch{store: store, cluster: cluster, mark: Mark{store.Objects, log}, log: log, firstDone: make(chan struct{})}
}

// Run checks the store periodically until ctx is canceled.
func (s *Watch) Run(ctx context.Context) error {
	for first := true; ; {
		if ours, err := s.cluster.Ours(); err == nil && len(ours) > 0 {
			limit := checkTimeout
			if first {
				limit = firstCheckTimeout
			}
			checkCtx, cancel := context.WithTimeout(ctx, limit)
			err := s.Look(checkCtx)
			cancel()
			if err != nil && ctx.Err() == nil {
				s.log.Debug("failed to determine which cluster owns the store", "error", err)
			}
			if first {
				first = false
				close(s.firstDone)
			}
		}
		if !pace.Wait(ctx, s.interval()) {
			return nil
		}
	}
}

// interval returns the time to wait before the next check.
func (s *Watch) interval() time.Duration {
	switch known := s.known.Load(); {
	case known == nil || known.problem != "":
		return retryInterval
	case s.store.Follow != nil:
		return directoryInterval
	}
	return bucketInterval
}

// Problem explains why this node has the wrong store. It is empty if no problem is known.
func (s *Watch) Problem() string {
	if known := s.known.Load(); known != nil {
		return known.problem
	}
	return ""
}

// Alone reports whether this node has the wrong store and no other node has seen the expected store either.
func (s *Watch) Alone() bool {
	known := s.known.Load()
	return known != nil && known.alone
}

// Looked returns a channel that is closed when the first check has ended, with any outcome.
func (s *Watch) Looked() <-chan struct{} { return s.firstDone }

// Right returns an error while this node is known to have the wrong store.
func (s *Watch) Right() error {
	if text := s.Problem(); text != "" {
		return errors.New(text)
	}
	return nil
}

// Ready is a readiness check. It does not block or contact the store; a different check covers an unresponsive store.
func (s *Watch) Ready(context.Context) error {
	if err := s.Right(); err != nil {
		return err
	}
	select {
	case <-s.firstDone:
		return nil
	default:
	}
	if ours, err := s.cluster.Ours(); err == nil && len(ours) == 0 {
		return nil
	}
	return errors.New("checking that the store holds the cluster's layers")
}

// Admit returns nil if layers may be written to and read from the store. Its error is meant for clients and does not
// reveal the store's location.
func (s *Watch) Admit(ctx context.Context) error {
	known := s.known.Load()
	if known == nil {
		select {
		case <-s.firstDone:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if known = s.known.Load(); known == nil {
			if err := s.store.Refused(); err != nil {
				return err
			}
			return errStoreUnseen
		}
	}
	if known.problem == "" {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
		"this node's store does not hold the cluster's layers: %s Try another node, or run `pontoon status` on this node for details", s.store.Hint)
}

// Look checks the store once. An error means that the check was inconclusive, and the previous result remains in effect.
func (s *Watch) Look(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.began.IsZero() {
		s.began = time.Now()
	}
	ours, err := s.cluster.Ours()
	if err != nil {
		return err
	}
	if s.store.Objects == nil {
		s.setResult(checkResult{}) // The store cannot hold a marker.
		return nil
	}
	own, err := s.observe(ctx, nil)
	if err != nil {
		return err
	}
	layers, err := s.cluster.Layers(ctx)
	if err != nil {
		return fmt.Errorf("read the list of expected layers: %w", err)
	}
	marked := slices.Contains(ours, own.owner)
	if marked && (len(layers) == 0 || layers[0].key == s.checked) {
		s.setResult(checkResult{})
		return nil
	}
	if marked {
		layers = layers[:1] // The newest layer distinguishes the store from an older copy of it.
	}
	keys := make([]string, len(layers))
	for i, l := range layers {
		keys[i] = l.key
	}
	if own.missing {
		own.sizes = allMissing(keys)
	} else if own.sizes, err = s.sizes(ctx, keys); err != nil {
		return err
	}
	if marked && own.sizes[0] == layers[0].size {
		s.checked = layers[0].key
		s.setResult(checkResult{})
		return nil
	}
	return s.compareWithPeers(ctx, ours, own, layers, keys)
}

// compareWithPeers asks the other members about the marker and layers that this node lacks, and records the result.
func (s *Watch) compareWithPeers(ctx context.Context, ours []string, own Sight, layers []Layer, keys []string) error {
	var others []Sight
	if s.cluster.Others != nil {
		others = s.cluster.Others(ctx, keys)
	}
	j := evaluateStore(ours, own, others, layers)
	switch {
	case j.silent && time.Since(s.began) < peerGracePeriod:
		return errors.New("waiting for the other members to report whether they see the ownership marker")
	case j.alone:
		if err := s.cluster.Markable(ctx); errors.Is(err, ErrNotOwner) {
			j = checkResult{} // The store never had a marker.
		} else if err != nil && ctx.Err() != nil {
			return err
		}
	}
	if j.problem == "" && own.missing && s.store.Make == nil {
		j.problem = "there is no bucket at " + s.store.Place
	}
	if j.problem != "" {
		j.problem += ": " + s.store.Ask
	}
	if j.alone && own.owner == "" { // Never suggest taking over another cluster's store.
		j.problem += " If the old store is permanently lost and this store replaces it, run: pontoon gc take-ownership --new-store"
	}
	if j.problem == "" && own.missing {
		s.log.Warn("the layer directory was missing and had held no layers: creating it again", "store", s.store.Place)
		if err := s.store.Make(); err != nil {
			return err
		}
	}
	s.setResult(j)
	return nil
}

// setResult records the result of a check and logs any change.
func (s *Watch) setResult(j checkResult) {
	switch before := s.known.Swap(&j); {
	case j.problem != "" && (before == nil || before.problem != j.problem):
		s.log.Error("this node is not ready, and does not accept or serve layers: " + j.problem)
	case j.problem == "" && before != nil && before.problem != "":
		s.log.Info("the store holds the cluster's layers: this node serves layers again")
	}
}

// observe reads the marker and the sizes of keys from this node's store. An error means that the store does not respond.
func (s *Watch) observe(ctx context.Context, keys []string) (Sight, error) {
	sight := Sight{store: s.store.Place}
	if s.store.Follow != nil {
		switch changed, missing, err := s.store.Follow(); {
		case missing:
			sight.missing = true
			sight.sizes = allMissing(keys)
			return sight, nil
		case err != nil:
			s.store.Heard(err)
			return sight, err
		case changed:
			s.log.Warn("the store's path now refers to a different directory", "store", s.store.Place)
		}
	}
	owner, _, err := s.mark.Owner(ctx)
	s.store.Heard(err) // This detects rejected requests even when no client is pulling.
	if known := s.known.Load(); s.store.NoBucket(err) && (known == nil || known.problem != "") {
		sight.missing = true // Only if the bucket was never right. Otherwise it was deleted, which affects all nodes.
		sight.sizes = allMissing(keys)
		return sight, nil
	}
	if err != nil && !errors.Is(err, blobs.ErrCorrupt) { // A corrupt marker has no owner.
		return sight, err
	}
	sight.owner = owner
	sight.sizes, err = s.sizes(ctx, keys)
	return sight, err
}

// allMissing returns a size of -1 for each key.
func allMissing(keys []string) []int64 { return slices.Repeat([]int64{-1}, len(keys)) }

// sizes returns the size of each object, or -1 if it does not exist.
func (s *Watch) sizes(ctx context.Context, keys []string) ([]int64, error) {
	sizes := make([]int64, 0, len(keys))
	for _, key := range keys {
		size, err := s.store.Blobs.Stat(ctx, key)
		if errors.Is(err, blobs.ErrNotFound) {
			size, err = -1, nil
		}
		if err != nil {
			return nil, err
		}
		sizes = append(sizes, size)
	}
	return sizes, nil
}

// Elsewhere returns an error if this node lacks an object that another node has with the right size. Such an object must
// not be marked lost (BLOB-7).
func (s *Watch) Elsewhere(ctx context.Context, key string, size int64) error {
	own, err := s.sizes(ctx, []string{key})
	if err != nil {
		return err
	}
	if own[0] == size || s.cluster.Others == nil {
		return nil
	}
	for _, o := range s.cluster.Others(ctx, []string{key}) {
		if len(o.sizes) == 1 && o.sizes[0] == size {
			return fmt.Errorf("node %s finds it in %s, but this node uses %s: %s", o.Node, o.store, s.store.Place, s.store.Ask)
		}
	}
	return nil
}
