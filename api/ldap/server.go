package ldap

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/sony/gobreaker/v2"
	"golang.org/x/time/rate"
)

const (
	// maxIdle limits the idle connections to one server.
	maxIdle = 4
	// tripAfter is the number of consecutive failures that opens a server's circuit breaker.
	tripAfter = 3
)

// errCanceled means that the caller canceled the call. It does not count against the server.
var errCanceled = errors.New("the caller cancelled the request")

// breakerTimeout returns how long a server is skipped after its circuit breaker has opened.
func (c *Config) breakerTimeout() time.Duration { return 2 * c.Timeout }

// server is one URL with its idle connections and circuit breaker.
type server struct {
	cfg     *Config
	url     *url.URL
	idle    chan *conn
	breaker *gobreaker.CircuitBreaker[*conn]
	// failure is the error of the last call, or nil if that call was conclusive.
	failure atomic.Pointer[string]
	logs    *rate.Limiter
}

func newServer(c *Config, u *url.URL) *server {
	return &server{
		cfg: c, url: u, idle: make(chan *conn, maxIdle), logs: rate.NewLimiter(rate.Every(10*time.Second), 10),
		breaker: gobreaker.NewCircuitBreaker[*conn](gobreaker.Settings{
			Timeout:     c.breakerTimeout(),
			ReadyToTrip: func(n gobreaker.Counts) bool { return n.ConsecutiveFailures >= tripAfter },
			IsExcluded:  func(err error) bool { return errors.Is(err, errCanceled) },
		}),
	}
}

func (s *server) isBreakerOpen() bool { return s.breaker.State() == gobreaker.StateOpen }

func (s *server) warn(message string, args ...any) {
	if s.logs.Allow() {
		s.cfg.Log.Warn(message, append([]any{"server", s.url.String()}, args...)...)
	}
}

// withConn runs fn on a health-checked connection (LDAP-1). The timeout covers both.
func (s *server) withConn(caller context.Context, timeout time.Duration, fn func(*conn) error) error {
	ctx, cancel := context.WithTimeout(caller, timeout)
	defer cancel()
	c, err := s.breaker.Execute(func() (*conn, error) { // only the health check counts for the breaker (LDAP-2)
		c, err := s.healthyConn(ctx, timeout/3)
		if err != nil && caller.Err() != nil {
			err = errCanceled
		}
		return c, err
	})
	if err == nil {
		err = c.do(ctx, fn)
		s.release(c)
	}
	switch {
	case isConclusive(err):
		if s.failure.Swap(nil) != nil {
			s.cfg.Log.Info("an LDAP server is responding again", "server", s.url.String())
		}
	case caller.Err() == nil && !errors.Is(err, gobreaker.ErrOpenState) && !errors.Is(err, gobreaker.ErrTooManyRequests):
		reason := fmt.Sprintf("%.500s", err)
		if ctx.Err() != nil {
			reason = fmt.Sprintf("no response within %v (%s)", timeout.Round(10*time.Millisecond), reason)
		}
		s.failure.Store(&reason)
		s.warn("an LDAP server gave no usable response", "error", reason)
	}
	return err
}

// healthyConn returns a bound, health-checked connection. An idle connection gets only idleTimeout to respond, because a
// firewall may have dropped it silently.
func (s *server) healthyConn(ctx context.Context, idleTimeout time.Duration) (*conn, error) {
	select {
	case c := <-s.idle:
		short, cancel := context.WithTimeout(ctx, idleTimeout)
		defer cancel()
		if c.do(short, (*conn).bindService) == nil && !c.IsClosing() {
			return c, c.do(ctx, (*conn).checkHealth)
		}
		s.closeIdle()
	default:
	}
	c, err := s.dial(ctx)
	for _, step := range []func(*conn) error{(*conn).bindService, (*conn).checkHealth} {
		if err == nil {
			err = c.do(ctx, step)
		}
	}
	return c, err
}

func (s *server) release(c *conn) {
	if c.IsClosing() {
		return
	}
	select {
	case s.idle <- c:
	default:
		c.abort()
	}
}

func (s *server) closeIdle() {
	for range maxIdle {
		select {
		case c := <-s.idle:
			c.abort()
		default:
		}
	}
}
