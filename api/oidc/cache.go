package oidc

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/pontoon-registry/pontoon/api/keyset"
)

const (
	// fetchTime bounds discovery and keys together, and a token's wait for them.
	fetchTime     = 5 * time.Second
	pause         = 10 * time.Second // OIDC-2
	freshFor      = 5 * time.Minute  // OIDC-3
	stalePatience = time.Second      // OIDC-3
	keptFor       = 24 * time.Hour   // OIDC-4
	maxWaiting    = 64               // OIDC-5
)

// cache has the keys of one issuer.
type cache struct {
	fetch   func(context.Context) (*keyset.Set, error)
	log     *slog.Logger
	wanted  chan struct{} // has room for the one flight
	waiting chan struct{} // has one for each token that waits for the pause to end

	mu     sync.Mutex // guards last and flight
	last   outcome
	flight chan struct{} // closed when the fetch under way has ended; nil without one
}

// outcome has the keys of the last fetch that succeeded, and the error of the last that was tried.
type outcome struct {
	keys           *keyset.Set
	fetched, tried time.Time
	err            error
}

// signed says whether the issuer has signed a token, and whether a no is sure.
func (c *cache) signed(ctx context.Context, token *jose.JSONWebSignature) (yes, sure bool) {
	before := c.now()
	known, patience := before.keys.Signed(token), fetchTime
	if known && time.Since(before.fetched) <= freshFor {
		return true, true
	}
	if known {
		patience = stalePatience
	} else if before.err == nil && !before.keys.Names(token) && !c.sitOut(ctx, time.Until(before.tried.Add(pause))) {
		return false, false
	}
	if flight := c.want(); flight != nil && (!known || before.err == nil) {
		select {
		case <-flight:
		case <-ctx.Done():
			return false, false
		case <-time.After(patience):
			return known, false
		}
	}
	after := c.now()
	if after.keys != before.keys {
		known = after.keys.Signed(token)
	}
	return known, after.err == nil
}

// sitOut waits for the rest of the pause if there is room (OIDC-5). It is false if ctx ends first.
func (c *cache) sitOut(ctx context.Context, rest time.Duration) bool {
	select {
	case c.waiting <- struct{}{}:
		defer func() { <-c.waiting }()
	default:
		return true
	}
	select {
	case <-time.After(rest):
		return true
	case <-ctx.Done():
		return false
	}
}

func (c *cache) now() outcome {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.last.fetched) > keptFor {
		c.last.keys = nil
	}
	return c.last
}

// want answers the flight, which it begins if the pause is over; nil during the pause.
func (c *cache) want() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.flight == nil && time.Since(c.last.tried) >= pause {
		c.flight = make(chan struct{})
		c.wanted <- struct{}{}
	}
	return c.flight
}

func (c *cache) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wanted:
			bounded, cancel := context.WithTimeout(ctx, fetchTime)
			c.land(c.fetch(bounded))
			cancel()
		}
	}
}

func (c *cache) land(keys *keyset.Set, err error) {
	if failed := c.now().err != nil; err != nil && !failed {
		c.log.Warn("the keys of an issuer cannot be fetched", "error", err)
	} else if err == nil && failed {
		c.log.Info("the keys of an issuer can be fetched again")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last.tried, c.last.err = time.Now(), err; err == nil {
		c.last.keys, c.last.fetched = keys, c.last.tried
	}
	close(c.flight)
	c.flight = nil
}

func (c *cache) problem() error {
	last := c.now()
	if last.err == nil {
		return nil
	}
	c.want()
	if last.keys == nil {
		return fmt.Errorf("%w (none of its tokens is accepted)", last.err)
	}
	return fmt.Errorf("%w (its known keys stay valid until %s)", last.err, last.fetched.Add(keptFor).UTC().Format(time.RFC3339))
}
