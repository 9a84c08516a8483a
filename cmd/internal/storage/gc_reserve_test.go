package storage

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
)

// fullObjects rejects updates while isFull returns true.
type fullObjects struct {
	blobs.Objects
	isFull func() bool
}

func (o fullObjects) PutIfMatch(ctx context.Context, name string, body []byte, version string) (string, error) {
	if o.isFull() {
		return "", blobs.ErrNoRoom
	}
	return o.Objects.PutIfMatch(ctx, name, body, version)
}

func TestReserveLetsGarbageCollectionUpdateTheMarkerOfAFullStore(t *testing.T) {
	f := newGCFixture(t)
	f.setOwner(t, "solo", "solo")
	dir, err := fs.Open(t.Context(), fs.Config{Root: t.TempDir()})
	must(t, err)
	defer dir.Close()
	s := f.member.Stores.Primary()
	s.driverObjects, s.deleteObject = dir, dir.DeleteObject
	hasReserve := func() bool {
		_, _, err := dir.Get(t.Context(), "pontoon-reserve-0")
		return !errors.Is(err, blobs.ErrNotFound)
	}
	for round := 0; round < 20 && !hasReserve(); round++ {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		must(t, f.Watch(ctx))
		cancel()
	}
	f.owner.mark = owner.NewHeldMark(fullObjects{f.mem, hasReserve}, f.owner.ownership, f.owner.log)
	for index := range uint64(2) {
		if !hasReserve() {
			t.Fatal("the store has no reserve")
		}
		must(t, f.owner.Raise(t.Context(), index+1))
	}
}
