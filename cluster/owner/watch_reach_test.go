package owner

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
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

func TestANodeThatAloneCannotWriteBecomesUnready(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := newWeakStore(false, false)
		mustBootstrap(t, objects.open(newLocation("here")), "one")
		var denied, peerDenied atomic.Bool
		errorIf := func(isDenied *atomic.Bool) error {
			if isDenied.Load() {
				return errors.New("access denied")
			}
			return nil
		}
		store := Store{Objects: objects, Heard: func(error) {}, NoBucket: func(error) bool { return false }}
		cluster := Cluster{
			Ours:   func() ([]string, error) { return []string{"one"}, nil },
			Layers: func(context.Context) ([]Layer, error) { return nil, nil },
		}
		store.TryWrite = func(context.Context) error { return errorIf(&peerDenied) }
		peer := NewWatch(store, cluster, slog.New(slog.DiscardHandler)) // It is idle, and notices no problem by itself.
		store.WriteErr = func() error { return errorIf(&denied) }
		cluster.Writers = func(ctx context.Context) []Sight {
			response, _ := peer.Service().Look(ctx, &clusterv1.LookRequest{TestWrite: true})
			return []Sight{{owner: response.GetOwner(), writable: response.GetWritable()}}
		}
		w := NewWatch(store, cluster, slog.New(slog.DiscardHandler))
		go func() { _ = w.Run(t.Context()) }() // Run returns no error, and synctest waits for it.

		for _, step := range []struct {
			name                      string
			denied, peerDenied, ready bool
		}{
			{"no node can write", true, true, true},
			{"only the peer can write", true, false, false},
			{"it spreads to all nodes", true, true, true},
			{"only the peer recovers", true, false, false},
			{"it ends", false, false, true},
		} {
			denied.Store(step.denied)
			peerDenied.Store(step.peerDenied)
			<-time.After(time.Minute)
			if err := w.Ready(t.Context()); (err == nil) != step.ready {
				t.Fatalf("%s: got %v", step.name, err)
			}
		}
	})
}

func TestAHangingMountMakesTheNodeUnready(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := newWeakStore(false, false)
		mustBootstrap(t, objects.open(newLocation("here")), "one")
		began := time.Now()
		store := Store{Objects: objects, Heard: func(error) {}, NoBucket: func(error) bool { return false }}
		store.Follow = func() (changed, missing bool, err error) {
			if time.Since(began) > time.Second {
				<-time.After(time.Minute - time.Since(began))
			}
			return false, false, nil
		}
		w := NewWatch(store, Cluster{
			Ours:   func() ([]string, error) { return []string{"one"}, nil },
			Layers: func(context.Context) ([]Layer, error) { return nil, nil },
			Others: func(context.Context, []string) []Sight { return []Sight{{owner: "one"}} },
		}, slog.New(slog.DiscardHandler))
		go func() { _ = w.Run(t.Context()) }() // Run returns no error, and synctest waits for it.

		for _, works := range []bool{false, true} {
			<-time.After(50 * time.Second)
			ready, admit := w.Ready(t.Context()), w.Admit(t.Context())
			if (ready == nil) != works || (admit == nil) != works {
				t.Errorf("after %v: Ready returns %v, and Admit %v", time.Since(began), ready, admit)
			}
		}
	})
}
