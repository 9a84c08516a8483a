package blobstest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

func testArchive(t *testing.T, f Fixture) {
	if notRun(t, f.Archives == nil, "the store has no archive with conditional writes") {
		return
	}
	ctx := testContext(t)
	a, b := f.Archives[0], f.Archives[len(f.Archives)-1]
	const name = "pontoon-backup/one/full/rows-00000.zst"
	if _, err := a.Get(ctx, name); !errors.Is(err, blobs.ErrNotFound) {
		t.Errorf("Get of an absent object: %v, want ErrNotFound", err)
	}
	if err := a.Delete(ctx, name); err != nil {
		t.Errorf("Delete of an absent object: %v", err)
	}
	for _, size := range []int64{0, 1, 8<<20 + 1, blobs.MaxArchived} {
		body := Bytes(size)
		if err := a.Put(ctx, name, body); err != nil {
			t.Fatalf("Put of %d bytes: %v", size, err)
		}
		if err := b.Put(ctx, name, []byte("other")); !errors.Is(err, blobs.ErrExists) {
			t.Errorf("Put of what is there: %v, want ErrExists", err)
		}
		if got, err := b.Get(ctx, name); err != nil || !bytes.Equal(got, body) {
			t.Fatalf("Get of %d bytes = %d bytes, %v", size, len(got), err)
		}
		if err := b.Delete(ctx, name, name+".not"); err != nil {
			t.Fatalf("Delete: %v", err)
		}
		if _, err := a.Get(ctx, name); !errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("Get of a deleted object: %v, want ErrNotFound", err)
		}
	}
	if err := a.Put(ctx, name, Bytes(blobs.MaxArchived+1)); err == nil {
		t.Error("an object over 16 MiB is no error")
	}
	invalidNames := []string{"", "e1/upload/attempt", "../pontoon-backup/x", "pontoon-backup/.x", "pontoon-backup//x", "_objects/x-y"}
	for _, invalid := range invalidNames {
		if err := a.Put(ctx, invalid, nil); err == nil {
			t.Errorf("Put of %q is no error", invalid)
		}
		if _, err := a.Get(ctx, invalid); err == nil || errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("Get of %q: %v, want an invalid name error", invalid, err)
		}
		if err := a.Delete(ctx, invalid); err == nil {
			t.Errorf("Delete of %q is no error", invalid)
		}
	}
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	if err := a.Put(canceled, name, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("Put with an ended context: %v", err)
	}
}

func testArchiveOrder(t *testing.T, f Fixture) {
	if notRun(t, f.Archives == nil, "the store has no archive with conditional writes") {
		return
	}
	ctx := testContext(t)
	a, b := f.Archives[0], f.Archives[len(f.Archives)-1]
	// Dashes and dots sort before a slash and digits after it, so name order differs from the order of a directory walk.
	all := []string{
		"pontoon-backup-x/a", "pontoon-backup/a-b/x", "pontoon-backup/a.b", "pontoon-backup/a/x", "pontoon-backup/a/y/z",
		"pontoon-backup/a0", "pontoon-backup/b/x",
	}
	if f.ListsByDirectory {
		all[0], all[1], all[2] = "pontoon-audit/a", "pontoon-backup/a/v", "pontoon-backup/a/w"
	}
	inDirectory := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !strings.HasPrefix(name, "pontoon-backup/a/") })
	for _, n := range []int{3, 0, 6, 2, 5, 1, 4} {
		if err := a.Put(ctx, all[n], []byte(all[n])); err != nil {
			t.Fatal(err)
		}
	}
	for prefix, want := range map[string][]string{
		"":                     all,
		"pontoon-backup/":      all[1:],
		"pontoon-backup/a/":    inDirectory,
		"pontoon-backup/a":     all[1:6],
		"pontoon-backup/c":     nil,
		"pontoon-backup/a/y/z": all[4:5],
	} {
		if got := archiveNames(ctx, t, b, prefix, ""); !slices.Equal(got, want) {
			t.Errorf("List(%q) = %q, want %q", prefix, got, want)
		}
	}
	for n, after := range all {
		if got := archiveNames(ctx, t, b, "", after); !slices.Equal(got, all[n+1:]) {
			t.Errorf("List after %q = %q, want %q", after, got, all[n+1:])
		}
	}
	for o, err := range b.List(ctx, "pontoon-backup/a/", "") {
		if err != nil || o.Size != int64(len(o.Key)) || o.Modified.IsZero() {
			t.Errorf("List yields %+v, %v", o, err)
		}
		break // stopping early must work
	}
	if err := b.Delete(ctx, all...); err != nil {
		t.Fatal(err)
	}
	if got := archiveNames(ctx, t, a, "", ""); len(got) > 0 {
		t.Errorf("after the deletion of all there are %q", got)
	}
}

func testArchiveRace(t *testing.T, f Fixture) {
	if notRun(t, f.Archives == nil, "the store has no archive with conditional writes") {
		return
	}
	ctx := testContext(t)
	for round := range 5 {
		name := fmt.Sprintf("pontoon-backup/race/%d", round)
		var winner atomic.Int64
		winner.Store(-1)
		var wg sync.WaitGroup
		for n := range cmp.Or(f.Racers, 16) {
			wg.Go(func() {
				err := f.Archives[n%len(f.Archives)].Put(ctx, name, fmt.Appendf(nil, "%d", n))
				switch {
				case err == nil && !winner.CompareAndSwap(-1, int64(n)):
					t.Error("two puts of one name succeeded")
				case err != nil && !errors.Is(err, blobs.ErrExists):
					t.Errorf("Put: %v, want ErrExists", err)
				}
			})
		}
		wg.Wait()
		if got, err := f.Archives[0].Get(ctx, name); err != nil || string(got) != fmt.Sprint(winner.Load()) {
			t.Errorf("Get = %q, %v, want %d", got, err, winner.Load())
		}
	}
}

// archiveNames returns the names that List yields.
func archiveNames(ctx context.Context, t *testing.T, a blobs.Archive, prefix, after string) []string {
	t.Helper()
	var all []string
	for o, err := range a.List(ctx, prefix, after) {
		if err != nil {
			t.Fatalf("List: %v", err)
		}
		all = append(all, o.Key)
	}
	return all
}
