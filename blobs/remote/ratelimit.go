package remote

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	// defaultRetryAfter is the delay after a 429 response without Retry-After.
	defaultRetryAfter = 5 * time.Second
	// refillWait is how long pulls pause when none remain. Docker Hub does not say when more become available, but any
	// HEAD response shows that they have.
	refillWait = time.Minute
	// Bytes are charged in portions of a tenth of a second's allowance, up to maxPortion.
	maxPortion = 4 << 20
)

// limiter pairs limits with the Shared that tracks their use.
type limiter struct {
	shared Shared
	limits Limits
}

// waitForLimits blocks until every limiter allows cost. Limiters added by Limited come first, so that waiting for them
// does not hold a reservation in the shared one.
func (c *Client) waitForLimits(ctx context.Context, cost Cost) error {
	for i := len(c.limiters) - 1; i >= 0; i-- {
		cost.Limits, cost.Patience = c.limiters[i].limits, c.cfg.Patience
		if !cost.Request && cost.Limits.BytesPerSecond == 0 {
			continue
		}
		turn := c.limiters[i].shared.Reserve(ctx, cost)
		if i == 0 {
			c.updateBudget(turn.Budget)
		}
		if turn.Refused {
			rounded := (turn.Wait + time.Second - 1).Truncate(time.Second).String()
			return &Error{
				Kind:    ErrLimited,
				Wait:    turn.Wait,
				unsent:  true,
				Message: "request not sent: the request rate limit is exhausted for " + rounded,
			}
		}
		if turn.Wait > 0 {
			select {
			case <-time.After(turn.Wait):
			case <-ctx.Done():
			}
		}
	}
	return ctx.Err()
}

func (c *Client) updateBudget(b Budget) {
	b = c.Budget().merge(b)
	c.budget.Store(&b)
}

// recordRateLimit records a 429 status and headers such as "RateLimit-Remaining: 76;w=21600" (see
// docs.docker.com/docker-hub/usage/pulls).
func (c *Client) recordRateLimit(ctx context.Context, res *http.Response, r *request) {
	var b Budget
	limit, window, limited := parseRateLimit(res.Header.Get("Ratelimit-Limit"))
	if remaining, _, ok := parseRateLimit(res.Header.Get("Ratelimit-Remaining")); ok && limited {
		b = Budget{Limit: limit, Remaining: remaining, Window: window}
	}
	now, wait, exhausted := time.Now(), retryAfter(res.Header), b.Limit > 0 && b.Remaining == 0
	if exhausted {
		b.Refill = now.Add(cmp.Or(wait, min(refillWait, cmp.Or(window, refillWait))))
	}
	// The pull limit does not affect HEAD requests or blobs. Neither does a limit on lists, which Quay reports without
	// Retry-After. If that limit applies to all requests after all, the next request gets 429 too.
	limitsOneKind := (r.pull && exhausted) || (r.list && wait == 0)
	if res.StatusCode == http.StatusTooManyRequests && !limitsOneKind {
		b.Until = now.Add(cmp.Or(wait, defaultRetryAfter))
	}
	if b != (Budget{}) {
		c.updateBudget(b)
		c.cfg.Shared.Report(context.WithoutCancel(ctx), b)
	}
}

func parseRateLimit(header string) (n int64, window time.Duration, ok bool) {
	count, rest, _ := strings.Cut(header, ";")
	number, err := strconv.ParseUint(strings.TrimSpace(count), 10, 63)
	if w, err := strconv.ParseUint(strings.TrimPrefix(strings.TrimSpace(rest), "w="), 10, 31); err == nil {
		window = time.Duration(w) * time.Second
	}
	return int64(number), window, err == nil
}

// throttle returns a reader that obeys the bandwidth limits.
func (c *Client) throttle(ctx context.Context, r io.Reader) io.Reader {
	portion, limited := int64(maxPortion), false
	for _, l := range c.limiters {
		if rate := l.limits.BytesPerSecond; rate > 0 {
			portion, limited = min(portion, max(rate/10, 1)), true
		}
	}
	if !limited {
		return r
	}
	return &throttledReader{r: r, portion: portion, charge: func(n int64) error { return c.waitForLimits(ctx, Cost{Bytes: n}) }}
}

// throttledReader charges for the bytes that it has read, after each portion and at the end.
type throttledReader struct {
	r                  io.Reader
	portion, uncharged int64
	charge             func(int64) error
}

func (r *throttledReader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p[:min(int64(len(p)), r.portion-r.uncharged)])
	r.uncharged += int64(n)
	if r.uncharged == r.portion || (r.uncharged > 0 && err != nil) {
		err, r.uncharged = cmp.Or(r.charge(r.uncharged), err), 0
	}
	return n, err
}
