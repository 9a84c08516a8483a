package storage

import (
	"context"
	"io"
	"iter"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
)

// byRole holds a value for each of the configuration sections storage and replica.
type byRole[T any] struct {
	set           *Set
	first, second T
}

// get returns the value for the section that names the primary store.
func (b byRole[T]) get() T {
	if b.set.Primary() == b.set.First {
		return b.first
	}
	return b.second
}

// primaryBlobs returns a store that passes each call to the given view of the current primary store.
func (s *Set) primaryBlobs(view func(*Store) blobs.Store) blobs.Store {
	if !s.HasReplica() {
		return view(s.First)
	}
	return switchingStore{byRole[blobs.Store]{s, view(s.First), view(s.Second)}}
}

func sharedBlobs(s *Store) blobs.Store { return s.Blobs }

// primaryObjects returns the markers of whichever store is the primary store.
func (s *Set) primaryObjects() blobs.Objects {
	if !s.HasReplica() {
		return s.First.Objects
	}
	return switchingObjects{byRole[blobs.Objects]{s, s.First.Objects, s.Second.Objects}}
}

// switchingStore implements blobs.Store with the current primary store. An upload that spans a swap may fail.
type switchingStore struct{ byRole[blobs.Store] }

func (s switchingStore) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	return s.get().Open(ctx, key, offset, length)
}

func (s switchingStore) Stat(ctx context.Context, key string) (int64, error) {
	return s.get().Stat(ctx, key)
}

func (s switchingStore) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	return s.get().Writer(ctx, a)
}

func (s switchingStore) Finish(ctx context.Context, attempt blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	return s.get().Finish(ctx, attempt, p)
}

func (s switchingStore) AbortMultipart(ctx context.Context, key, id string) error {
	return s.get().AbortMultipart(ctx, key, id)
}

func (s switchingStore) Delete(ctx context.Context, keys ...string) error {
	return s.get().Delete(ctx, keys...)
}

func (s switchingStore) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return s.get().List(ctx, prefix, after)
}

func (s switchingStore) ListMultiparts(ctx context.Context, prefix string) iter.Seq2[blobs.Multipart, error] {
	return s.get().ListMultiparts(ctx, prefix)
}

// Presign declines while the primary store may lack layers, because a redirected client cannot fall back to the replica.
func (s switchingStore) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	store := s.get()
	if s.set.incomplete.Load() {
		return "", blobs.ErrUnsupported
	}
	return store.Presign(ctx, key, lifetime)
}

func (s switchingStore) Boundary(offset int64) int64 { return s.get().Boundary(offset) }

func (s switchingStore) Reserve(p blobs.Progress, length int64) int32 {
	return s.get().Reserve(p, length)
}

// switchingObjects implements blobs.Objects with the current primary store.
type switchingObjects struct{ byRole[blobs.Objects] }

func (o switchingObjects) Get(ctx context.Context, name string) ([]byte, string, error) {
	return o.get().Get(ctx, name)
}

func (o switchingObjects) PutIfAbsent(ctx context.Context, name string, body []byte) (string, error) {
	return o.get().PutIfAbsent(ctx, name, body)
}

func (o switchingObjects) PutIfMatch(ctx context.Context, name string, body []byte, version string) (string, error) {
	return o.get().PutIfMatch(ctx, name, body, version)
}

// Protects implements owner.Protector.
func (o switchingObjects) Protects(ctx context.Context, version string) error {
	return owner.Protected(o.get()).Protects(ctx, version)
}
