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
	// limitedWait is the pause after a 429 that names none.
	limitedWait = 5 * time.Second
	// refillWait is the pause of pulls when none remain. Docker Hub does not say when one comes back; any HEAD tells that it has.
	refillWait = time.Minute
	// Bytes are booked in portions of a tenth of a second's worth, and of at most so many.
	maxPortion = 4 << 20
)

// pace is limits, and who keeps count for them.
type pace struct {
	shared Shared
	limits Limits
}

// spend waits until every pace allows a cost. The client's own come first, so that their wait holds no turn of others.
func (c *Client) spend(ctx context.Context, cost Cost) error {
	for i := len(c.paces) - 1; i >= 0; i-- {
		cost.Limits, cost.Patience = c.paces[i].limits, c.cfg.Patience
		if !cost.Request && cost.Limits.BytesPerSecond == 0 {
			continue
		}
		turn := c.paces[i].shared.Reserve(ctx, cost)
		if i == 0 {
			c.note(turn.Budget)
		}
		if turn.Refused {
			return &Error{Kind: ErrLimited, Wait: turn.Wait, Message: "request not sent: the request rate limit is exhausted for " + (turn.Wait + time.Second - 1).Truncate(time.Second).String()}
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

func (c *Client) note(b Budget) {
	b = c.Budget().with(b)
	c.budget.Store(&b)
}

// hear reads "RateLimit-Remaining: 76;w=21600" and its like (docs.docker.com/docker-hub/usage/pulls), and a 429.
func (c *Client) hear(ctx context.Context, res *http.Response, pull bool) {
	var b Budget
	limit, window, limited := quota(res.Header.Get("Ratelimit-Limit"))
	if remaining, _, ok := quota(res.Header.Get("Ratelimit-Remaining")); ok && limited {
		b = Budget{Limit: limit, Remaining: remaining, Window: window}
	}
	now, wait, spent := time.Now(), retryAfter(res.Header), b.Limit > 0 && b.Remaining == 0
	if spent {
		b.Refill = now.Add(cmp.Or(wait, min(refillWait, cmp.Or(window, refillWait))))
	}
	if res.StatusCode == http.StatusTooManyRequests && (!pull || !spent) { // the limit on pulls leaves HEADs and blobs free
		b.Until = now.Add(cmp.Or(wait, limitedWait))
	}
	if b != (Budget{}) {
		c.note(b)
		c.cfg.Shared.Report(context.WithoutCancel(ctx), b)
	}
}

func quota(header string) (n int64, window time.Duration, ok bool) {
	count, rest, _ := strings.Cut(header, ";")
	number, err := strconv.ParseUint(strings.TrimSpace(count), 10, 63)
	if w, err := strconv.ParseUint(strings.TrimPrefix(strings.TrimSpace(rest), "w="), 10, 31); err == nil {
		window = time.Duration(w) * time.Second
	}
	return int64(number), window, err == nil
}

// paced reads no faster than the limits allow.
func (c *Client) paced(ctx context.Context, r io.Reader) io.Reader {
	portion, limited := int64(maxPortion), false
	for _, p := range c.paces {
		if rate := p.limits.BytesPerSecond; rate > 0 {
			portion, limited = min(portion, max(rate/10, 1)), true
		}
	}
	if !limited {
		return r
	}
	return &pacedReader{r: r, portion: portion, pay: func(n int64) error { return c.spend(ctx, Cost{Bytes: n}) }}
}

// pacedReader pays for what it has read: after each portion, and at the end.
type pacedReader struct {
	r             io.Reader
	portion, owed int64
	pay           func(int64) error
}

func (r *pacedReader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p[:min(int64(len(p)), r.portion-r.owed)])
	if r.owed += int64(n); r.owed == r.portion || r.owed > 0 && err != nil {
		err, r.owed = cmp.Or(r.pay(r.owed), err), 0
	}
	return n, err
}
