package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/stores"
)

// store is where the bytes are, as configured.
type store struct {
	blobs blobs.Store
	// objects is nil when the store has no conditional writes.
	objects blobs.Objects
	// bucket is the driver below blobs; nil for a directory.
	bucket *s3.Store
	// old are the stores of registries that were there before.
	old *stores.Opened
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

// founder is the owner mark as who founds a cluster takes it: each refusal says what to mend.
type founder struct {
	owner.Mark
	store *store
}

// Claim implements cluster.Mark.
func (f founder) Claim(ctx context.Context, clusterID, epoch string) error {
	if f.store.unfit != "" {
		return errors.New(f.store.unfit)
	}
	err := f.Mark.Claim(ctx, clusterID, epoch)
	if why := f.store.explain(err); why != "" {
		return fmt.Errorf("%s: %w", why, err)
	}
	return err
}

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

// storageMetrics is blobs.Observer and blobs.Watcher over the server's metrics.
type storageMetrics struct {
	m      *api.Metrics
	driver string
}

// Observe counts a call to the store.
func (s storageMetrics) Observe(c blobs.Call) {
	s.m.ObserveStorage(s.driver, c.Action, c.Took, c.Bytes, c.Err)
}

// Refused counts a call that the store was not asked.
func (s storageMetrics) Refused(why string) { s.m.StorageRefused(s.driver, why) }

// Repeated counts what was done again.
func (s storageMetrics) Repeated(action string) { s.m.StorageRepeated(s.driver, action) }

// Opened shows the breaker.
func (s storageMetrics) Opened(open bool) { s.m.StorageOpened(s.driver, open) }
