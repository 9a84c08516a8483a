// Package pkgindex is a node's search index of the packages in all images. It is derived from the metadata and from SBOMs in
// the layer store, is kept on disk outside Raft, and can be deleted at any time.
//
// One job writes the index. It follows the changes of the local metadata, and compares the index with all manifests after a
// start and whenever it has missed changes. Each document is read once, however many images it describes.
//
// # Guarantees
//
//   - Each result is checked against the caller's view of the metadata. An outdated index never shows a deleted image, the
//     packages of a deleted SBOM, or a repository that the caller may not pull from.
//   - A response covers all writes in the caller's view, or says that the node is indexing.
//   - Page tokens are independent of the node, and of repositories that the caller may not pull from.
//   - A damaged index is deleted and rebuilt. It does not stop the node.
//   - Memory does not grow with the registry, except by one bit for each package and document during a search.
//
// # Non-guarantees
//
//   - An SBOM is its pusher's claim. It is not compared with the image's layers.
//   - The counts include the remaining images of a repository while it is being deleted or restored.
package pkgindex

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// catchUpTimeout is how long a request waits for the index to reach its view.
	catchUpTimeout = time.Second
	// maxReaders limits the requests that read the index at once.
	maxReaders = 4
)

// All users see these problems, so they have no details. The job's health has them.
const (
	problemDisk  = "the node cannot use its index; an operator finds the cause in `pontoon status`"
	problemStore = "some documents could not be read from the store, and will be retried"
)

// Config configures an Index. All fields are required.
type Config struct {
	// Dir is created once the registry has a manifest.
	Dir    string
	Ledger meta.Ledger
	// Open reads a blob from an offset.
	Open func(ctx context.Context, blob *metav1.Blob, offset int64) (io.ReadCloser, error)
	// CheckSpace returns an error while the disk is too full for the index to grow.
	CheckSpace func() error
	Log        *slog.Logger
}

// Index searches packages. Its methods are safe for concurrent use.
type Index struct {
	cfg Config
	fs  vfs.FS
	// wake has a value while a request needs the job to catch up. The job is then not throttled.
	wake     chan struct{}
	readers  chan struct{}
	progress atomic.Pointer[progress]

	documents, rejected, rebuilds atomic.Uint64

	mu sync.RWMutex // held for reading while a request uses db, and for writing to replace it
	db *database
}

// progress is what the job has published. It is immutable.
type progress struct {
	cursor meta.ImageCursor
	// comparing is the start of the running comparison with all manifests, or zero.
	comparing time.Time
	// failed is true if the last round failed, and unread if documents wait for the store.
	failed, unread bool
	// outdated is closed when the job publishes again.
	outdated chan struct{}
}

// New returns an index, which is incomplete until Run has updated it.
func New(c Config) *Index {
	x := &Index{cfg: c, fs: vfs.Default, wake: make(chan struct{}, 1), readers: make(chan struct{}, maxReaders)}
	x.publish(progress{})
	return x
}

func (x *Index) publish(p progress) {
	p.outdated = make(chan struct{})
	if old := x.progress.Swap(&p); old != nil {
		close(old.outdated)
	}
}

func (p *progress) covers(v *meta.View) bool {
	return p.comparing.IsZero() && !v.ImagesChanged(p.cursor)
}

// catchUp waits briefly until the index covers a view.
func (x *Index) catchUp(ctx context.Context, v *meta.View) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for p := x.progress.Load(); !p.covers(v); {
		pace.Signal(x.wake)
		if !p.comparing.IsZero() && time.Since(p.comparing) > catchUpTimeout {
			return
		}
		select {
		case <-p.outdated:
		case <-ctx.Done():
			return
		}
		p = x.progress.Load()
		if p.failed {
			return
		}
	}
}

// completeness describes the state of the index that a request has read.
type completeness struct {
	indexing bool
	problem  string
}

// read calls fn with a snapshot of the index, which is empty if there is no index. A failure of the index makes the result
// incomplete, and is not an error.
func (x *Index) read(ctx context.Context, v *meta.View, fn func(*reader) error) (completeness, error) {
	x.catchUp(ctx, v)
	select {
	case x.readers <- struct{}{}:
		defer func() { <-x.readers }()
	case <-ctx.Done():
		return completeness{}, ctx.Err()
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	p, r := x.progress.Load(), &reader{}
	if x.db != nil {
		r.source = x.db.NewSnapshot()
		defer func() { _ = r.source.Close() }() // closing a snapshot cannot fail
	}
	v.SkipHotRows()
	err := errors.Join(fn(r), ctx.Err())
	if r.err != nil {
		x.db.fail(r.err)
		pace.Signal(x.wake)
	}
	if r.err != nil || (p.failed && !p.covers(v)) {
		return completeness{true, problemDisk}, err
	}
	return completeness{indexing: !p.covers(v)}, err
}

// Stats describes the index for metrics.
type Stats struct {
	// Bytes is the size on disk.
	Bytes uint64
	// Incomplete is true while the job compares all manifests, fails, or waits for the store.
	Incomplete bool
	// Documents were indexed, and Rejected could not be used. Rebuilds counts the damaged indexes. All count since the start.
	Documents, Rejected, Rebuilds uint64
}

// Stats returns the current statistics.
func (x *Index) Stats() Stats {
	p := x.progress.Load()
	s := Stats{
		Incomplete: p.failed || p.unread || !p.comparing.IsZero(),
		Documents:  x.documents.Load(), Rejected: x.rejected.Load(), Rebuilds: x.rebuilds.Load(),
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	if x.db != nil {
		s.Bytes = x.db.Metrics().DiskSpaceUsage()
	}
	return s
}
