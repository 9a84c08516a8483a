package server

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/api"
)

type readyNode struct{}

func (readyNode) Ready(context.Context) error { return nil }
func (readyNode) Started() bool               { return true }
func (readyNode) DebugState() any             { return nil }

// A single voter can become the leader before its listener is open.
func TestANodeIsAnnouncedOnlyOnceItListens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		health, err := api.NewHealth(api.HealthConfig{Node: readyNode{}})
		if err != nil {
			t.Fatal(err)
		}
		announced, url := "", "http://localhost:5000"
		l := &listener{health: health, log: slog.New(slog.DiscardHandler), onReady: func(url string) { announced = url }}
		time.AfterFunc(time.Second, func() { l.url.Store(&url) })
		if err := l.announceReady(t.Context()); err != nil || announced != url {
			t.Errorf("announced %q, %v", announced, err)
		}
	})
}
