package egress

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestCheckProxiedWaitsOnceForASilentResolver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := true
		d := New(Config{
			Interfaces: func() ([]net.Addr, error) { return nil, nil },
			Resolve: func(ctx context.Context, _, _ string) ([]netip.Addr, error) {
				if silent {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
			},
		})
		for _, want := range []time.Duration{lookupTimeout, briefLookupTimeout, briefLookupTimeout} {
			began := time.Now() // synctest's fake clock
			if err := d.CheckProxied(t.Context(), "registry.test"); err != nil || time.Since(began) != want {
				t.Errorf("got %v after %v, want nil after %v", err, time.Since(began), want)
			}
		}
		silent = false
		if err := d.CheckProxied(t.Context(), "registry.test"); !errors.Is(err, ErrForbidden) {
			t.Errorf("once the name resolves to loopback: %v", err)
		}
	})
}
