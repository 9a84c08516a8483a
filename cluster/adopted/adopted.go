// Package adopted looks after layers that were adopted where they lie: in the bucket or directory of a registry that was there
// before. Each node reads such stores, and the leader verifies their layers and copies them to the cluster's own store.
//
// It promises:
//
//	ADOPTED-1  Nothing is written to an old store. Garbage collection gets one to delete from only once it was given up in this
//	    cluster, and only at a place that the nodes had then.
//	ADOPTED-2  A node that cannot read a store says so, and marks none of its layers lost. Nor is one lost that another node has.
//	ADOPTED-3  Every digest is computed, at a bounded pace. A new leader goes on where the last one ended, but for one batch.
//	ADOPTED-4  A copy is known to the ledger before its bytes exist (GC-1). It takes the place of a layer only once it is whole, and its
//	    digest or that of its source was computed. The old key is condemned then, so pulls that are under way end well (GC-6).
//
// An old store has no owner mark. It counts as the right one if it has layers of a registry, and either its place is one that a
// node had at the adoption, or it has some of the adopted layers.
//
// It does not promise that the old registry leaves the layers alone, nor that one which was verified stays as it was. It does not
// know distribution's layout, and writes no row of a repository.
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

// Store is an old registry's store as this node's settings have it.
type Store struct {
	// Name is how the ledger knows it; Place names the bucket or directory, for people and to tell it from another.
	Name, Place string
	Blobs       blobs.Old
	// Glance answers at most n keys of the whole place, also outside blobs.OldFolder.
	Glance func(ctx context.Context, n int) ([]string, error)
	// Copy puts an object of size bytes under the first key of an attempt in the cluster's own store, without reading it, and answers
	// that key. Nil, or any error: the bytes go through this node.
	Copy func(ctx context.Context, key string, size int64, to blobs.Name) (string, error)
	// Redirect says that clients may be sent there.
	Redirect bool
	// BytesPerSecond bounds what the leader reads of it to verify and to copy; above 0.
	BytesPerSecond int64
}

// Peer is another member of the cluster. Conn is nil for one that cannot be dialled.
type Peer struct {
	Name string
	Conn grpc.ClientConnInterface
}

// Config is what Stores stand on. All fields are required, but for Stores and Peers.
type Config struct {
	Ledger meta.Ledger
	Stores []Store
	// Own is the cluster's own store, which the ledger knows as OwnName. Admit answers why nothing may be written there now.
	Own     blobs.Store
	OwnName string
	Admit   func(context.Context) error
	// Node is this node's name, and Peers answers the others.
	Node  string
	Peers func(context.Context) []Peer
	Log   *slog.Logger
}

// Stores are the old stores of one node. Safe for concurrent use.
type Stores struct {
	cfg Config

	mu sync.Mutex // guards what follows, each by the name of a store
	// unreadable is why this node could not read it at its last look, trouble why the duty does not get on.
	unreadable, trouble map[string]error
}

// New answers Stores; it starts nothing.
func New(c Config) *Stores {
	return &Stores{cfg: c, unreadable: map[string]error{}, trouble: map[string]error{}}
}

// ledgerTime bounds one view or proposal.
const ledgerTime = 10 * time.Second

// named answers the store of that name in the settings.
func (s *Stores) named(name string) (*Store, error) {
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

// Source answers the store of that name, to read from. Where the settings lack it, the error is a refusal that says so.
func (s *Stores) Source(name string) (blobs.Source, error) {
	store, err := s.named(name)
	if err != nil {
		return nil, err
	}
	return front{store.Blobs, store, s}, nil
}

// Glance answers at most n keys of the place of that name, which tell whose it is.
func (s *Stores) Glance(ctx context.Context, name string, n int) ([]string, error) {
	store, err := s.named(name)
	if err != nil {
		return nil, err
	}
	return store.Glance(ctx, n)
}

// front is a store as its readers meet it.
type front struct {
	blobs.Source
	store  *Store
	stores *Stores
}

// Open implements blobs.Source. A store that denies is unavailable: an operator mends that.
func (f front) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	r, err := f.Source.Open(ctx, key, offset, length)
	if err != nil && ctx.Err() == nil && !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, blobs.ErrUnavailable) {
		if size, unknown := f.Stat(ctx, key); unknown != nil || offset <= size { // else the object is too short, which its reader finds out
			err = fmt.Errorf("store %s: %w: %w", f.store.Name, blobs.ErrUnavailable, err)
		}
	}
	return r, err
}

// Presign implements blobs.Source. A client that is sent to the wrong store would hear that the layer does not exist.
func (f front) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	if !f.store.Redirect || f.stores.noted(f.stores.unreadable, f.store.Name) != nil {
		return "", blobs.ErrUnsupported
	}
	return f.Source.Presign(ctx, key, lifetime)
}

// Adopt lets layers be adopted in a store, once every node that answers was seen to read it. It may be repeated.
func (s *Stores) Adopt(ctx context.Context, by *metav1.Envelope, name string) error {
	places, err := s.agreed(ctx, name)
	if err != nil {
		return err
	}
	return s.propose(ctx, by, &metav1.Command{Kind: &metav1.Command_AdoptStore{AdoptStore: &metav1.AdoptStore{Name: name, Places: places}}})
}

// Decide records an operator's verdict. A store is given up only while every node that answers reads it, and called gone only while
// none does.
func (s *Stores) Decide(ctx context.Context, by *metav1.Envelope, name string, verdict metav1.StoreVerdict) (err error) {
	if _, err := s.row(ctx, meta.Read{}, name); err != nil {
		return err
	}
	c := &metav1.DecideStore{Name: name, Verdict: verdict}
	switch verdict {
	case metav1.StoreVerdict_STORE_VERDICT_GIVE_UP:
		c.Places, err = s.agreed(ctx, name)
	case metav1.StoreVerdict_STORE_VERDICT_GONE:
		for _, seen := range s.ask(ctx, name, nil) {
			if !seen.silent && seen.GetProblem() == "" {
				err = meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE,
					"store %s: is not lost, node %s can read it at %s; run `pontoon import migrate %[1]s` to copy its layers", name, seen.node, seen.GetPlace())
			}
		}
	}
	if err != nil {
		return err
	}
	return s.propose(ctx, by, &metav1.Command{Kind: &metav1.Command_DecideStore{DecideStore: c}})
}

// Deletable answers a store that was given up, to delete from, or why nothing may be deleted there now (ADOPTED-1).
func (s *Stores) Deletable(ctx context.Context, name string) (blobs.Old, error) {
	store, err := s.named(name)
	if err != nil {
		return nil, err
	}
	switch row, err := s.row(ctx, meta.Read{}, name); {
	case err != nil:
		return nil, err
	case !row.IsGivenUp:
		return nil, fmt.Errorf("store %s: was not decommissioned", name)
	case !slices.Contains(row.GetPlaces(), store.Place):
		return nil, fmt.Errorf("store %s: is %s on this node, but was decommissioned at another location; if it is the same store, run `pontoon import "+
			"decommission %[1]s` again", name, store.Place)
	}
	return store.Blobs, nil
}

func (s *Stores) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
	defer cancel()
	return s.cfg.Ledger.View(ctx, read, func(v *meta.View) error {
		if v.Stale() && !read.Local {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum: cannot confirm that the state is current")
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

// rows answers the adopted stores as this node's own state has them.
func (s *Stores) rows(ctx context.Context) (rows []meta.Adopted, err error) {
	err = s.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		rows, err = v.AdoptedStores()
		return err
	})
	return rows, err
}

// propose commits a command; without an envelope it is the duty's.
func (s *Stores) propose(ctx context.Context, by *metav1.Envelope, c *metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
	defer cancel()
	c.Envelope = cmp.Or(proto.CloneOf(by), job.Envelope("system:import", ""))
	_, err := s.cfg.Ledger.Propose(ctx, c)
	return err
}

// note keeps an error of a store in one of the maps, and says whether there was none before and is one now, or the reverse.
func (s *Stores) note(in map[string]error, name string, err error) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed = (in[name] == nil) != (err == nil)
	if in[name] = err; err == nil {
		delete(in, name)
	}
	return changed
}

func (s *Stores) noted(in map[string]error, name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return in[name]
}
