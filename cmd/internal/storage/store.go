package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
)

const (
	// Name identifies the cluster's own storage in the replicated state. It is stored with each blob, so it never changes.
	Name = config.OwnStore
	// storeRequestTimeout limits a probe or inspection of a store.
	storeRequestTimeout = 10 * time.Second
	// scrapeTimeout limits a query for metrics.
	scrapeTimeout = 2 * time.Second
)

// Store is one bucket or directory of the cluster, with the operations that differ between the two.
type Store struct {
	stack
	Settings config.StorageConfig
	// Objects holds the ownership markers. It is markers or a decorator of it. driverObjects does not follow pointers.
	Objects, driverObjects blobs.Objects
	markers                *owner.Markers
	markerLocation         markerLocation
	// Keys, Archive and deleteObject are the driver's other interfaces.
	Keys         blobs.KeyWriter
	Archive      blobs.Archive
	deleteObject func(ctx context.Context, name string) error
	// The driver is either bucket or directory. The other field is nil.
	bucket    *bucket.Bucket
	directory *fs.Store
	// Location is the store's full name. question and hint are parts of error messages that ask whether the right store
	// is configured. question names the store, for operators; hint does not.
	Location, question, hint string
	// check sends a request, and returns blobs.ErrUnavailable if there is no response. Its other errors are permanent.
	check func(context.Context) error
	// explain returns advice for an error that affects all requests, such as invalid credentials, and "" for other errors.
	explain func(error) string
	health  *storeHealth
	uploads *uploadHealth
	// unsuitable explains why a new cluster cannot use this store. It is empty if one can.
	unsuitable string
	// inspect returns the bucket settings that are harmful to a registry. For a directory it returns none.
	inspect func(ctx context.Context, uploads time.Duration) ([]s3.Finding, error)
	close   func() error
	// reserveMu is held while withReserve has deleted the reserve.
	reserveMu sync.Mutex
}

// storeOptions configures openStore. Commands without a node leave metrics and log nil.
type storeOptions struct {
	// section names the store in the configuration, and label names it in metrics.
	section, label string
	metrics        *metrics.Registry
	log            *slog.Logger
	// create creates a missing directory.
	create      bool
	noReadAhead bool
	// offline is set by openStore for a command without a node, which waits for a hanging mount.
	offline bool
}

// openStore opens a bucket or directory. It sends no request.
func openStore(ctx context.Context, c config.StorageConfig, o storeOptions) (*Store, error) {
	if o.metrics == nil {
		o.metrics, o.log = metrics.New(), slog.New(slog.DiscardHandler)
		o.offline = true
	}
	open := openDirectory
	if c.IsBucket() {
		open = openBucket
	}
	s, err := open(ctx, c, o)
	if err != nil {
		return nil, fmt.Errorf("open %s.%s: %w", o.section, c.Driver, err)
	}
	s.Settings, s.question = c, c.Question(o.section)
	s.setReplica(o.section == "replica")
	if err := s.openMarkers(ctx, c, o.section); err != nil {
		return nil, err
	}
	return s, nil
}

func openDirectory(ctx context.Context, c config.StorageConfig, o storeOptions) (*Store, error) {
	dir, err := fs.Open(ctx, fs.Config{Root: c.Filesystem.RootDirectory, Existing: !o.create, MayHang: !o.offline})
	if err != nil {
		return nil, err
	}
	watch, health := storageMetrics{o.metrics, o.label}, newStoreHealth(fs.Refusal, o.log)
	uploads := &uploadHealth{}
	return &Store{
		stack:     decorate(dir, stackConfig{observer: observers{watch, health, uploads}, watcher: watch, maxCalls: maxDirectoryCalls}),
		directory: dir, driverObjects: dir, deleteObject: dir.DeleteObject, Keys: dir, Archive: dir.Archive(),
		Location: "filesystem " + c.Filesystem.RootDirectory, hint: "is its directory mounted?",
		check: alwaysOK, explain: fs.Refusal, health: health, uploads: uploads, close: dir.Close,
		inspect: func(context.Context, time.Duration) ([]s3.Finding, error) { return nil, nil },
	}, nil
}

func openBucket(ctx context.Context, c config.StorageConfig, o storeOptions) (*Store, error) {
	watch, settings := storageMetrics{o.metrics, o.label}, c.ForBucket()
	settings.Repeated = func() { watch.Repeated("call") }
	b, err := bucket.Open(ctx, settings)
	if err != nil {
		return nil, err
	}
	maxCalls, memory := c.Limits()
	health := newStoreHealth(b.Refusal, o.log)
	uploads := &uploadHealth{}
	decorators := stackConfig{observer: observers{watch, health, uploads}, watcher: watch, maxCalls: maxCalls, probe: b.Probe}
	if !o.noReadAhead {
		decorators.buffers, decorators.readAhead = b, memory/4 // The rest of the memory is reserved for uploads.
	}
	return &Store{
		stack:  decorate(b.Driver, decorators),
		bucket: b, driverObjects: b.Driver, deleteObject: b.DeleteObject, Keys: b, Archive: blobs.RetryArchive(b.Archive, watch),
		Location: c.Place(), hint: "is its bucket the right one?", unsuitable: settings.Unfit(),
		check: b.Check, explain: b.Refusal, health: health, uploads: uploads, close: b.Close, inspect: b.Inspect,
	}, nil
}

func (s *Store) setReplica(isReplica bool) {
	s.bucket.SetReplica(isReplica)
	s.health.isReplica.Store(isReplica)
}

// probeWrite checks that a push in the given epoch could write, and leaves nothing behind.
func (s *Store) probeWrite(ctx context.Context, epoch string) error {
	if s.directory != nil {
		return s.directory.Serves(epoch)
	}
	return s.markers.TryToWrite(ctx)
}

// WatchHealth is the job that probes the store and reports rejected requests.
func (s *Store) WatchHealth(ctx context.Context) error { return s.health.run(ctx) }

// RejectsRequests reports whether the store responds, but rejects reads or writes.
func (s *Store) RejectsRequests() bool { return s.health.problem() != "" }

// CheckHealth returns nil while the store responds and accepts requests.
func (s *Store) CheckHealth(ctx context.Context) error {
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

// CheckMounted switches to the directory that is now at the store's path, and returns an error if there is none.
func (s *Store) CheckMounted(context.Context) error {
	if s.directory == nil {
		return nil
	}
	_, err := s.directory.Follow()
	return err
}

// forReplica adapts s to package replica.
func (s *Store) forReplica() replica.Store {
	adapter := replica.Store{
		Location:     s.Location,
		Blobs:        s.Blobs,
		Keys:         s.Keys,
		Objects:      s.Objects,
		DeleteObject: s.deleteObject,
		Archive:      s.Archive,
	}
	if s.bucket != nil && s.bucket.Versioned != nil {
		adapter.Versions = s.bucket.Versioned
	}
	if s.directory != nil {
		adapter.Prepare = func(create bool) error {
			_, err := s.directory.Follow()
			if err != nil && create {
				err = s.directory.Make()
			}
			if err != nil { // The cause is not wrapped, because a missing directory is not a missing marker.
				return fmt.Errorf("%s: mount it, or create it if the store is new: %w", err.Error(), blobs.ErrUnavailable)
			}
			return nil
		}
	}
	return adapter
}
