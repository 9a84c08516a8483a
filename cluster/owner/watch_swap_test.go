package owner

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// swapTo runs a Watch of a valid bucket, and swaps to next just after a check. The other member still uses the bucket. Reading
// the last write of next takes listingTakes.
func swapTo(t *testing.T, next Store, listingTakes time.Duration) *Watch {
	bucket, layers := markedDirectory(t, new(uint64)), mem.New(0)
	bucket.Place, bucket.Follow, bucket.Generation = "old", nil, nil
	next.Place, next.Blobs, next.Keys = "new", layers, layers
	var w *Watch
	w = NewWatch(bucket, Cluster{
		Ours:   func() ([]string, error) { return []string{"one"}, nil },
		Layers: func(context.Context) ([]Layer, error) { return nil, nil },
		Others: func(_ context.Context, keys []string) []Sight {
			return []Sight{{store: "old", owner: "one", sizes: allMissing(keys)}}
		},
		Writers: func(context.Context) []Sight { return nil },
		LastWrite: func(ctx context.Context) (string, uint64, error) {
			place := w.store.Load().Place
			if place == next.Place && !pace.Sleep(ctx, listingTakes) {
				return "", 0, ctx.Err()
			}
			return place, 1, nil
		},
	}, slog.New(slog.DiscardHandler))
	go func() { _ = w.Run(t.Context()) }() // Run returns no error, and synctest waits for it.
	<-time.After(bucketInterval)
	synctest.Wait()
	if err := w.AdmitWrite(t.Context()); err != nil {
		t.Fatalf("before the swap: %v", err)
	}
	w.SetStore(next)
	return w
}

func TestRequestsWaitForTheCheckAfterASwap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const listingTakes = 100 * time.Millisecond
		var generation uint64
		w := swapTo(t, markedDirectory(t, &generation), listingTakes)
		began := time.Now()
		if err := w.AdmitWrite(t.Context()); err != nil || time.Since(began) != listingTakes {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
		synctest.Wait()
		generation++
		if w.Admit(t.Context()) == nil {
			t.Error("a request was admitted into a replaced directory")
		}
	})
}

func TestASlowListingAfterASwapFailsNoPull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := swapTo(t, markedDirectory(t, new(uint64)), 2*firstCheckTimeout)
		if read, write := w.Admit(t.Context()), w.AdmitWrite(t.Context()); read != nil || write == nil {
			t.Errorf("read: %v, write: %v", read, write)
		}
	})
}

func TestAProblemOfTheOldStoreDoesNotBlockASlowNewStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := swapTo(t, markedDirectory(t, new(uint64)), 2*firstCheckTimeout)
		w.setResult(checkResult{problem: "the old store is not mounted", directory: w.lastResult.Load().directory})
		if err := w.Admit(t.Context()); err != nil {
			t.Errorf("a pull: %v", err)
		}
		<-time.After(checkTimeout)
		if err := w.AdmitWrite(t.Context()); err != nil {
			t.Errorf("a push after the listing: %v", err)
		}
	})
}

func TestASwapDuringTheFirstCheckFailsNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const checkTakes = 100 * time.Millisecond
		w := NewWatch(markedDirectory(t, new(uint64)), Cluster{
			Ours: func() ([]string, error) { return []string{"one"}, nil },
			Layers: func(context.Context) ([]Layer, error) {
				<-time.After(checkTakes)
				return nil, nil
			},
		}, slog.New(slog.DiscardHandler))
		go func() { _ = w.Run(t.Context()) }() // Run returns no error, and synctest waits for it.
		next := markedDirectory(t, new(uint64))
		time.AfterFunc(checkTakes/2, func() { w.SetStore(next) })
		if err := w.Admit(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestASwapToAnEmptyMountPointAdmitsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		empty := markedDirectory(t, new(uint64))
		empty.Objects = newWeakStore(false, false)
		w := swapTo(t, empty, 0)
		if err := w.AdmitWrite(t.Context()); err == nil || w.Problem() == "" {
			t.Errorf("got %v, with the problem %q", err, w.Problem())
		}
	})
}

func TestASwapToAMissingBucketIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := swapTo(t, Store{Objects: newWeakStore(false, false), Heard: func(error) {}, NoBucket: func(error) bool { return true }}, 0)
		sight, err := w.observe(t.Context(), w.store.Load(), nil)
		if err != nil || !sight.missing {
			t.Errorf("the bucket does not count as missing; the error is %v", err)
		}
		if err := w.Admit(t.Context()); err == nil || w.Problem() == "" {
			t.Errorf("got %v, with the problem %q", err, w.Problem())
		}
	})
}

func TestOnlyTheFirstRequestsWaitForAStoreThatFailsAfterASwap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failing, denied := markedDirectory(t, new(uint64)), errors.New("access denied")
		failing.Follow = func() (changed, missing bool, err error) { return false, false, denied }
		failing.Refused = func() error { return denied }
		w := swapTo(t, failing, 0)
		began := time.Now()
		for range 2 {
			if err := w.Admit(t.Context()); !errors.Is(err, denied) || time.Since(began) != swapTimeout {
				t.Errorf("got %v after %v", err, time.Since(began))
			}
		}
	})
}
