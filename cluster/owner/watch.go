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

// Watch watches whether this node has the store that the cluster's layers are in. A directory that is not mounted and
// a bucket whose name is mistyped take every push, and no other node finds what was pushed there. So a node that has
// another store takes and serves no layers, is not ready, collects nothing, and marks nothing lost.
//
//	look: owner mark, newest layers ─► all is here ──────────────────────────► right
//	                                └► something is missing ─► ask the others ─► judge
//
// A store that does not answer says nothing: what was known before stays.
type Watch struct {
	store   Store
	cluster Cluster
	mark    Mark
	log     *slog.Logger
	// known is the last judgement; nil before the store has answered once.
	known atomic.Pointer[judgement]
	// looked is closed when the first look has ended, however it did.
	looked chan struct{}

	// looking is held by who looks. It guards what follows.
	looking sync.Mutex
	// began is when the first look did, checked the newest layer that was found here.
	began   time.Time
	checked string
}

// Store is the store that this node has, as a watch asks it.
type Store struct {
	Blobs blobs.Store
	// Objects is where the owner mark is; nil: the store can hold none.
	Objects blobs.Objects
	// Place names the store in full. Ask asks an operator by name whether it is the right one, Hint asks so without names.
	Place, Ask, Hint string
	// Follow goes on with the directory that is at the store's path by now. Make makes one there. Both are nil for a bucket.
	Follow func() (changed, missing bool, err error)
	Make   func() error
	// NoBucket says whether an error says that there is no such bucket.
	NoBucket func(error) bool
	// Heard takes each answer of the store. Refused is what clients hear while the store refuses everybody, else nil.
	Heard   func(error)
	Refused func() error
}

// Cluster is what a watch asks of the cluster that this node is in.
type Cluster struct {
	// Ours are the clusters whose owner mark is as good as ours: this one, and that which it was restored from. None:
	// this node is in no cluster yet.
	Ours func() ([]string, error)
	// Layers are some that must be in the store, the newest first.
	Layers func(context.Context) ([]Layer, error)
	// Others answers what the other members see, and looks for the keys there. Nil: this node is the only one for good.
	Others func(ctx context.Context, keys []string) []Sight
	// Markable answers ErrNotOwner for a store that can hold no mark.
	Markable func(context.Context) error
}

// Layer is where a layer is, and how long it must be.
type Layer struct {
	key  string
	size int64
}

const (
	// directoryEvery is how often a directory is looked at: two calls of the system and a small file. bucketLookEvery is
	// that of a bucket, one small call: its place is configured, and changes only with what answers at the endpoint.
	directoryEvery, bucketLookEvery = time.Second, 10 * time.Second
	// doubtEvery is how often a node looks that has another store, or does not know.
	doubtEvery = time.Second
	// firstLook bounds the first look, which readiness waits for.
	firstLook = 3 * time.Second
	// companyPatience is for how long the silence of other members at the start leaves open whether they see the mark.
	companyPatience = 5 * time.Second
	// watchTime bounds each later look.
	watchTime = 10 * time.Second
)

// errStoreUnseen says that nobody knows yet whose store this is.
var errStoreUnseen = meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
	"the layer store has not responded since this node started")

// NewWatch answers a watch. It looks once Run does.
func NewWatch(store Store, cluster Cluster, log *slog.Logger) *Watch {
	return &Watch{store: store, cluster: cluster, mark: Mark{store.Objects, log}, log: log, looked: make(chan struct{})}
}

// Run looks until ctx ends.
func (s *Watch) Run(ctx context.Context) error {
	for first := true; ; {
		if ours, err := s.cluster.Ours(); err == nil && len(ours) > 0 {
			limit := watchTime
			if first {
				limit = firstLook
			}
			looking, cancel := context.WithTimeout(ctx, limit)
			err := s.Look(looking)
			cancel()
			if err != nil && ctx.Err() == nil {
				s.log.Debug("failed to determine which cluster owns the store", "error", err)
			}
			if first {
				first = false
				close(s.looked)
			}
		}
		if !pace.Wait(ctx, s.pause()) {
			return nil
		}
	}
}

// pause is how long to wait before the next look.
func (s *Watch) pause() time.Duration {
	switch known := s.known.Load(); {
	case known == nil || known.wrong != "":
		return doubtEvery
	case s.store.Follow != nil:
		return directoryEvery
	}
	return bucketLookEvery
}

// Problem says what is wrong with the store that this node has; empty while nothing is known to be.
func (s *Watch) Problem() string {
	if known := s.known.Load(); known != nil {
		return known.wrong
	}
	return ""
}

// Alone says whether this node has another store, and no other node has seen the one that is missed here.
func (s *Watch) Alone() bool {
	known := s.known.Load()
	return known != nil && known.alone
}

// Looked is closed when the first look has ended, however it did.
func (s *Watch) Looked() <-chan struct{} { return s.looked }

// Right answers an error while this node has another store than the cluster.
func (s *Watch) Right() error {
	if text := s.Problem(); text != "" {
		return errors.New(text)
	}
	return nil
}

// Ready is a check of health. It waits for nobody: a store that does not answer is a matter of another check.
func (s *Watch) Ready(context.Context) error {
	if err := s.Right(); err != nil {
		return err
	}
	select {
	case <-s.looked:
		return nil
	default:
	}
	if ours, err := s.cluster.Ours(); err == nil && len(ours) == 0 {
		return nil
	}
	return errors.New("checking that the store holds the cluster's layers")
}

// Admit answers nil when layers may be written to the store and read from it. Clients hear what is wrong, not where.
func (s *Watch) Admit(ctx context.Context) error {
	known := s.known.Load()
	if known == nil {
		select {
		case <-s.looked:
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
	if known.wrong == "" {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
		"this node's store does not hold the cluster's layers: %s Try another node, or run `pontoon status` on this node for details", s.store.Hint)
}

// Look finds out whose store this is. Its error says that nobody knows now; what was known stays.
func (s *Watch) Look(ctx context.Context) error {
	s.looking.Lock()
	defer s.looking.Unlock()
	if s.began.IsZero() {
		s.began = time.Now()
	}
	ours, err := s.cluster.Ours()
	if err != nil {
		return err
	}
	if s.store.Objects == nil {
		s.settle(judgement{}) // it can hold no mark
		return nil
	}
	own, err := s.see(ctx, nil)
	if err != nil {
		return err
	}
	layers, err := s.cluster.Layers(ctx)
	if err != nil {
		return fmt.Errorf("read the list of expected layers: %w", err)
	}
	marked := slices.Contains(ours, own.owner)
	if marked && (len(layers) == 0 || layers[0].key == s.checked) {
		s.settle(judgement{})
		return nil
	}
	if marked {
		layers = layers[:1] // the newest one tells a copy from the store that it is of
	}
	keys := make([]string, len(layers))
	for i, l := range layers {
		keys[i] = l.key
	}
	if own.missing {
		own.sizes = noneOf(keys)
	} else if own.sizes, err = s.sizes(ctx, keys); err != nil {
		return err
	}
	if marked && own.sizes[0] == layers[0].size {
		s.checked = layers[0].key
		s.settle(judgement{})
		return nil
	}
	return s.compare(ctx, ours, own, layers, keys)
}

// compare asks the others about what this node misses.
func (s *Watch) compare(ctx context.Context, ours []string, own Sight, layers []Layer, keys []string) error {
	var others []Sight
	if s.cluster.Others != nil {
		others = s.cluster.Others(ctx, keys)
	}
	j := judgeStore(ours, own, others, layers)
	switch {
	case j.silent && time.Since(s.began) < companyPatience:
		return errors.New("waiting for the other members to report whether they see the ownership marker")
	case j.alone:
		if err := s.cluster.Markable(ctx); errors.Is(err, ErrNotOwner) {
			j = judgement{} // there never was a mark to miss
		} else if err != nil && ctx.Err() != nil {
			return err
		}
	}
	if j.wrong == "" && own.missing && s.store.Make == nil {
		j.wrong = "there is no bucket at " + s.store.Place
	}
	if j.wrong != "" {
		j.wrong += ": " + s.store.Ask
	}
	if j.alone && own.owner == "" { // that of another cluster is never taken
		j.wrong += " If the old store is permanently lost and this store replaces it, run: pontoon gc take-ownership --new-store"
	}
	if j.wrong == "" && own.missing {
		s.log.Warn("the layer directory was missing and had held no layers: creating it again", "store", s.store.Place)
		if err := s.store.Make(); err != nil {
			return err
		}
	}
	s.settle(j)
	return nil
}

// settle keeps a judgement, and says what changes.
func (s *Watch) settle(j judgement) {
	switch before := s.known.Swap(&j); {
	case j.wrong != "" && (before == nil || before.wrong != j.wrong):
		s.log.Error("this node is not ready, and does not accept or serve layers: " + j.wrong)
	case j.wrong == "" && before != nil && before.wrong != "":
		s.log.Info("the store holds the cluster's layers: this node serves layers again")
	}
}

// see is what this node sees in its store now. An error says that it does not answer.
func (s *Watch) see(ctx context.Context, keys []string) (Sight, error) {
	sight := Sight{store: s.store.Place}
	if s.store.Follow != nil {
		switch changed, missing, err := s.store.Follow(); {
		case missing:
			sight.missing = true
			sight.sizes = noneOf(keys)
			return sight, nil
		case err != nil:
			s.store.Heard(err)
			return sight, err
		case changed:
			s.log.Warn("the store's path now refers to a different directory", "store", s.store.Place)
		}
	}
	owner, _, err := s.mark.Owner(ctx)
	s.store.Heard(err) // nobody has to pull for a refusal to be noticed
	if known := s.known.Load(); s.store.NoBucket(err) && (known == nil || known.wrong != "") {
		sight.missing = true // one that was right since the start was deleted, for every node
		sight.sizes = noneOf(keys)
		return sight, nil
	}
	if err != nil && !errors.Is(err, blobs.ErrCorrupt) { // one that cannot be read is nobody's
		return sight, err
	}
	sight.owner = owner
	sight.sizes, err = s.sizes(ctx, keys)
	return sight, err
}

// noneOf are the sizes of objects that are not there.
func noneOf(keys []string) []int64 { return slices.Repeat([]int64{-1}, len(keys)) }

// sizes looks for objects: -1 for one that is not there.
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

// Elsewhere answers an error when another node has an object whole that this one lacks: then it is not lost (BLOB-7).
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
