package api

import (
	"context"
	"errors"
	"net/http"
	"testing"
)

func TestReadinessForPulls(t *testing.T) {
	yes, no := func() bool { return true }, func() bool { return false }
	for name, c := range map[string]struct {
		unready, draining, want bool
		servesPulls             func() bool
		store                   error
	}{
		"ready":                 {want: true},
		"unready standby":       {unready: true},
		"cut off":               {unready: true, servesPulls: yes, want: true},
		"cut off for too long":  {unready: true, servesPulls: no},
		"with the wrong store":  {unready: true, servesPulls: yes, store: errors.New("wrong")},
		"cut off, but stopping": {unready: true, servesPulls: yes, draining: true},
	} {
		node := &fakeNode{}
		if c.unready {
			node.unready.Store(new("no quorum"))
		}
		store := Check{Name: "store", Run: func(context.Context) error { return c.store }}
		health, err := NewHealth(HealthConfig{Node: node, ServesPulls: c.servesPulls, Checks: []Check{store}})
		if err != nil {
			t.Fatal(err)
		}
		r := start(t, ok, func(c *Config) { c.Health = health })
		if c.draining {
			health.Drain()
		}
		for _, addr := range []string{r.registry.String(), r.debug.String()} {
			for path, ready := range map[string]bool{"/readyz": !c.unready, "/readyz/pulls": c.want} {
				want := http.StatusServiceUnavailable
				if ready {
					want = http.StatusOK
				}
				if res, body := get(t, client(t, nil), "http://"+addr+path); res.StatusCode != want {
					t.Errorf("%s: %s: %d %s", name, path, res.StatusCode, body)
				}
			}
		}
	}
}
