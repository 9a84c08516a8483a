// Package gcs implements blobs.Store for Google Cloud Storage.
//
// Layers are written, read and listed by package s3 through the XML API, with OAuth tokens in place of signatures. The XML
// API ignores S3's write conditions, so blobs.Objects and blobs.Archive use the JSON API with generation preconditions.
//
// # Guarantees
//
// The guarantees of packages blobs and s3 hold, except S3-4. In addition:
//
//   - GCS-1: Object names and multipart uploads are those of package s3, so the two drivers can use a bucket at the same
//     time and continue each other's uploads.
//   - GCS-2: A conditional write returns ErrExists or ErrChanged only if it had no effect.
//   - GCS-3: A Store writes one of blobs.Objects at most once per second, and waits if the service reports that another
//     writer came too close. Continuous writes leave room for other writers.
//   - GCS-4: Errors contain no token or key.
//
// # Non-guarantees
//
//   - Noncurrent and soft-deleted objects are neither read nor deleted.
//   - A URL that IAM signed may stop working after 12 hours, when Google rotates the signing key.
package gcs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

// deleteWorkers is the number of concurrent requests of one call to Delete.
const deleteWorkers = 16

// Store implements blobs.Store, blobs.Objects and blobs.KeyWriter.
type Store struct {
	// Store is layers, without the methods that are specific to S3.
	blobs.Store
	layers    *s3.Store
	config    Config
	transport *transport
	pacer     pacer
	replica   atomic.Bool
}

// Open returns a Store. It loads certificates and credentials but makes no request. Call Check to detect a wrong bucket or
// key at startup.
func Open(ctx context.Context, c Config) (*Store, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.MaxAttempts, c.CallTimeout = cmp.Or(c.MaxAttempts, 4), cmp.Or(c.CallTimeout, 15*time.Second)
	direct := outbound.Transport(nil)
	direct.DisableKeepAlives = true
	s := &Store{config: c, transport: &transport{direct: direct}}
	s.replica.Store(c.Replica)
	if err := s.Renew(ctx, c); err != nil {
		return nil, fmt.Errorf("open bucket %s: %w", c.Bucket, err)
	}
	config := c.forLayers()
	config.Authorize = func(base http.RoundTripper) http.RoundTripper {
		s.transport.base = base
		return s.transport
	}
	layers, err := s3.Open(ctx, config)
	if err != nil {
		return nil, err
	}
	s.Store, s.layers = layers, layers
	return s, nil
}

// Renew reloads the credentials that c names. If it fails, the old credentials stay in use. It does not check that Google
// accepts them; to do so, open another Store and call Check.
func (s *Store) Renew(_ context.Context, c Config) error {
	next := s.config
	next.KeyFile, next.Credentials = c.KeyFile, c.Credentials
	id, err := loadIdentity(next)
	if err == nil {
		s.transport.identity.Store(id)
	}
	return err
}

// Close closes idle connections. All streams and writers must have ended.
func (s *Store) Close() error { return s.layers.Close() }

// SetReplica changes Config.Replica.
func (s *Store) SetReplica(replica bool) { s.replica.Store(replica) }

// PutKey implements blobs.KeyWriter.
func (s *Store) PutKey(ctx context.Context, key string, size int64, r io.Reader) error {
	return s.layers.PutKey(ctx, key, size, r)
}

// Holds reports whether any object exists under prefix within the root directory.
func (s *Store) Holds(ctx context.Context, prefix string) (bool, error) {
	return s.layers.Holds(ctx, prefix)
}

// Lend reserves bytes of Config.Memory for the caller, and reports whether they were available.
func (s *Store) Lend(bytes int64) bool { return s.layers.Lend(bytes) }

// TakeBack releases bytes that Lend reserved.
func (s *Store) TakeBack(bytes int64) { s.layers.TakeBack(bytes) }

// ping returns a small request. It lists objects, because the roles for objects do not allow reading the bucket.
func (s *Store) ping() request {
	query := url.Values{"maxResults": {"1"}, "prefix": {s.config.prefix() + objectsPrefix}, "fields": {"kind"}}
	return request{method: http.MethodGet, url: s.bucketURL() + "/o?" + query.Encode()}
}

// Check verifies that the bucket exists and is accessible. Its error says what to fix. blobs.ErrUnavailable means that
// the service did not respond, so the configuration may still be correct.
func (s *Store) Check(ctx context.Context) error {
	if _, err := s.do(ctx, s.ping()); err != nil {
		return fmt.Errorf("open bucket %s: %w", s.config.Bucket, err)
	}
	return nil
}

// Probe checks whether the service responds, for use by a blobs.Breaker. It is not retried, and a rejection counts as a
// response.
func (s *Store) Probe(ctx context.Context) error {
	if _, err := s.send(ctx, s.ping()); errors.Is(err, blobs.ErrUnavailable) {
		return fmt.Errorf("probe bucket %s: %w", s.config.Bucket, err)
	}
	return nil
}

// Clock returns the service's time, truncated to the second. It needs no credentials, because a wrong clock may be the
// reason why they are rejected.
func (s *Store) Clock(ctx context.Context) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, s.config.CallTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.ping().url, nil)
	if err != nil {
		return time.Time{}, err
	}
	resp, err := s.transport.base.RoundTrip(req)
	if err != nil {
		return time.Time{}, fmt.Errorf("ask bucket %s for the time: %w", s.config.Bucket, connectionError(err))
	}
	_ = resp.Body.Close() // only the header is needed
	now, err := http.ParseTime(resp.Header.Get("Date"))
	if err != nil {
		return now, fmt.Errorf("ask bucket %s for the time: %w", s.config.Bucket, blobs.ErrUnsupported)
	}
	return now, nil
}

// Delete implements blobs.Store.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	return s.deleteAll(ctx, keys, validateKey)
}

func validateKey(key string) error {
	_, _, err := blobs.ParseKey(key)
	return err
}

// deleteAll deletes the keys that pass validate, with one request each. It stops early if the service is unavailable or
// rejects the credentials.
func (s *Store) deleteAll(ctx context.Context, keys []string, validate func(string) error) error {
	failed := make([]error, len(keys))
	var stop atomic.Bool
	var group errgroup.Group
	group.SetLimit(deleteWorkers)
	for i, key := range keys {
		if stop.Load() {
			break
		}
		group.Go(func() error {
			err := validate(key)
			if err == nil {
				err = s.delete(ctx, key)
			}
			if err != nil {
				failed[i] = fmt.Errorf("delete %s: %w", key, err)
				if errors.Is(err, blobs.ErrUnavailable) || ctx.Err() != nil || Refusal(err) != "" {
					stop.Store(true)
				}
			}
			return nil
		})
	}
	_ = group.Wait() // the errors are in failed
	return errors.Join(failed...)
}

// delete deletes an object if it exists. Retries need no precondition, because keys are never reused.
func (s *Store) delete(ctx context.Context, key string) error {
	_, err := s.do(ctx, request{method: http.MethodDelete, url: s.objectURL(key)})
	if errors.Is(err, blobs.ErrNotFound) {
		return nil
	}
	return err
}
