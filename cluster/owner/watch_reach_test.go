package owner

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyALastingOutageOfThisNodeMakesItUnready(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down, peerDown atomic.Bool
		objects := newWeakStore(false, false)
		mustBootstrap(t, objects.open(newLocation("here")), "one")
		store := Store{Objects: objects, Heard: func(error) {}, NoBucket: func(error) bool { return false }}
		store.Follow = func() (changed, missing bool, err error) {
			if down.Load() {
				err = errors.New("no route")
			}
			return false, false, err
		}
		w := NewWatch(store, Cluster{
			Ours:   func() ([]string, error) { return []string{"one"}, nil },
			Layers: func(context.Context) ([]Layer, error) { return nil, nil },
			Others: func(context.Context, []string) []Sight {
				if peerDown.Load() {
					return []Sight{{}, {Silent: true}}
				}
				return []Sight{{}, {owner: "one"}}
			},
		}, slog.New(slog.DiscardHandler))
		go func() { _ = w.Run(t.Context()) }() // Run returns no error, and synctest waits for it.

		for _, step := range []struct {
			name                  string
			length                time.Duration
			down, peerDown, ready bool
		}{
			{"an outage for all nodes", 5 * time.Minute, true, true, true},
			{"a peer recovers first", 20 * time.Second, true, false, true},
			{"no outage", 5 * time.Second, false, false, true},
			{"a short outage", 20 * time.Second, true, false, true},
			{"it lasts", 20 * time.Second, true, false, false},
			{"a short recovery", 10 * time.Second, false, false, false},
			{"it returns", 10 * time.Second, true, false, false},
			{"it spreads to all nodes", 20 * time.Second, true, true, true},
			{"only the peer recovers", time.Minute, true, false, false},
			{"it ends", 20 * time.Second, false, false, true},
		} {
			down.Store(step.down)
			peerDown.Store(step.peerDown)
			<-time.After(step.length)
			if err := w.Ready(t.Context()); (err == nil) != step.ready {
				t.Fatalf("%s: got %v", step.name, err)
			}
		}
	})
}
