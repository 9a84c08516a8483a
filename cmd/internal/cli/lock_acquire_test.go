package cli

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
)

func TestALostLockIsNoticedWhenItExpires(t *testing.T) {
	const ttl, left = 30 * time.Second, 21 * time.Second // acquiring the lock took 9 s
	unavailable := connect.NewError(connect.CodeUnavailable, errors.New("no quorum"))
	for name, c := range map[string]struct {
		renew     func(ctx context.Context, elapsed time.Duration) error
		lostAfter time.Duration // 0 means never
	}{
		"renewals fail": {func(context.Context, time.Duration) error { return unavailable }, left},
		"a renewal hangs": {func(ctx context.Context, _ time.Duration) error {
			<-ctx.Done()
			return ctx.Err()
		}, left},
		"another holder has the lock": {func(context.Context, time.Duration) error {
			return connect.NewError(connect.CodeAborted, errors.New("held"))
		}, time.Second},
		"an outage ends just in time": {func(_ context.Context, elapsed time.Duration) error {
			if elapsed <= left-time.Second {
				return unavailable
			}
			return nil
		}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			began := time.Now()
			err := keepLock(ctx, ttl, began.Add(left), func(ctx context.Context) error { return c.renew(ctx, time.Since(began)) })
			var got time.Duration
			if errors.Is(err, errLockLost) {
				got = time.Since(began)
			}
			if got != c.lostAfter {
				t.Errorf("%s: the lock was lost after %v (%v), want %v", name, got, err, c.lostAfter)
			}
		})
	}
}
