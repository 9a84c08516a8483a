package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// store is where the bytes are, as configured.
type store struct {
	blobs blobs.Store
	// objects is nil when the store has no conditional writes.
	objects blobs.Objects
	// bucket is the driver below blobs; nil for a directory.
	bucket *s3.Store
	// old are the stores of registries that were there before.
	old *LegacyStores
	// adopted looks after their layers, on a node.
	adopted gc.Adopted
	// name is how the ledger knows the store: rows hold it, so it never changes.
	name string
	// where is for people.
	where string
	// place says the same in full, ask asks an operator by name whether it is the right one, hint asks so without names.
	place, ask, hint string
	// alive answers nil while the store answers, check blobs.ErrUnavailable when nobody does; any other error of check is for good.
	alive, check func(context.Context) error
	// serves goes the way of a push of the epoch, and leaves nothing behind; explain says what to mend when an error is the
	// store's answer to everybody. health has what both say.
	serves  func(ctx context.Context, epoch string) error
	explain func(error) string
	health  *storeHealth
	// follow goes on with the directory that is at the store's path by now, make makes one there; nil for a bucket.
	follow func() (changed bool, err error)
	make   func() error
	// renew takes the credentials that a configuration names, and says whether they are others; nil for a directory.
	renew func(ctx context.Context, c config.S3Config) (changed bool, err error)
	// unfit says why no new cluster can begin there; empty where one can.
	unfit string
	// inspect answers which settings of the bucket stand against the registry; a directory has none.
	inspect func(ctx context.Context, uploads time.Duration) ([]s3.Finding, error)
	close   func() error
}

const (
	storeName = config.OwnStore
	// storeCalls is how many calls to a directory may be in flight, storeWait how long one more waits for its turn (BLOB-5).
	storeCalls = 512
	storeWait  = 10 * time.Second
)

// openStore opens.
func (r *registry) openStore(ctx context.Context) (err error) {
	if r.store, err = openStoreOf(ctx, r.cfg, r.metrics, true, r.log); err != nil {
		return err
	}
	r.store.objects = r.faults.Objects(r.store.objects)
	return nil
}

// openStoreOf opens the store for a node. existing: a directory must be there already; see fs.Config.
func openStoreOf(ctx context.Context, c *config.Config, m *api.Metrics, existing bool, log *slog.Logger) (s *store, err error) {
	if c.Storage.Driver == "s3" {
		s, err = openS3(ctx, c.Storage.S3, storageMetrics{m, "s3"}, log)
	} else {
		s, err = openMount(ctx, c.Storage.Filesystem, storageMetrics{m, "fs"}, existing, log)
	}
	if err == nil {
		err = s.openOld(ctx, c, m)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// mark is the owner mark in the store, which has objects.
func (s *store) mark(log *slog.Logger) owner.Mark { return owner.MarkIn(s.objects, log) }

// ready answers nil while the store answers and serves, for people: readiness does not depend on it (see openDoors).
func (s *store) ready(ctx context.Context) error {
	problem := s.health.problem()
	if err := s.alive(ctx); err != nil {
		if problem != "" {
			return fmt.Errorf("%w; earlier problem: %s", err, problem)
		}
		return err
	}
	if problem != "" {
		return errors.New(problem)
	}
	return nil
}

// openMount opens a directory that may be a mount. It has no breaker: a system call that hangs says nothing (see blobs).
func openMount(ctx context.Context, c config.FilesystemConfig, watch storageMetrics, existing bool, log *slog.Logger) (*store, error) {
	s, err := fs.Open(ctx, fs.Config{Root: c.RootDirectory, Existing: existing})
	if err != nil {
		return nil, fmt.Errorf("open storage.filesystem: %w", err)
	}
	well := func(context.Context) error { return nil }
	health := newStoreHealth(fs.Refusal, log)
	limited := blobs.Limit(blobs.Meter(s, observers{watch, health}), storeCalls, storeWait, watch)
	place := "filesystem " + c.RootDirectory
	return &store{
		blobs: blobs.Retry(limited, watch), objects: s, name: storeName, where: place, place: place,
		ask:   fmt.Sprintf("is %s mounted, and is it the right directory (storage.filesystem.rootdirectory)?", c.RootDirectory),
		hint:  "is its directory mounted?",
		alive: well, check: well, close: s.Close, follow: s.Follow, make: s.Make,
		serves: func(_ context.Context, epoch string) error { return s.Serves(epoch) }, explain: fs.Refusal, health: health,
		inspect: func(context.Context, time.Duration) ([]s3.Finding, error) { return nil, nil },
	}, nil
}

// checkStore refuses to start with a store that cannot be right. A member of a
// cluster starts all the same while its store does not answer, or refuses it: manifests, tags and HEADs need none, and Watch
// keeps a node unready whose bucket is not there.
func (r *registry) checkStore(ctx context.Context) error {
	err := r.store.check(ctx)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("open storage.%s: %w", r.cfg.Storage.Driver, err)
	why := r.store.explain(err)
	if r.node.ClusterID() == "" || why == "" && !errors.Is(err, blobs.ErrUnavailable) {
		return err
	}
	if why != "" {
		r.log.Warn("the store rejects this node's requests; starting anyway: manifests and tags are served, and layers once the problem is fixed",
			"store", r.store.place, "why", why)
		return nil
	}
	r.log.Warn("the store is not responding; starting anyway: manifests and tags are served, and layers once it responds", "error", err)
	return nil
}

// tryStore goes the way of a push, where a push may go that way.
func (r *registry) tryStore(ctx context.Context) error {
	if err := r.same.Admit(ctx); err != nil {
		return err
	}
	system, err := r.node.System()
	if err != nil {
		return err
	}
	return r.store.serves(ctx, system.GetEpoch())
}

// blobReader opens blobs from an offset, in whichever store they are.
func (r *registry) blobReader(own blobs.Source) func(context.Context, *metav1.Blob, int64) (io.ReadCloser, error) {
	return func(ctx context.Context, blob *metav1.Blob, offset int64) (_ io.ReadCloser, err error) {
		store := own
		if blob.GetStore() != r.store.name {
			if store, err = r.stores.Source(blob.GetStore()); err != nil {
				return nil, err
			}
		}
		return store.Open(ctx, blob.GetKey(), offset, blob.GetSize()-offset)
	}
}
