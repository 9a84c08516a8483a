package server

import (
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cluster/replica"
)

// substituteStore returns the regional store that takes the writes of jobs, if this node's own store cannot. The choice does not
// depend on distances, which may change during a write.
func (r *registry) substituteStore(ctx context.Context) (substitute replica.RegionStore, found bool) {
	if r.regions == nil {
		return substitute, false
	}
	for _, s := range r.regions.Targets(ctx) {
		switch {
		case !r.isUsable(s) || s.WriteErr != nil:
		case s.Region == r.regions.Home():
			return replica.RegionStore{}, false
		case !found || s.ID < substitute.ID:
			substitute, found = s, true
		}
	}
	return substitute, found
}

// admitWrite returns an error if this node has no store for new layers.
func (r *registry) admitWrite(ctx context.Context) error {
	if _, found := r.substituteStore(ctx); found {
		return nil
	}
	return r.storeIdentity.Admit(ctx)
}

// jobStore is this node's store for the jobs that write layers. It uses the substituteStore while there is one. A write fails if
// that changes before replicateUncommitted has checked it.
type jobStore struct {
	blobs.Store
	r *registry
}

func (s jobStore) current(ctx context.Context) blobs.Store {
	if substitute, found := s.r.substituteStore(ctx); found {
		return substitute.Blobs
	}
	return s.Store
}

func (s jobStore) Stat(ctx context.Context, key string) (int64, error) {
	return s.current(ctx).Stat(ctx, key)
}

func (s jobStore) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	return s.current(ctx).Writer(ctx, a)
}

func (s jobStore) Finish(ctx context.Context, name blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	return s.current(ctx).Finish(ctx, name, p)
}

// jobKeys returns the driver of the jobStore.
func (r *registry) jobKeys() blobs.KeyWriter {
	if substitute, found := r.substituteStore(context.Background()); found {
		return substitute.Keys
	}
	return r.store.current().keys
}

// storesToMigrate returns the imported stores. Their server-side copies go to this node's store, so a substituteStore disables them.
func (r *registry) storesToMigrate() []adopted.Store {
	stores := slices.Clone(r.store.legacy.Stores)
	for i, s := range stores {
		if s.Copy == nil {
			continue
		}
		stores[i].Copy = func(ctx context.Context, key string, size int64, to blobs.Name) (string, error) {
			if _, found := r.substituteStore(ctx); found {
				return "", blobs.ErrUnsupported
			}
			return s.Copy(ctx, key, size, to)
		}
	}
	return stores
}
