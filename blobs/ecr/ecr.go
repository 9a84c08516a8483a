// Package ecr logs in to private Amazon ECR registries with the AWS credentials of this process, and renews the token.
//
// # Guarantees
//
//   - ECR-1: A token is renewed after half of its lifetime, and when the registry rejects it. A Source sends one request
//     to AWS at a time.
//   - ECR-2: While renewal fails, the previous token is used until it expires.
//   - ECR-3: Config cannot select the endpoints of AWS, other than by region. Only the SDK's own settings, such as
//     AWS_ENDPOINT_URL_ECR and AWS_ENDPOINT_URL_STS, replace them.
//
// # Non-guarantees
//
//   - Calls to AWS and to the sources of the credential chain do not pass the egress filter. The chain needs link-local
//     addresses, which the filter blocks.
//   - A token is valid for every registry in the region that the AWS identity may access, and is sent to Config.URL. The
//     caller decides who may choose that URL.
package ecr

import (
	"context"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
)

const (
	// A request for a token is limited to fetchTimeout. After a failure, the next one is sent after retryDelay.
	fetchTimeout, retryDelay = 15 * time.Second, 5 * time.Second
	// earlyTimeout and earlyRetryDelay apply instead while the previous token is valid, because the renewal then delays a
	// request that could succeed without it.
	earlyTimeout, earlyRetryDelay = 5 * time.Second, time.Minute
	// rejectionInterval is the minimum time between renewals that rejections cause. A registry that denies access for
	// another reason rejects every token.
	rejectionInterval = 10 * time.Second
)

// Source provides the login for one registry. It is safe for concurrent use, and starts no goroutines.
type Source struct {
	cfg Config
	now func() time.Time

	mu    sync.Mutex // guards the fields below
	token token
	// err is the error of the last renewal. The next one is due at renewAt.
	err                 error
	renewAt, rejectedAt time.Time
	// renewing is non-nil during a renewal, and is closed after it.
	renewing chan struct{}
}

type token struct {
	remote.Login
	expires time.Time
}

// New validates c and returns a Source. It does not contact AWS.
func New(c Config) (*Source, error) {
	c, err := c.Resolve()
	if err != nil {
		return nil, err
	}
	return &Source{cfg: c, now: time.Now}, nil
}

// Login implements remote.Config.Login. Its errors are of type *remote.Error, or come from ctx.
func (s *Source) Login(ctx context.Context) (remote.Login, error) {
	rejected := remote.LoginRejected(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := s.now(); rejected && s.renewing == nil && now.Sub(s.rejectedAt) >= rejectionInterval {
		s.rejectedAt, s.renewAt = now, now
	}
	for s.renewing != nil && (rejected || !s.hasToken()) && ctx.Err() == nil {
		done := s.renewing
		s.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
		}
		s.mu.Lock()
	}
	if s.renewing == nil && !s.now().Before(s.renewAt) && ctx.Err() == nil {
		s.renew(ctx)
	}
	switch {
	case ctx.Err() != nil:
		return remote.Login{}, ctx.Err()
	case s.err != nil && (rejected || !s.hasToken()):
		return remote.Login{}, s.err
	}
	return s.token.Login, nil
}

// Err returns the error of the last renewal, or nil if it succeeded.
func (s *Source) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

func (s *Source) hasToken() bool { return s.now().Before(s.token.expires) }

// renew requests a token and schedules the next renewal. The caller holds s.mu, which is released during the request.
func (s *Source) renew(ctx context.Context) {
	timeout := fetchTimeout
	if s.hasToken() {
		timeout = earlyTimeout
	}
	s.renewing = make(chan struct{})
	s.mu.Unlock()
	t, err := s.cfg.fetch(ctx, timeout)
	s.mu.Lock()
	close(s.renewing)
	s.renewing = nil
	now := s.now()
	switch {
	case err == nil:
		if !t.expires.After(now) { // this machine's clock is ahead: the registry decides whether the token is valid
			t.expires = now.Add(2 * earlyRetryDelay)
		}
		s.token, s.err, s.renewAt = t, nil, now.Add(t.expires.Sub(now)/2)
	case ctx.Err() != nil: // the caller gave up; without a token, the next caller tries at once
		s.renewAt = now.Add(min(retryDelay, max(s.token.expires.Sub(now), 0)))
	case s.hasToken():
		s.err, s.renewAt = err, now.Add(min(earlyRetryDelay, s.token.expires.Sub(now)))
	default:
		s.err, s.renewAt = err, now.Add(retryDelay)
	}
}
