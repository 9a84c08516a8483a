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

// openS3 puts the decorators around the bucket in the order that blobs argues for (BLOB-5).
func openS3(ctx context.Context, c config.S3Config, watch storageMetrics, log *slog.Logger) (*store, error) {
	config := c.ForDriver()
	config.Repeated = func() { watch.Repeated("call") }
	credentials, err := newRenewal(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("open storage.s3: %w", err)
	}
	config.Keys = credentials.keys
	s, err := s3.Open(ctx, config)
	if err != nil {
		return nil, fmt.Errorf("open storage.s3: %w", err)
	}
	health := newStoreHealth(s3.Refusal, log)
	limited := blobs.Limit(blobs.Meter(s, observers{watch, health}), config.MaxCalls, storeWait, watch)
	watch.Opened(false)
	breaker := blobs.NewBreaker(limited, s.Probe, watch)
	reading := ahead.New(blobs.Retry(breaker, watch), s, config.Memory/4) // uploads always have the rest
	return &store{
		blobs: reading, objects: s, name: storeName, where: "s3 " + c.RegionEndpoint + "/" + c.Bucket,
		place: c.Place(), hint: "is its bucket the right one?",
		ask:   fmt.Sprintf("is the bucket %s right (storage.s3.bucket), and are regionendpoint and rootdirectory?", c.Bucket),
		alive: breaker.Check, check: s.Check, close: s.Close, inspect: s.Inspect,
		serves: func(ctx context.Context, _ string) error { return owner.TryToWrite(ctx, s) }, explain: s3.Refusal, health: health,
		renew: credentials.renew, unfit: config.Unfit(), bucket: s,
	}, nil
}

// renewal gives new credentials to a bucket that is in use.
type renewal struct {
	keys *s3.Keys
	mu   sync.Mutex // guards at
	// at is the bucket as it was opened, with the credentials that are in use.
	at config.S3Config
}

// newRenewal answers the credentials that c names, and how they are renewed.
func newRenewal(ctx context.Context, c config.S3Config) (*renewal, error) {
	keys, err := s3.NewKeys(ctx, c.ForDriver())
	return &renewal{keys: keys, at: c}, err
}

// renew takes the credentials that c names, once the bucket that is in use has let them in; what is under way goes on with
// the old ones. Where c names none they are those of the SDK's own chain, which is read again. An error leaves all as it was.
func (r *renewal) renew(ctx context.Context, c config.S3Config) (changed bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := r.at
	next.AccessKey, next.SecretKey, next.SessionToken = c.AccessKey, c.SecretKey, c.SessionToken
	if changed = next != r.at; !changed && next.AccessKey != "" {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	next.Memory = 8 << 20 // the least: nothing is written
	trial, err := s3.Open(ctx, next.ForDriver())
	if err != nil {
		return false, err
	}
	defer func() { _ = trial.Close() }() // it was only to ask
	if err := trial.Check(ctx); err != nil {
		return false, fmt.Errorf("the old credentials remain in use, because the store rejected the new ones: %w", err)
	}
	if err := r.keys.Renew(ctx, next.ForDriver()); err != nil {
		return false, err
	}
	next.Memory = r.at.Memory
	r.at = next
	return changed, nil
}
