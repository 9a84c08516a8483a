package azure

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// firstRetryDelay is doubled for each further retry, up to maxRetryDelay.
const firstRetryDelay, maxRetryDelay = 200 * time.Millisecond, 3 * time.Second

// withDeadline limits ctx to the time for a call that transfers size bytes.
func (s *Store) withDeadline(ctx context.Context, size int64) (context.Context, context.CancelFunc) {
	return objstore.WithTimeout(ctx, s.config.CallTimeout, size, objstore.ErrCallTimeout)
}

// callOnce runs fn within the concurrency limit, with a deadline that allows for transferring size bytes, and translates its
// error.
func (s *Store) callOnce(ctx context.Context, size int64, fn func(context.Context) error) error {
	ctx, cancel := s.withDeadline(ctx, size)
	defer cancel()
	release, err := s.calls.Acquire(ctx)
	if err != nil {
		return translateError(ctx, err)
	}
	defer release()
	return translateError(ctx, fn(ctx))
}

// call is like callOnce, but retries fn within the same deadline while Azure is unavailable. The SDK's own retries would hold a
// call slot while they wait, and would replace the reason for a failure with a timeout.
func (s *Store) call(ctx context.Context, size int64, fn func(context.Context) error) error {
	limited, cancel := s.withDeadline(ctx, size)
	defer cancel()
	for try, delay := 1, firstRetryDelay; ; try, delay = try+1, min(2*delay, maxRetryDelay) {
		err := s.callOnce(limited, size, fn)
		if !isRetryable(err) || try == s.config.MaxAttempts {
			return err
		}
		select {
		case <-time.After(delay/2 + rand.N(delay/2)):
		case <-limited.Done():
			if ctx.Err() != nil {
				return fmt.Errorf("%w: %w", context.Cause(ctx), err)
			}
			return err
		}
		if s.config.Repeated != nil {
			s.config.Repeated()
		}
	}
}

func isRetryable(err error) bool {
	return errors.Is(err, blobs.ErrUnavailable) && !errors.As(err, new(*tls.CertificateVerificationError)) &&
		!errors.Is(err, http.ErrSchemeMismatch)
}
