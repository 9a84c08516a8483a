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
	// maxIdle is how many connections to one server are kept between calls.
	maxIdle = 4
	// tripAfter failures in a row let a server rest.
	tripAfter = 3
)

// errGaveUp is the end of a call whose caller has gone, which says nothing of the server.
var errGaveUp = errors.New("the caller cancelled the request")

// rest is how long a server is not asked once its breaker has opened.
func (c *Config) rest() time.Duration { return 2 * c.Timeout }

// server is one URL with its connections and its breaker.
type server struct {
	cfg     *Config
	url     *url.URL
	idle    chan *conn
	breaker *gobreaker.CircuitBreaker[*conn]
	// failure is that of the last call; nil if it had a verdict.
	failure atomic.Pointer[string]
	logs    *rate.Limiter
}

func newServer(c *Config, u *url.URL) *server {
	return &server{
		cfg: c, url: u, idle: make(chan *conn, maxIdle), logs: rate.NewLimiter(rate.Every(10*time.Second), 10),
		breaker: gobreaker.NewCircuitBreaker[*conn](gobreaker.Settings{
			Timeout:     c.rest(),
			ReadyToTrip: func(n gobreaker.Counts) bool { return n.ConsecutiveFailures >= tripAfter },
			IsExcluded:  func(err error) bool { return errors.Is(err, errGaveUp) },
		}),
	}
}

func (s *server) resting() bool { return s.breaker.State() == gobreaker.StateOpen }

func (s *server) warn(message string, args ...any) {
	if s.logs.Allow() {
		s.cfg.Log.Warn(message, append([]any{"server", s.url.String()}, args...)...)
	}
}

// use runs fn on a proven connection (LDAP-1), all within a time.
func (s *server) use(caller context.Context, within time.Duration, fn func(*conn) error) error {
	ctx, cancel := context.WithTimeout(caller, within)
	defer cancel()
	c, err := s.breaker.Execute(func() (*conn, error) { // LDAP-2
		c, err := s.proven(ctx, within/3)
		if err != nil && caller.Err() != nil {
			err = errGaveUp
		}
		return c, err
	})
	if err == nil {
		err = c.during(ctx, fn)
		s.release(c)
	}
	switch {
	case verdict(err):
		if s.failure.Swap(nil) != nil {
			s.cfg.Log.Info("an LDAP server is responding again", "server", s.url.String())
		}
	case caller.Err() == nil && !errors.Is(err, gobreaker.ErrOpenState) && !errors.Is(err, gobreaker.ErrTooManyRequests):
		why := fmt.Sprintf("%.500s", err)
		if ctx.Err() != nil {
			why = fmt.Sprintf("no response within %v (%s)", within.Round(10*time.Millisecond), why)
		}
		s.failure.Store(&why)
		s.warn("an LDAP server gave no usable response", "error", why)
	}
	return err
}

// proven has only some patience with an idle connection: a firewall may have dropped it without a word.
func (s *server) proven(ctx context.Context, patience time.Duration) (*conn, error) {
	select {
	case c := <-s.idle:
		short, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		if c.during(short, (*conn).bindService) == nil && !c.IsClosing() {
			return c, c.during(ctx, (*conn).prove)
		}
		s.closeIdle()
	default:
	}
	c, err := s.dial(ctx)
	for _, step := range []func(*conn) error{(*conn).bindService, (*conn).prove} {
		if err == nil {
			err = c.during(ctx, step)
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
		c.end()
	}
}

func (s *server) closeIdle() {
	for range maxIdle {
		select {
		case c := <-s.idle:
			c.end()
		default:
		}
	}
}
