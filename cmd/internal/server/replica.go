package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/config"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// openReplica opens the replica, if one is configured, and registers its leader job. A replica that does not respond does not
// prevent the start.
func (r *registry) openReplica(ctx context.Context) (err error) {
	c := r.cfg.Replica
	if !c.Configured() {
		addLeaderJob(r.node, "replica", func(ctx context.Context) error { return replica.Discard(ctx, r.ledger, r.log) })
		return nil
	}
	if r.replicaStore, err = openDriver(ctx, c.Storage, "replica", storageMetrics{r.metrics, "replica"}, true, r.log); err != nil {
		return err
	}
	primary, second := r.store.forReplica(), r.replicaStore.forReplica()
	primary.Archive, second.Blobs = r.backup.archive, r.faults.Store("replica", second.Blobs)
	r.replica = replica.New(replica.Config{
		Ledger: r.ledger, Primary: primary, Replica: second, PrimaryName: r.store.name, Imported: r.importedSource,
		Admit: r.storeIdentity.Admit, Owns: r.gc.checkOwner, MayBeLost: r.checkMayBeLost, Archived: r.backup.job.Archived, BackupKeys: r.backup.keys,
		BytesPerSecond: c.Bandwidth, KeepFor: c.KeepFor, MaxDeletePercent: c.MaxDeletePercent, Log: r.log,
	})
	addLeaderJob(r.node, "replica", r.replica.Lead)
	return r.metrics.WatchReplica(func() metrics.ReplicaStats {
		s := r.replica.LastStatus(context.Background())
		return metrics.ReplicaStats{
			Complete: s.Complete.Time, Pending: s.Pending, Problems: len(s.Problems), HeldLayers: s.Held.Layers,
			CopiedBytes: s.CopiedBytes, Fallbacks: s.Fallbacks, Repairs: s.Repairs,
		}
	})
}

// renewReplicaCredentials switches to the credentials in c, if the replica is a bucket.
func (r *registry) renewReplicaCredentials(ctx context.Context, c *config.Loaded) error {
	if r.replicaStore == nil || c.Replica.Storage.Driver != "s3" {
		return nil
	}
	return r.renewCredentials(ctx, "replica.s3", r.replicaStore.renewCredentials, c.Replica.Storage.S3)
}

// forReplica adapts s to package replica.
func (s *store) forReplica() replica.Store {
	adapter := replica.Store{Location: s.location, Blobs: s.blobs, Keys: s.keys, Objects: s.objects, Archive: s.archive}
	if s.bucket != nil {
		adapter.Versions = s.bucket
	}
	if s.reopenDir != nil {
		adapter.Prepare = func(create bool) error {
			_, err := s.reopenDir()
			if err != nil && create {
				err = s.createDir()
			}
			if err != nil { // The cause is not wrapped, because a missing directory is not a missing marker.
				return fmt.Errorf("%s: mount it, or create it if the replica is new: %w", err.Error(), blobs.ErrUnavailable)
			}
			return nil
		}
	}
	return adapter
}

// checkMayBeLost returns an error if an object that this node finds missing or damaged must not be marked as lost (BLOB-7).
func (r *registry) checkMayBeLost(ctx context.Context, store, key string, size int64) error {
	if store != r.store.name {
		return r.legacyStores.MayBeLost(ctx, store, key, size)
	}
	if err := r.gc.checkCanMarkLost(ctx); err != nil {
		return err
	}
	return r.storeIdentity.Elsewhere(ctx, key, size)
}

// withFallback adds the fallback to the replica, if there is one, to the primary store.
func (r *registry) withFallback(primary blobs.Store) blobs.Store {
	if r.replica == nil {
		return primary
	}
	return r.replica.Fallback(primary)
}

// importedStores gives readers of layers the stores that were imported in place. It implements oci.Adopted.
type importedStores struct{ r *registry }

// Source returns the named store, with the fallback to the replica if there is one.
func (s importedStores) Source(name string) (blobs.Source, error) {
	source, err := s.r.importedSource(name)
	if err != nil || s.r.replica == nil {
		return source, err
	}
	return s.r.replica.FallbackSource(name, source), nil
}

// MayBeLost implements oci.Adopted.
func (s importedStores) MayBeLost(ctx context.Context, name, key string, size int64) error {
	return s.r.legacyStores.MayBeLost(ctx, name, key, size)
}

// checkSameStore is the readiness check of the primary store's identity. If no node has the right store, a node with a
// replica stays ready, because it serves pulls from there.
func (r *registry) checkSameStore(ctx context.Context) error {
	if r.replica != nil && r.storeIdentity.Alone() {
		return nil
	}
	return r.storeIdentity.Ready(ctx)
}

// checkReplica is the advisory health check of the replica.
func (r *registry) checkReplica(ctx context.Context) error {
	err := r.replica.Check(ctx)
	if r.storeIdentity.Alone() {
		err = errors.Join(fmt.Errorf("pulls are served from the replica, and pushes fail: %w", r.storeIdentity.Right()), err)
	}
	return err
}

// StorageStatus implements admin.Storage.
func (r *registry) StorageStatus(ctx context.Context) *adminv1.GetStorageResponse {
	out := &adminv1.GetStorageResponse{Primary: r.store.location}
	if r.replica == nil {
		return out
	}
	s := r.replica.Status(ctx)
	out.Replica = &adminv1.ReplicaStatus{
		Location: r.replicaStore.location, CompleteIndex: s.Complete.Index, PendingLayers: int64(s.Pending), Problems: s.Problems,
	}
	if s.Complete.Index > 0 {
		out.Replica.CompleteTime = timestamppb.New(s.Complete.Time.Truncate(time.Millisecond))
	}
	if s.Held.Layers > 0 {
		out.Replica.Held = &adminv1.HeldDeletion{Layers: s.Held.Layers, Bytes: s.Held.Bytes, Through: s.Held.Through}
	}
	return out
}
