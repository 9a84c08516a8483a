package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// twoSnapshots returns an archive with snapshots at indexes 4 and 8, and segments that end at 4, 6, 8, 10 and 12.
func twoSnapshots(t *testing.T) *archived {
	a := newArchived(t)
	for i := range 5 {
		a.grow(2)
		if a.ship(); i == 0 || i == 2 {
			a.save()
		}
	}
	return a
}

// newestFrom loads the first snapshot up to a target, and then the newest state. It counts the stores used.
func (a *archived) newestFrom(ctx context.Context, to Target, room func() error) (_ *Newest, stores int, err error) {
	a.t.Helper()
	s, err := OpenBucket(a.t.Context(), a.archive, Selector{Incarnation: 1, MaxIndex: 4})
	if err != nil {
		a.t.Fatal(err)
	}
	have, _, err := loadInto(a.t, s, to)
	if err != nil {
		a.t.Fatal(err)
	}
	found, err := LoadNewest(ctx, s, have, func() (*kv.Store, error) {
		stores++
		store, err := kv.Open("db", kv.Options{Memory: kv.NewMemory(), Room: room})
		if err == nil {
			a.t.Cleanup(func() { _ = store.Close() })
		}
		return store, err
	}, nil)
	return found, stores, err
}

func TestLoadNewestFindsStateAndReportsDamage(t *testing.T) {
	second := fmt.Sprintf("%s%020d-%032d/", fullFolder("c0", 1), 8, 8)
	through := func(last uint64) string { return logFolder("c0", 1) + segmentName(last-1, last) }
	for _, c := range []struct {
		name  string
		lost  []string
		junk  string
		then  func(*archived)
		index uint64
		doubt error
	}{
		{name: "all is there", index: 12},
		{name: "a gap before the last snapshot", lost: []string{through(6)}, index: 12},
		{name: "the log stands in for a snapshot", lost: []string{second + chunkName(0)}, index: 12},
		{name: "no log", lost: []string{through(6), through(8), through(10), through(12)}, index: 8},
		{name: "a gap behind the last snapshot", lost: []string{through(10)}, index: 8, doubt: ErrGap},
		{name: "a damaged segment", lost: []string{through(12)}, junk: through(12), index: 10, doubt: ErrTruncated},
		{name: "the log ends before a damaged snapshot", lost: []string{second + manifestName, through(8), through(10), through(12)}, index: 6, doubt: ErrMissing},
		{name: "nothing newer can be read", lost: []string{second + chunkName(0), through(6)}, index: 4, doubt: ErrMissing},
		{name: "a segment of another history", lost: []string{through(12)}, index: 10, doubt: ErrAltered, then: func(a *archived) {
			s := segmentOf(a.log, 10, 12)
			s.Chain = strings.Repeat("ab", 32)
			putSegment(a.t, a.archive, s)
		}},
		{name: "recovered, without a snapshot", junk: logFolder("c0", 2) + segmentName(13, 14), index: 12, doubt: ErrNoSnapshot},
		{name: "recovered from a node that was behind", index: 3, then: func(a *archived) {
			r := newRecorder(a.t)
			r.apply(&metav1.Command{Kind: &metav1.Command_RaiseIncarnation{RaiseIncarnation: &metav1.RaiseIncarnation{Incarnation: 2, NodeId: "n1"}}})
			a.hashes[3] = r.view().Hash()
			if _, err := write(a.t.Context(), r.view(), "v1", &bucketSink{archive: a.archive, folder: fmt.Sprintf("%s%020d-x/", fullFolder("c0", 2), 3)}, nil); err != nil {
				a.t.Fatal(err)
			}
		}},
		{name: "another cluster", junk: logFolder("c1", 2) + segmentName(13, 14), index: 12},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := twoSnapshots(t)
			err := a.archive.Delete(t.Context(), c.lost...)
			if c.junk != "" {
				err = errors.Join(err, a.archive.Put(t.Context(), c.junk, bytes.Repeat([]byte("junk"), 100)))
			}
			if err != nil {
				t.Fatal(err)
			}
			if c.then != nil {
				c.then(a)
			}
			found, _, err := a.newestFrom(t.Context(), Target{Index: 4}, nil)
			if err != nil {
				t.Fatal(err)
			}
			if found.Index != c.index || !errors.Is(found.Doubt, c.doubt) || (found.Store == nil) != (c.index == 4) {
				t.Fatalf("got index %d in store %p, in doubt by %v; expected %d, %v", found.Index, found.Store, found.Doubt, c.index, c.doubt)
			}
			if found.Store == nil {
				return
			}
			state, err := meta.Open(found.Store)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = state.Close() }()
			if _, hash := state.Hash(); !bytes.Equal(hash, a.hashes[c.index]) {
				t.Error("the store holds another state")
			}
		})
	}
}

func TestLoadNewestReusesLoadedState(t *testing.T) {
	found, stores, err := twoSnapshots(t).newestFrom(t.Context(), Target{}, nil)
	if err != nil || stores != 0 || found.Index != 12 || found.Doubt != nil {
		t.Errorf("got %+v by %d stores, %v", found, stores, err)
	}
}

func TestLoadNewestFailsOnFullDiskOrCancellation(t *testing.T) {
	a := twoSnapshots(t)
	if _, _, err := a.newestFrom(t.Context(), Target{Index: 4}, func() error { return syscall.ENOSPC }); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("with a full disk: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := a.newestFrom(ctx, Target{Index: 4}, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("interrupted: %v", err)
	}
}
