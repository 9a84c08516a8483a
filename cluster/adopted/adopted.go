// Package adopted manages layers that were imported in place and are still in the old registry's bucket or directory.
// Every node reads from these stores. The leader verifies their layers and, on request, migrates them to the cluster's
// own store.
//
// # Guarantees
//
//   - ADOPTED-1: nothing is written to an old store. Garbage collection may delete from it only after it was
//     decommissioned in this cluster, and only at a location that the nodes used at that time.
//   - ADOPTED-2: a node that cannot read a store reports that, and marks none of its layers lost. A layer that another
//     node can read is not marked lost either.
//   - ADOPTED-3: every layer's digest is verified, at a limited rate. A new leader repeats at most one batch, or the part of
//     a large layer since its last checkpoint.
//   - ADOPTED-4: a copy is recorded in the metadata before its bytes are written (GC-1). It replaces the layer only when
//     it is complete and its digest, or that of its source, is verified. The old key is then marked for deletion, so
//     pulls in progress can finish (GC-6).
//
// An old store has no ownership marker. It is accepted as the right store if it contains a registry's layers, and either
// has a location that a node used at the import or contains some of the imported layers.
//
// # Non-guarantees
//
//   - The old registry may still delete or change layers, even after they were verified.
//   - This package does not parse distribution's layout or write repository metadata. Package adopt does.
package adopted

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Store is an old registry's store, as configured on this node.
type Store struct {
	// Name is the store's name in the metadata. Place is the location of the bucket or directory, which is shown to users
	// and distinguishes stores.
	Name, Place string
	// Normalize, if set, converts a location in the metadata to the form of Place.
	Normalize func(place string) string
	Blobs     blobs.Old
	// Glance returns up to n keys from the whole location, including keys outside blobs.OldFolder.
	Glance func(ctx context.Context, n int) ([]string, error)
	// Copy makes a server-side copy of an object of size bytes into the cluster's own store, under the first key of the
	// upload attempt named by to, and returns that key. If Copy is nil or fails, the data is streamed through this node.
	Copy func(ctx context.Context, key string, size int64, to blobs.Name) (string, error)
	// Redirect is true if clients may be redirected to the store.
	Redirect bool
	// BytesPerSecond limits the rate at which the leader reads the store to verify and copy layers. It must be positive.
	BytesPerSecond int64
}

// isAt reports whether one of the recorded locations is the store's.
func (s *Store) isAt(places []string) bool {
	return slices.ContainsFunc(places, func(p string) bool { return p == s.Place || (s.Normalize != nil && s.Normalize(p) == s.Place) })
}

// Peer is another member of the cluster. Conn is nil if the member cannot be dialed.
type Peer struct {
	Name string
	Conn grpc.ClientConnInterface
}

// Config configures Stores. All fields except Stores, Peers, OwnKeys, Replicate and BatchBytes are required.
type Config struct {
	Ledger meta.Ledger
	Stores []Store
	// Own is the cluster's own store, and OwnName is its name in the metadata. Admit returns an error while it must not
	// be written to.
	Own     blobs.Store
	OwnName string
	Admit   func(context.Context) error
	// Attempts names new storage keys. It may be nil.
	Attempts blobs.Attempts
	// OwnKeys returns the driver of Own. Without it, the interrupted copy of a large layer starts again.
	OwnKeys func() blobs.KeyWriter
	// Replicate copies new objects to other regions as required, and returns the IDs of the stores that have them. It may be nil.
	Replicate func(context.Context, ...*metav1.CopiedBlob) ([]uint64, error)
	// BatchBytes limits a batch of several layers. It is also the least distance between the checkpoints of a larger layer. The
	// default is 1 GiB.
	BatchBytes int64
	// Node is this node's name, and Peers returns the other members.
	Node  string
	Peers func(context.Context) []Peer
	Log   *slog.Logger
}

// Stores manages the old stores on one node. It is safe for concurrent use.
type Stores struct {
	cfg Config

	mu sync.Mutex // guards the maps below, which are keyed by store name
	// unreadable holds the error of this node's last failed check of a store. jobErrors holds the error that blocks the
	// leader's job.
	unreadable, jobErrors map[string]error
}

// New returns a Stores. It starts no goroutines.
func New(c Config) *Stores {
	c.BatchBytes = cmp.Or(c.BatchBytes, batchBytes)
	return &Stores{cfg: c, unreadable: map[string]error{}, jobErrors: map[string]error{}}
}

// ledgerTimeout limits one view or proposal.
const ledgerTimeout = 10 * time.Second

// lookup returns the configured store with the given name.
func (s *Stores) lookup(name string) (*Store, error) {
	names := []string{}
	for i, store := range s.cfg.Stores {
		if store.Name == name {
			return &s.cfg.Stores[i], nil
		}
		names = append(names, store.Name)
	}
	return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
		"store %.80q: not in the `stores` setting of node %s, which lists %q: add it on every node", name, s.cfg.Node, names)
}

// Source returns the named store for reading, or an error if it is not configured on this node.
func (s *Stores) Source(name string) (blobs.Source, error) {
	store, err := s.lookup(name)
	if err != nil {
		return nil, err
	}
	return storeReader{store.Blobs, store, s}, nil
}

// Glance returns up to n keys of the named store, from which its layout can be identified.
func (s *Stores) Glance(ctx context.Context, name string, n int) ([]string, error) {
	store, err := s.lookup(name)
	if err != nil {
		return nil, err
	}
	return store.Glance(ctx, n)
}

// storeReader adapts an old store for the code that serves its layers.
type storeReader struct {
	blobs.Source
	store  *Store
	stores *Stores
}

// Open implements blobs.Source. It reports denied access as blobs.ErrUnavailable, because an operator can fix it.
func (sr storeReader) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	r, err := sr.Source.Open(ctx, key, offset, length)
	if err != nil && ctx.Err() == nil && !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, blobs.ErrUnavailable) {
		// An offset beyond the size means that the object is too short, which the caller detects.
		if size, checkErr := sr.Stat(ctx, key); checkErr != nil || offset <= size {
			err = fmt.Errorf("store %s: %w: %w", sr.store.Name, blobs.ErrUnavailable, err)
		}
	}
	return r, err
}

// Presign implements blobs.Source. It declines while the store is unreadable, because a client redirected to the wrong
// store would conclude that the layer does not exist.
func (sr storeReader) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	if !sr.store.Redirect || sr.stores.lastError(sr.stores.unreadable, sr.store.Name) != nil {
		return "", blobs.ErrUnsupported
	}
	return sr.Source.Presign(ctx, key, lifetime)
}

// Adopt registers a store for in-place import, after checking that every responding node can read it. It is idempotent.
func (s *Stores) Adopt(ctx context.Context, by *metav1.Envelope, name string) error {
	places, err := s.agreedLocations(ctx, name)
	if err != nil {
		return err
	}
	return s.propose(ctx, by, &metav1.Command{Kind: &metav1.Command_AdoptStore{AdoptStore: &metav1.AdoptStore{Name: name, Places: places}}})
}

// Decide records an operator's decision about a store. A store can be decommissioned only if every responding node can
// read it, and declared lost only if none can.
func (s *Stores) Decide(ctx context.Context, by *metav1.Envelope, name string, verdict metav1.StoreVerdict) (err error) {
	if _, err := s.row(ctx, meta.Read{}, name); err != nil {
		return err
	}
	c := &metav1.DecideStore{Name: name, Verdict: verdict}
	switch verdict {
	case metav1.StoreVerdict_STORE_VERDICT_GIVE_UP:
		c.Places, err = s.agreedLocations(ctx, name)
	case metav1.StoreVerdict_STORE_VERDICT_GONE:
		for _, seen := range s.observeAll(ctx, name, nil) {
			if !seen.silent && seen.GetProblem() == "" {
				err = meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE,
					"store %s: is not lost, node %s can read it at %s; run `pontoon import migrate %[1]s` to copy its layers",
					name, seen.node, seen.GetPlace())
			}
		}
	}
	if err != nil {
		return err
	}
	return s.propose(ctx, by, &metav1.Command{Kind: &metav1.Command_DecideStore{DecideStore: c}})
}

// Deletable returns a decommissioned store for deleting, or an error that explains why nothing may be deleted from it
// (ADOPTED-1).
func (s *Stores) Deletable(ctx context.Context, name string) (blobs.Old, error) {
	store, err := s.lookup(name)
	if err != nil {
		return nil, err
	}
	switch row, err := s.row(ctx, meta.Read{}, name); {
	case err != nil:
		return nil, err
	case !row.IsGivenUp:
		return nil, fmt.Errorf("store %s: was not decommissioned", name)
	case !store.isAt(row.GetPlaces()):
		return nil, fmt.Errorf("store %s: is %s on this node, but was decommissioned at another location; "+
			"if it is the same store, run `pontoon import decommission %[1]s` again", name, store.Place)
	}
	return store.Blobs, nil
}

func (s *Stores) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	return s.cfg.Ledger.View(ctx, read, func(v *meta.View) error {
		if v.Stale() && !read.Local {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER,
				"no quorum: cannot confirm that the state is current")
		}
		return fn(v)
	})
}

func (s *Stores) row(ctx context.Context, read meta.Read, name string) (row meta.Adopted, err error) {
	err = s.view(ctx, read, func(v *meta.View) error {
		row, err = v.AdoptedStore(name)
		return err
	})
	return row, err
}

// rows returns the imported stores from this node's local state.
func (s *Stores) rows(ctx context.Context) (rows []meta.Adopted, err error) {
	err = s.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		rows, err = v.AdoptedStores()
		return err
	})
	return rows, err
}

// actor proposes the commands of the leader's job.
const actor = "system:import"

// propose commits a command. If by is nil, it is proposed as the system actor for imports.
func (s *Stores) propose(ctx context.Context, by *metav1.Envelope, c *metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	c.Envelope = cmp.Or(proto.CloneOf(by), job.Envelope(actor, ""))
	_, err := s.cfg.Ledger.Propose(ctx, c)
	return err
}

// setError stores or clears a store's error in one of the maps, and reports whether the store changed between failing and
// not failing.
func (s *Stores) setError(errs map[string]error, name string, err error) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed = (errs[name] == nil) != (err == nil)
	errs[name] = err
	if err == nil {
		delete(errs, name)
	}
	return changed
}

func (s *Stores) lastError(errs map[string]error, name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return errs[name]
}
