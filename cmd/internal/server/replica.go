package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// hasReplica reports whether a replica is configured.
func (r *registry) hasReplica() bool { return r.roles != nil && r.roles.stores[1] != nil }

// currentReplica returns the replication from the current primary store, or nil without a replica.
func (r *registry) currentReplica() *replica.Replica {
	if !r.hasReplica() {
		return nil
	}
	return r.replicas[r.roles.state.Load().primary]
}

// openReplica prepares replication in both directions, if a replica is configured, and registers its leader job.
func (r *registry) openReplica(context.Context) error {
	c := r.cfg.Replica
	if !r.hasReplica() {
		none := replica.New(replica.Config{
			Ledger:      r.ledger,
			Primary:     r.store.forReplica(),
			PrimaryName: r.store.name,
			Owns:        r.gc.checkOwner,
			Log:         r.log,
		})
		addLeaderJob(r.node, "replica", r.roles.restarting(func(ctx context.Context, a roleAssignment) error {
			if a.requested {
				return none.BeginSwap(ctx)
			}
			return none.Discard(ctx)
		}))
		return nil
	}
	for i, s := range r.roles.stores {
		primary, second := s.forReplica(), r.roles.stores[1-i].forReplica()
		primary.Archive, second.Blobs = r.backup.archive, r.faults.Store("replica", second.Blobs)
		r.replicas[i] = replica.New(replica.Config{
			Ledger:           r.ledger,
			Primary:          primary,
			Replica:          second,
			PrimaryName:      r.store.name,
			Imported:         r.legacyStores.Source,
			Admit:            r.storeIdentity.Admit,
			Owns:             r.gc.checkOwner,
			MayDelete:        func(ctx context.Context) error { return r.checkMayDeleteFromReplica(ctx, second.Location) },
			MayBeLost:        r.checkMayBeLost,
			Archived:         r.backup.job.Archived,
			BackupKeys:       r.backup.keys,
			SecretID:         func() string { return r.trust.SecretIDs()[0] },
			OnlyTicksAfter:   r.backup.job.OnlyTicksAfter,
			NotNewer:         r.checkReplicaNotNewer,
			StandbyMaxAge:    r.cfg.Standby.MaxAge,
			BytesPerSecond:   c.Bandwidth,
			KeepFor:          c.KeepFor,
			MaxDeletePercent: c.MaxDeletePercent,
			Log:              r.log,
		})
	}
	addLeaderJob(r.node, "replica", r.roles.restarting(r.leadReplica))
	return r.metrics.WatchReplica(func() metrics.ReplicaStats {
		s := r.currentReplica().LastStatus(context.Background())
		return metrics.ReplicaStats{
			Complete: s.Complete.Time, Pending: s.Pending, Problems: len(s.Problems), HeldLayers: s.Held.Layers,
			CopiedBytes: s.CopiedBytes, Fallbacks: s.Fallbacks, Repairs: s.Repairs,
		}
	})
}

// checkMayDeleteFromReplica checks both stores, because another copy of the cluster may reach only one of them.
func (r *registry) checkMayDeleteFromReplica(ctx context.Context, location string) error {
	if err := r.gc.checkMayDelete(ctx); err != nil {
		return err
	}
	return r.pause().RequireDelete(ctx, location, succession.Layers)
}

func (r *registry) leadReplica(ctx context.Context, a roleAssignment) error {
	switch {
	case a.requested:
		return r.replicas[a.primary].BeginSwap(ctx)
	case a.finishing:
		return r.replicas[a.primary].FinishSwap(ctx)
	}
	return r.replicas[a.primary].Lead(ctx)
}

func (r *registry) runReplica(ctx context.Context, a roleAssignment) error {
	return r.replicas[a.primary].Run(ctx)
}

// forReplica adapts s to package replica.
func (s *store) forReplica() replica.Store {
	adapter := replica.Store{
		Location:     s.location,
		Blobs:        s.blobs,
		Keys:         s.keys,
		Objects:      s.objects,
		DeleteObject: s.deleteObject,
		Archive:      s.archive,
	}
	if s.bucket != nil && s.bucket.Versioned != nil {
		adapter.Versions = s.bucket.Versioned
	}
	if s.reopenDir != nil {
		adapter.Prepare = func(create bool) error {
			_, err := s.reopenDir()
			if err != nil && create {
				err = s.createDir()
			}
			if err != nil { // The cause is not wrapped, because a missing directory is not a missing marker.
				return fmt.Errorf("%s: mount it, or create it if the store is new: %w", err.Error(), blobs.ErrUnavailable)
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
	return r.checkNotElsewhere(ctx, key, size)
}

// storeForClients returns the primary store, decorated by wrap, behind a guardedStore and with the fallback to the replica
// or to other regions.
func (r *registry) storeForClients(wrap func(blobs.Store) blobs.Store) blobs.Store {
	guard := func(s *store) blobs.Store {
		return &guardedStore{r.process.tracing.Store(wrap(s.blobs)), r.storeIdentity.Admit, s.explain}
	}
	if r.regions != nil {
		return r.regions.Fallback(guard(r.store))
	}
	if !r.hasReplica() {
		return guard(r.store)
	}
	both := byRole[blobs.Store]{roles: r.roles}
	for i, s := range r.roles.stores {
		both.values[i] = r.replicas[i].Fallback(guard(s))
	}
	return switchingStore{both}
}

// importedStores gives readers of layers the stores that were imported in place. It implements oci.Adopted.
type importedStores struct{ r *registry }

// Source returns the named store, with the fallback to the replica if there is one.
func (s importedStores) Source(name string) (blobs.Source, error) {
	source, err := s.r.legacyStores.Source(name)
	if err != nil || !s.r.hasReplica() {
		return source, err
	}
	return s.r.currentReplica().FallbackSource(name, source), nil
}

// MayBeLost implements oci.Adopted.
func (s importedStores) MayBeLost(ctx context.Context, name, key string, size int64) error {
	return s.r.legacyStores.MayBeLost(ctx, name, key, size)
}

// checkSameStore is the readiness check of the primary store's identity. If no node has the right store, a node with a
// replica stays ready, because it serves pulls from there.
func (r *registry) checkSameStore(ctx context.Context) error {
	if r.hasReplica() && r.storeIdentity.Alone() {
		return nil
	}
	return r.storeIdentity.Ready(ctx)
}

// checkReplica is the advisory health check of the replica.
func (r *registry) checkReplica(ctx context.Context) error {
	err := r.currentReplica().Check(ctx)
	if r.storeIdentity.Alone() {
		err = errors.Join(fmt.Errorf("pulls are served from the replica, and pushes fail: %w", r.storeIdentity.Right()), err)
	}
	return err
}

// StorageStatus implements admin.Storage.
func (r *registry) StorageStatus(ctx context.Context) *adminv1.GetStorageResponse {
	roles := r.roles.state.Load()
	i := roles.primary
	out := &adminv1.GetStorageResponse{Primary: r.roles.stores[i].location, Jobs: r.storageJobs(ctx), ListedLayers: r.listedLayers.Load()}
	if !r.hasReplica() {
		return out
	}
	s := r.replicas[i].Status(ctx)
	notices := r.replicas[i].Notices(s, r.cfg.Cluster.NodeName)
	err := r.storeIdentity.Right()
	if roles.requested || roles.finishing || r.roles.incomplete.Load() { // The swap needs both stores.
		err = errors.Join(err, r.checkPrimaryStore(ctx))
	}
	if err != nil {
		text := "the primary store: " + err.Error()
		s.Problems = append(s.Problems, text)
		notices = append(notices, &adminv1.Notice{Text: text, Origin: words.CheckOrigin(r.cfg.Cluster.NodeName, "same-store", "store")})
	}
	out.Replica = &adminv1.ReplicaStatus{
		Location: r.roles.stores[1-i].location, CompleteIndex: s.Complete.Index, PendingLayers: int64(s.Pending), Problems: s.Problems,
		Notices: notices,
	}
	if s.Complete.Index > 0 {
		out.Replica.CompleteTime = timestamppb.New(s.Complete.Time.Truncate(time.Millisecond))
	}
	if s.Held.Layers > 0 {
		out.Replica.Held = &adminv1.HeldDeletion{Layers: s.Held.Layers, Bytes: s.Held.Bytes, Through: s.Held.Through}
	}
	return out
}
