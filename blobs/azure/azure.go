package azure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// Store implements blobs.Store, blobs.Objects and blobs.KeyWriter. Its copies share all state but their prefix, key syntax
// and call slots.
type Store struct {
	config Config
	prefix string
	// validateKey returns an error for keys that this view of the container must not touch.
	validateKey func(string) error
	calls       objstore.Slots // holds a token for each call in flight
	transports  transports
	client      *atomic.Pointer[client]
	replica     *atomic.Bool
	pool        *objstore.Pool
}

// Open returns a Store. It loads certificates and credentials but sends no request. Call Check to detect a wrong account,
// container or credential at startup.
func Open(_ context.Context, c Config) (*Store, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c = c.withDefaults()
	s := &Store{
		config: c, prefix: c.prefix(), validateKey: validateBlobKey, calls: make(objstore.Slots, c.MaxCalls),
		client: new(atomic.Pointer[client]), replica: new(atomic.Bool), pool: objstore.NewPool(int(c.Memory / objstore.SlabSize)),
	}
	s.replica.Store(c.Replica)
	var err error
	if s.transports, err = newTransports(c); err == nil {
		err = s.useCredentials(c)
	}
	if err != nil {
		return nil, fmt.Errorf("open container %s: %w", c.Container, err)
	}
	return s, nil
}

// Renew switches to the credentials in c, and ignores its other fields. Running requests keep the old credentials. Renew does
// not check that Azure accepts the new ones; to do so, open a store with c and call Check.
func (s *Store) Renew(_ context.Context, c Config) error {
	next := s.config
	next.AccountKey, next.Credentials = c.AccountKey, c.Credentials
	if err := next.Validate(); err != nil {
		return err
	}
	return s.useCredentials(next.withDefaults())
}

func (s *Store) useCredentials(c Config) error {
	client, err := newClient(c, s.transports)
	if err == nil {
		s.client.Store(client)
	}
	return err
}

// SetReplica changes Config.Replica for later calls.
func (s *Store) SetReplica(replica bool) { s.replica.Store(replica) }

// Close closes idle connections. All streams and writers must have ended.
func (s *Store) Close() error {
	s.transports.closeIdleConnections()
	return nil
}

// Check verifies that the container exists and is accessible. Its error says what to fix. blobs.ErrUnavailable means that
// Azure did not respond, so the configuration may still be correct.
func (s *Store) Check(ctx context.Context) error {
	_, err := s.listPage(ctx, pageRequest{limit: 1})
	if err == nil {
		return nil
	}
	advice := Refusal(err)
	if errors.Is(err, blobs.ErrNotFound) { // Azure has taken the container's name for that of a blob.
		advice = "set serviceurl to the URL of the account, without the container"
	}
	if advice != "" {
		return fmt.Errorf("open container %s at %s: %s: %w", s.config.Container, s.config.ServiceURL, advice, err)
	}
	return fmt.Errorf("open container %s at %s: %w", s.config.Container, s.config.ServiceURL, err)
}

// Probe checks whether Azure responds, for use by a blobs.Breaker. It sends one small request that bypasses the concurrency
// limit and is not retried. A rejection counts as a response.
func (s *Store) Probe(ctx context.Context) error {
	_, err := s.client.Load().container.GetProperties(ctx, nil)
	if err = translateError(ctx, err); err != nil && (errors.Is(err, blobs.ErrUnavailable) || ctx.Err() != nil) {
		return fmt.Errorf("probe container %s: %w", s.config.Container, err)
	}
	return nil
}

// Clock returns Azure's time, truncated to the second.
func (s *Store) Clock(ctx context.Context) (now time.Time, err error) {
	err = s.callOnce(ctx, 0, func(ctx context.Context) error {
		out, err := s.client.Load().container.GetProperties(ctx, nil)
		now = value(out.Date)
		return err
	})
	if rejected := responseOf(err); rejected.status != 0 { // clock skew may be the very reason for the error
		now, _ = http.ParseTime(rejected.date)
	}
	if now.IsZero() {
		return now, fmt.Errorf("ask container %s for the time: %w", s.config.Container, cmp.Or(err, blobs.ErrUnsupported))
	}
	return now, nil
}

// blob returns a client with the current credentials for a name below the root directory.
func (s *Store) blob(name string) *blockblob.Client {
	return s.client.Load().container.NewBlockBlobClient(s.prefix + name)
}

// validateBlobKey returns an error if key is not the key of a blob.
func validateBlobKey(key string) error {
	_, _, err := blobs.ParseKey(key)
	return err
}

// value returns *p, or the zero value if the response lacks the field.
func value[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
