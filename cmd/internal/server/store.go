package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// store is the configured layer store, a bucket or a directory, with the operations that differ between the two.
type store struct {
	blobs blobs.Store
	// objects holds the ownership markers. It is markers or a decorator of it. driverObjects does not follow pointers.
	objects, driverObjects blobs.Objects
	markers                *owner.Markers
	markerLocation         markerLocation
	// keys and archive are the driver's other interfaces.
	keys    blobs.KeyWriter
	archive blobs.Archive
	// bucket is the driver behind blobs, or nil for a directory.
	bucket *bucket.Bucket
	// deleteObject deletes an object of objects.
	deleteObject func(ctx context.Context, name string) error
	// roles is nil unless blobs, objects, check, explain and inspect follow the roles of two stores. The other fields then
	// describe the section storage; see current.
	roles *storeRoles
	// legacy holds the stores of earlier registries.
	legacy *LegacyStores
	// adopted manages the layers in the legacy stores. It is nil outside a node.
	adopted gc.Adopted
	// name identifies the store in the replicated state. It is stored with each blob, so it never changes.
	name string
	// description is a short name of the store for logs and status.
	description string
	// location is the store's full name. question and hint are parts of error messages that ask whether the right store
	// is configured. question names the store, for operators; hint does not.
	location, question, hint string
	// alive returns nil while the store responds. check sends a request, and returns blobs.ErrUnavailable if there is no
	// response. Its other errors are permanent.
	alive, check func(context.Context) error
	// probeWrite checks that a push in the given epoch could write, and leaves nothing behind. explain returns advice for
	// an error that affects all requests, such as invalid credentials, and "" for other errors. health tracks the results
	// of both.
	probeWrite func(ctx context.Context, epoch string) error
	explain    func(error) string
	health     *storeHealth
	// reopenDir switches to the directory that is now at the store's path, and createDir creates it. Both are nil for a
	// bucket.
	reopenDir func() (changed bool, err error)
	createDir func() error
	// unsuitable explains why a new cluster cannot use this store. It is empty if one can.
	unsuitable string
	// inspect returns the bucket settings that are harmful to a registry. For a directory it returns none.
	inspect func(ctx context.Context, uploads time.Duration) ([]s3.Finding, error)
	close   func() error
}

const (
	storeName = config.OwnStore
	// maxDirectoryCalls limits the concurrent calls to a directory. storeQueueTimeout is how long a call to any store
	// waits for a free slot (BLOB-5).
	maxDirectoryCalls = 512
	storeQueueTimeout = 10 * time.Second
)

// openStore opens the layer store. A missing directory is not created yet; see openNode.
func (r *registry) openStore(ctx context.Context) (err error) {
	if r.store, err = openConfiguredStore(ctx, r.cfg, r.metrics, true, r.log); err != nil {
		return err
	}
	r.store.objects = r.faults.Objects(r.store.objects)
	return nil
}

// openConfiguredStore opens the layer store and the legacy stores. If existing is true, it does not create a missing
// directory.
func openConfiguredStore(
	ctx context.Context, c *config.Config, m *metrics.Registry, existing bool, log *slog.Logger,
) (s *store, err error) {
	label := "fs"
	if c.Storage.IsBucket() {
		label = c.Storage.Driver
	}
	s, err = openDriver(ctx, c.Storage, c.StorageSection(), storageMetrics{m, label}, existing, log)
	if err == nil {
		err = s.openLegacy(ctx, c, m)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// openDriver opens the bucket or directory that the named section of the configuration describes.
func openDriver(
	ctx context.Context, c config.StorageConfig, section string, watch storageMetrics, existing bool, log *slog.Logger,
) (s *store, err error) {
	if c.IsBucket() {
		s, err = openBucket(ctx, c, watch, log)
	} else {
		s, err = openDirectory(ctx, c.Filesystem, watch, existing, log)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s.%s: %w", section, c.Driver, err)
	}
	s.name, s.description, s.question = storeName, c.Description(), c.Question(section)
	s.bucket.SetReplica(section == "replica")
	s.health.isReplica.Store(section == "replica")
	if err := s.openMarkers(ctx, c, section); err != nil {
		return nil, err
	}
	return s, nil
}

// mark returns the store's ownership marker. s.objects must not be nil.
func (s *store) mark(log *slog.Logger) owner.Mark { return owner.MarkIn(s.objects, log) }

// checkHealth returns nil while the store responds and accepts requests. The check is advisory; see openHealth.
func (s *store) checkHealth(ctx context.Context) error {
	s = s.current()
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

// openDirectory opens a directory, which may be a mount point. It adds no circuit breaker, because a system call that
// hangs returns no error that could trip it.
func openDirectory(ctx context.Context, c config.FilesystemConfig, watch storageMetrics, existing bool, log *slog.Logger) (*store, error) {
	s, err := fs.Open(ctx, fs.Config{Root: c.RootDirectory, Existing: existing})
	if err != nil {
		return nil, err
	}
	alwaysOK := func(context.Context) error { return nil }
	health := newStoreHealth(fs.Refusal, log)
	limited := blobs.Limit(blobs.Meter(s, observers{watch, health}), maxDirectoryCalls, storeQueueTimeout, watch)
	return &store{
		blobs: blobs.Retry(limited, watch), objects: s, deleteObject: s.DeleteObject, keys: s, archive: s.Archive(),
		location: "filesystem " + c.RootDirectory, hint: "is its directory mounted?",
		alive: alwaysOK, check: alwaysOK, close: s.Close, reopenDir: s.Follow, createDir: s.Make,
		probeWrite: func(_ context.Context, epoch string) error { return s.Serves(epoch) }, explain: fs.Refusal, health: health,
		inspect: func(context.Context, time.Duration) ([]s3.Finding, error) { return nil, nil },
	}, nil
}

// checkStore fails the start if the store is unusable. A cluster member still starts if the store does not respond or
// rejects its requests, because manifests, tags and HEAD requests do not need the store. If a member's bucket is missing,
// the store identity check keeps it unready.
func (r *registry) checkStore(ctx context.Context) error {
	err := r.store.check(ctx)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("open storage.%s: %w", r.cfg.Storage.Driver, err)
	reason := r.store.explain(err)
	if r.node.ClusterID() == "" || (reason == "" && !errors.Is(err, blobs.ErrUnavailable)) {
		return err
	}
	if reason != "" {
		r.log.Warn("the store rejects this node's requests; starting anyway: "+
			"manifests and tags are served, and layers once the problem is fixed",
			"store", r.store.current().location, "why", reason)
		return nil
	}
	r.log.Warn("the store is not responding; starting anyway: manifests and tags are served, and layers once it responds", "error", err)
	return nil
}

// probeStore checks that a push could write to the store. It fails without a probe if this is not the cluster's store.
func (r *registry) probeStore(ctx context.Context) error {
	if err := r.storeIdentity.Admit(ctx); err != nil {
		return err
	}
	system, err := r.node.System()
	if err != nil {
		return err
	}
	return r.store.current().probeWrite(ctx, system.GetEpoch())
}

// blobReader returns a function that opens a blob at an offset, either in mainStore or in the legacy store that holds it.
func (r *registry) blobReader(mainStore blobs.Source) func(context.Context, *metav1.Blob, int64) (io.ReadCloser, error) {
	return func(ctx context.Context, blob *metav1.Blob, offset int64) (_ io.ReadCloser, err error) {
		store := mainStore
		if blob.GetStore() != r.store.name {
			if store, err = (importedStores{r}).Source(blob.GetStore()); err != nil {
				return nil, err
			}
		}
		return store.Open(ctx, blob.GetKey(), offset, blob.GetSize()-offset)
	}
}
