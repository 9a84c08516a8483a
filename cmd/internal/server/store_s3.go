package server

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/ahead"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// openS3 opens a bucket and adds metrics, a concurrency limit, a circuit breaker, retries and read-ahead, in that order
// from the inside out. A call that is waiting to retry therefore holds no concurrency slot (BLOB-5).
func openS3(ctx context.Context, c config.S3Config, isReplica bool, watch storageMetrics, log *slog.Logger) (*store, error) {
	config := c.ForDriver()
	config.Replica = isReplica
	config.Repeated = func() { watch.Repeated("call") }
	credentials, err := newCredentialRenewer(ctx, c)
	if err != nil {
		return nil, err
	}
	config.Keys = credentials.keys
	s, err := s3.Open(ctx, config)
	if err != nil {
		return nil, err
	}
	health := newStoreHealth(s3.Refusal, log)
	limited := blobs.Limit(blobs.Meter(s, observers{watch, health}), config.MaxCalls, storeQueueTimeout, watch)
	watch.Opened(false)
	breaker := blobs.NewBreaker(limited, s.Probe, watch)
	readAhead := ahead.New(blobs.Retry(breaker, watch), s, config.Memory/4) // the rest of the memory is reserved for uploads
	return &store{
		blobs: readAhead, objects: s, deleteObject: s.DeleteObject, keys: s, archive: blobs.RetryArchive(s.Archive(), watch),
		name: storeName, description: "s3 " + c.RegionEndpoint + "/" + c.Bucket,
		location: c.Place(), hint: "is its bucket the right one?",
		question: fmt.Sprintf("is the bucket %s right (storage.s3.bucket), and are regionendpoint and rootdirectory?", c.Bucket),
		alive:    breaker.Check, check: s.Check, close: s.Close, inspect: s.Inspect,
		probeWrite: func(ctx context.Context, _ string) error { return owner.TryToWrite(ctx, s) }, explain: s3.Refusal, health: health,
		renewCredentials: credentials.renew, unsuitable: config.Unfit(), bucket: s,
	}, nil
}

// credentialRenewer replaces the credentials of a bucket that is in use.
type credentialRenewer struct {
	keys *s3.Keys
	mu   sync.Mutex // guards current
	// current is the configuration that the bucket was opened with, updated with the credentials in use.
	current config.S3Config
}

// newCredentialRenewer loads the credentials in c. The caller opens the bucket with the renewer's keys.
func newCredentialRenewer(ctx context.Context, c config.S3Config) (*credentialRenewer, error) {
	keys, err := s3.NewKeys(ctx, c.ForDriver())
	return &credentialRenewer{keys: keys, current: c}, err
}

// renew switches to the credentials in c after checking that the bucket accepts them, and reports whether they changed.
// Running requests keep the old credentials. If c has none, renew reloads the SDK's default credential chain. On error,
// nothing changes.
func (r *credentialRenewer) renew(ctx context.Context, c config.S3Config) (changed bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := r.current
	next.AccessKey, next.SecretKey, next.SessionToken = c.AccessKey, c.SecretKey, c.SessionToken
	if changed = next != r.current; !changed && next.AccessKey != "" {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	next.Memory = 8 << 20 // the minimum, because nothing is written
	trial, err := s3.Open(ctx, next.ForDriver())
	if err != nil {
		return false, err
	}
	defer func() { _ = trial.Close() }() // only used for the check
	if err := trial.Check(ctx); err != nil {
		return false, fmt.Errorf("the old credentials remain in use, because the store rejected the new ones: %w", err)
	}
	if err := r.keys.Renew(ctx, next.ForDriver()); err != nil {
		return false, err
	}
	next.Memory = r.current.Memory
	r.current = next
	return changed, nil
}
