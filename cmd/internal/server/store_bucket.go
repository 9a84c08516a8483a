package server

import (
	"context"
	"log/slog"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/ahead"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
)

// openBucket opens a bucket and adds metrics, a concurrency limit, a circuit breaker, retries and read-ahead, in that order
// from the inside out. A call that is waiting to retry therefore holds no concurrency slot (BLOB-5).
func openBucket(ctx context.Context, c config.StorageConfig, watch storageMetrics, log *slog.Logger) (*store, error) {
	settings := c.ForBucket()
	settings.Repeated = func() { watch.Repeated("call") }
	b, err := bucket.Open(ctx, settings)
	if err != nil {
		return nil, err
	}
	maxCalls, memory := c.Limits()
	health := newStoreHealth(b.Refusal, log)
	limited := blobs.Limit(blobs.Meter(b.Driver, observers{watch, health}), maxCalls, storeQueueTimeout, watch)
	watch.Opened(false)
	breaker := blobs.NewBreaker(limited, b.Probe, watch)
	readAhead := ahead.New(blobs.Retry(breaker, watch), b, memory/4) // the rest of the memory is reserved for uploads
	s := &store{
		blobs:        readAhead,
		objects:      b.Driver,
		deleteObject: b.DeleteObject,
		keys:         b,
		archive:      blobs.RetryArchive(b.Archive, watch),
		location:     c.Place(),
		hint:         "is its bucket the right one?",
		alive:        breaker.Check,
		check:        b.Check,
		close:        b.Close,
		inspect:      b.Inspect,
		explain:      b.Refusal,
		health:       health,
		unsuitable:   settings.Unfit(),
		bucket:       b,
	}
	s.probeWrite = func(ctx context.Context, _ string) error { return s.markers.TryToWrite(ctx) }
	return s, nil
}
