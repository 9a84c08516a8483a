package owner

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestASlowFirstElectionFailsNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects, elected := newWeakStore(false, false), make(chan struct{})
		mustBootstrap(t, objects.open(newLocation("here")), "one")
		store := Store{Objects: objects, Heard: func(error) {}, NoBucket: func(error) bool { return false }, Refused: func() error { return nil }}
		w := NewWatch(store, Cluster{
			Ours: func() ([]string, error) { return []string{"one"}, nil },
			Layers: func(ctx context.Context) ([]Layer, error) {
				select {
				case <-elected:
					return nil, nil
				case <-ctx.Done():
					return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no leader")
				}
			},
		}, slog.New(slog.DiscardHandler))
		go func() { _ = w.Run(t.Context()) }() // Run returns no error, and synctest waits for it.

		<-w.Looked()
		if w.Ready(t.Context()) == nil {
			t.Error("the node is ready although it admits no layers yet")
		}
		time.AfterFunc(retryInterval/2, func() { close(elected) })
		if err := w.Admit(t.Context()); err != nil {
			t.Errorf("a request at the end of the election: %v", err)
		}
		if err := w.Ready(t.Context()); err != nil {
			t.Errorf("after the election: %v", err)
		}
	})
}

// markedDirectory returns a store of the cluster "one". A test replaces its directory by raising generation.
func markedDirectory(t *testing.T, generation *uint64) Store {
	objects := newWeakStore(false, false)
	mustBootstrap(t, objects.open(newLocation("here")), "one")
	return Store{
		Objects: objects, Heard: func(error) {}, NoBucket: func(error) bool { return false }, Refused: func() error { return nil },
		Follow:     func() (changed, missing bool, err error) { return false, false, nil },
		Generation: func() uint64 { return *generation },
	}
}

func TestADirectoryThatDisappearsAfterItsCreationIsNotAccepted(t *testing.T) {
	var generation uint64
	store, isMissing := markedDirectory(t, &generation), false
	store.Follow = func() (changed, missing bool, err error) { return false, isMissing, nil }
	store.Make = func() error {
		generation += 2
		return nil
	}
	w := NewWatch(store, Cluster{
		Ours:   func() ([]string, error) { return []string{"one"}, nil },
		Layers: func(context.Context) ([]Layer, error) { return nil, nil },
	}, slog.New(slog.DiscardHandler))
	if err := w.Look(t.Context()); err != nil {
		t.Fatal(err)
	}
	generation, isMissing = 1, true
	if look, admit := w.Look(t.Context()), w.Admit(t.Context()); look == nil || admit == nil {
		t.Errorf("check: %v, request: %v", look, admit)
	}
}

func TestTheNewestLayerIsLookedUpAgainInAReplacedDirectory(t *testing.T) {
	var generation uint64
	store, layers := markedDirectory(t, &generation), mem.New(0)
	store.Blobs = layers
	newest := Layer{key: blobs.TestKey("newest"), size: 1}
	if err := layers.PutKey(t.Context(), newest.key, newest.size, strings.NewReader("1")); err != nil {
		t.Fatal(err)
	}
	w := NewWatch(store, Cluster{
		Ours:   func() ([]string, error) { return []string{"one"}, nil },
		Layers: func(context.Context) ([]Layer, error) { return []Layer{newest}, nil },
		Others: func(context.Context, []string) []Sight {
			return []Sight{{Leads: true, owner: "one", sizes: []int64{1}}}
		},
	}, slog.New(slog.DiscardHandler))
	if err := errors.Join(w.Look(t.Context()), w.Admit(t.Context()), layers.Delete(t.Context(), newest.key)); err != nil {
		t.Fatal(err)
	}
	generation++ // An older copy is now mounted.
	if err := w.Look(t.Context()); err != nil || w.Admit(t.Context()) == nil {
		t.Errorf("the older copy is not rejected; the check returned %v", err)
	}
}

func TestADirectoryThatAppearsInPlaceOfAMissingOneIsChecked(t *testing.T) {
	for cluster, isAdmitted := range map[string]bool{"one": true, "another": false} {
		var generation uint64
		store := markedDirectory(t, &generation)
		store.Follow = func() (changed, missing bool, err error) { return false, generation == 0, nil }
		store.Make = func() error { // It finds the directory of the cluster "one".
			generation++
			return nil
		}
		w := NewWatch(store, Cluster{
			Ours:   func() ([]string, error) { return []string{cluster}, nil },
			Layers: func(context.Context) ([]Layer, error) { return nil, nil },
			Others: func(context.Context, []string) []Sight {
				if generation == 0 {
					return nil
				}
				return []Sight{{owner: cluster}}
			},
		}, slog.New(slog.DiscardHandler))
		if err := w.Look(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := w.Admit(t.Context()); (err == nil) != isAdmitted {
			t.Errorf("cluster %s: got %v", cluster, err)
		}
	}
}

func TestAReplacedDirectoryAdmitsNothingUntilItIsChecked(t *testing.T) {
	var generation uint64
	var w *Watch
	w = NewWatch(markedDirectory(t, &generation), Cluster{
		Ours: func() ([]string, error) { return []string{"one"}, nil },
		Layers: func(ctx context.Context) ([]Layer, error) {
			if generation > 0 && w.Admit(ctx) == nil {
				t.Error("a push was admitted during the check")
			}
			return nil, nil
		},
	}, slog.New(slog.DiscardHandler))
	for generation = range uint64(2) {
		if err := errors.Join(w.Look(t.Context()), w.Admit(t.Context())); err != nil {
			t.Errorf("after the check: %v", err)
		}
	}
}

func TestADirectoryThatIsReplacedWhileAProblemEndsIsChecked(t *testing.T) {
	var generation uint64
	w := NewWatch(markedDirectory(t, &generation), Cluster{
		Ours: func() ([]string, error) { return []string{"one"}, nil },
		Layers: func(context.Context) ([]Layer, error) {
			generation++
			return nil, nil
		},
	}, slog.New(slog.DiscardHandler))
	w.setResult(checkResult{problem: "the directory is missing", directory: w.store.Load().directory()})
	if err := w.Look(t.Context()); err != nil || w.Problem() != "" {
		t.Fatalf("the check returned %v, with the problem %q", err, w.Problem())
	}
	if w.Admit(t.Context()) == nil {
		t.Error("a push was admitted into the unchecked directory")
	}
}

func TestAStoreThatCannotBeListedAcceptsOnlyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects, listErr := newWeakStore(false, false), errors.New("slow down")
		mustBootstrap(t, objects.open(newLocation("here")), "one")
		w := NewWatch(Store{Objects: objects, Place: "here", Heard: func(error) {}, NoBucket: func(error) bool { return false }}, Cluster{
			Ours:   func() ([]string, error) { return []string{"one"}, nil },
			Layers: func(context.Context) ([]Layer, error) { return nil, nil },
			LastWrite: func(ctx context.Context) (string, uint64, error) {
				<-time.After(peerGracePeriod)
				return "here", 1, errors.Join(listErr, ctx.Err())
			},
		}, slog.New(slog.DiscardHandler))
		ctx := t.Context()
		if err := w.Look(ctx); !errors.Is(err, listErr) {
			t.Fatalf("the check returned %v", err)
		}
		if read, write, lost := w.Admit(ctx), w.AdmitWrite(ctx), w.Elsewhere(ctx, "key", 1); read != nil || write == nil || lost == nil {
			t.Errorf("read: %v, write: %v, mark as lost: %v", read, write, lost)
		}
		listErr = nil
		if err := errors.Join(w.Look(ctx), w.AdmitWrite(ctx)); err != nil {
			t.Errorf("after a slow listing: %v", err)
		}
	})
}

func TestACopyAtThePathOfASharedDirectoryIsRejected(t *testing.T) {
	objects, layers := newWeakStore(false, false), mem.New(0)
	mustBootstrap(t, objects.open(newLocation("here")), "one")
	store := Store{Blobs: layers, Keys: layers, Objects: objects, Heard: func(error) {}, NoBucket: func(error) bool { return false }}
	store.Place = "dir"
	var generation uint64
	store.Follow = func() (changed, missing bool, err error) {
		generation++
		return true, false, nil
	}
	store.Generation = func() uint64 { return generation }
	var others []Sight
	w := NewWatch(store, Cluster{
		Ours:    func() ([]string, error) { return []string{"one"}, nil },
		Layers:  func(context.Context) ([]Layer, error) { return nil, nil },
		Others:  func(context.Context, []string) []Sight { return others },
		Writers: func(context.Context) []Sight { return nil },
	}, slog.New(slog.DiscardHandler))
	sees, lacks := Sight{store: "dir", owner: "one", sizes: []int64{1}}, Sight{store: "dir", owner: "one", sizes: []int64{-1}}
	silent, failing := Sight{Silent: true}, Sight{}
	for i, step := range []struct {
		others []Sight
		isCopy bool
	}{
		{[]Sight{silent}, false}, {[]Sight{lacks, silent}, true}, {[]Sight{silent}, true}, {[]Sight{failing}, true},
		{[]Sight{lacks, sees}, false}, {[]Sight{lacks}, true},
	} {
		others = step.others
		w.Look(t.Context())
		if err := w.AdmitWrite(t.Context()); (err != nil) != step.isCopy {
			t.Errorf("step %d: got %v", i, err)
		}
	}
}

func TestACopyStaysRejectedWhileTheOriginalFails(t *testing.T) {
	objects, layers := newWeakStore(false, false), mem.New(0)
	mustBootstrap(t, objects.open(newLocation("here")), "one")
	store := Store{Place: "copy", Blobs: layers, Keys: layers, Objects: objects, Heard: func(error) {}}
	store.NoBucket = func(error) bool { return false }
	var peer Sight
	w := NewWatch(store, Cluster{
		Ours:      func() ([]string, error) { return []string{"one"}, nil },
		Layers:    func(context.Context) ([]Layer, error) { return nil, nil },
		Others:    func(context.Context, []string) []Sight { return []Sight{peer} },
		Writers:   func(context.Context) []Sight { return nil },
		LastWrite: func(context.Context) (string, uint64, error) { return "original", 1, nil },
		Expected:  func(context.Context, func(*meta.View, string) error) error { return nil },
	}, slog.New(slog.DiscardHandler))
	for _, peer = range []Sight{{store: "original", owner: "one", sizes: []int64{-1}}, {}} {
		w.Look(t.Context())
		if w.AdmitWrite(t.Context()) == nil {
			t.Errorf("the copy is accepted after the response %+v", peer)
		}
	}
}
