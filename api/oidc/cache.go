package oidc

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/pontoon-registry/pontoon/api/keyset"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// fetchTimeout limits discovery and the key fetch together, and a token's wait for them.
	fetchTimeout  = 5 * time.Second
	fetchInterval = 10 * time.Second // minimum time between fetches (OIDC-2)
	refreshAge    = 5 * time.Minute  // age at which keys are refetched (OIDC-3)
	refreshWait   = time.Second      // wait for a refetch if the key is known (OIDC-3)
	maxKeyAge     = 24 * time.Hour   // age at which keys expire (OIDC-4)
	maxWaiting    = 64               // tokens that may wait for the next fetch (OIDC-5)
)

// keyCache caches the signing keys of one issuer.
type keyCache struct {
	fetch   func(context.Context) (*keyset.Set, error)
	log     *slog.Logger
	wanted  chan struct{} // asks run to fetch; capacity 1
	waiting chan struct{} // semaphore for tokens that wait for fetchInterval to pass

	mu     sync.Mutex // guards last and flight
	last   fetchResult
	flight chan struct{} // closed when the current fetch ends; nil if there is none
}

// fetchResult holds the keys of the last successful fetch and the error of the last attempt.
type fetchResult struct {
	keys           *keyset.Set
	fetched, tried time.Time
	err            error
}

// verify reports whether the issuer signed the token, and whether a negative result is conclusive.
func (c *keyCache) verify(ctx context.Context, token *jose.JSONWebSignature) (valid, conclusive bool) {
	before := c.current()
	known, timeout := before.keys.Signed(token), fetchTimeout
	if known && time.Since(before.fetched) <= refreshAge {
		return true, true
	}
	if known {
		timeout = refreshWait
	} else if before.err == nil && !before.keys.Names(token) && !c.awaitInterval(ctx, time.Until(before.tried.Add(fetchInterval))) {
		return false, false
	}
	if flight := c.requestFetch(); flight != nil && (!known || before.err == nil) {
		select {
		case <-flight:
		case <-ctx.Done():
			return false, false
		case <-time.After(timeout):
			return known, false
		}
	}
	after := c.current()
	if after.keys != before.keys {
		known = after.keys.Signed(token)
	}
	return known, after.err == nil
}

// awaitInterval waits for d, unless too many tokens are already waiting (OIDC-5). It returns false if ctx is done first.
func (c *keyCache) awaitInterval(ctx context.Context, d time.Duration) bool {
	select {
	case c.waiting <- struct{}{}:
		defer func() { <-c.waiting }()
	default:
		return true
	}
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func (c *keyCache) current() fetchResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.last.fetched) > maxKeyAge {
		c.last.keys = nil
	}
	return c.last
}

// requestFetch starts a fetch if necessary and returns a channel that is closed when it ends. It returns nil within
// fetchInterval of the last attempt.
func (c *keyCache) requestFetch() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.flight == nil && time.Since(c.last.tried) >= fetchInterval {
		c.flight = make(chan struct{})
		c.wanted <- struct{}{}
	}
	return c.flight
}

func (c *keyCache) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wanted:
			fetchCtx, cancel := context.WithTimeout(ctx, fetchTimeout)
			keys, err := c.fetch(fetchCtx)
			cancel()
			if err == nil { // Problems reports errors, also those of keys in files
				health.Done(ctx, nil, time.Time{})
			}
			c.finishFetch(keys, err)
		}
	}
}

func (c *keyCache) finishFetch(keys *keyset.Set, err error) {
	if failed := c.current().err != nil; err != nil && !failed {
		c.log.Warn("the keys of an issuer cannot be fetched", "error", err)
	} else if err == nil && failed {
		c.log.Info("the keys of an issuer can be fetched again")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last.tried, c.last.err = time.Now(), err
	if err == nil {
		c.last.keys, c.last.fetched = keys, c.last.tried
	}
	close(c.flight)
	c.flight = nil
}

func (c *keyCache) problem() error {
	last := c.current()
	if last.err == nil {
		return nil
	}
	c.requestFetch()
	if last.keys == nil {
		return fmt.Errorf("%w (none of its tokens is accepted)", last.err)
	}
	return fmt.Errorf("%w (its known keys stay valid until %s)", last.err, last.fetched.Add(maxKeyAge).UTC().Format(time.RFC3339))
}
