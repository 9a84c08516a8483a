package server

import (
	"context"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster/adopt"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/checks"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openStores returns the function that opens the stores of a member or of a standby.
func (r *registry) openStores(kind scope) func(context.Context) error {
	return func(ctx context.Context) (err error) {
		r.stores, err = storage.Open(ctx, r.cfg, storage.Options{
			Standby: kind == onStandby, Metrics: r.metrics, Faults: r.process.faults, Tracing: r.process.tracing, Log: r.log,
		})
		return err
	}
}

// joinStores connects the stores to the cluster, with garbage collection, backups, and the replica or the regions.
func (r *registry) joinStores(ctx context.Context) (err error) {
	r.storage, err = storage.Join(ctx, r.stores, storage.Cluster{
		Node: r.node, Pause: r.pause(), Release: r.process.Release, SecretID: func() string { return r.secrets.trust.SecretIDs()[0] },
	})
	return err
}

func (r *registry) addStorageJobs() {
	s := r.storage
	r.addNodeJob(untilShutdown, "store-roles", s.WatchStoreRoles)
	if s.Regions != nil {
		r.addNodeJob(untilDrained, "region-stores", s.Regions.Run)
	}
	r.addNodeJob(untilShutdown, "gc-seal", func(ctx context.Context) error { return s.Batch.Run(ctx, r.cfg.GC.Orphans) })
	r.addNodeJob(untilShutdown, "imported-stores", s.Imported.Run)
	r.addNodeJob(untilShutdown, "store-identity", s.Identity.Run)
	r.addNodeJob(untilShutdown, "store-owner", s.GC.Watch)
	if s.Backups.Archive != nil {
		r.addNodeJob(untilShutdown, "backup-key", s.Backups.WatchKey)
	}
	if r.stores.HasReplica() {
		r.addNodeJob(untilShutdown, "second-store", r.stores.Second.WatchHealth)
		r.addNodeJob(untilShutdown, "replica-watch", r.stores.Restarting(s.WatchReplica))
	}
}

// openChecks registers the jobs that verify backups and scrub layers.
func (r *registry) openChecks(context.Context) (err error) {
	c := checks.Config{Settings: r.cfg, Node: r.node, Pause: r.pause(), Storage: r.storage, Metrics: r.metrics, Log: r.log}
	if r.checks, err = checks.New(c); err != nil {
		return err
	}
	addLeaderJob(r.node, "verification", r.stores.Restarting(r.checks.RunVerification))
	addLeaderJob(r.node, "scrub", r.stores.Restarting(r.checks.RunScrub))
	inRegions := len(r.cfg.Regions) > 0 && storage.BackupsFollowLayers(r.cfg) // The job region-backups compares those.
	if r.cfg.Backup.Enabled && !inRegions && r.node.Transport() != nil {
		r.addNodeJob(untilShutdown, "backup-directory", func(ctx context.Context) error {
			if r.checks.BackupDirectory() == "" {
				return verification.WatchLocation(ctx, r.node, r.storage.Backups.Archive, r.cfg.BackupLocation().IsBucket())
			}
			return verification.WatchDirectory(ctx, r.node, r.storage.Backups.Archive)
		})
	}
	return nil
}

// configureStorageAdmin adds the operations on stores and backups to the admin API.
func (r *registry) configureStorageAdmin(c *admin.Config) {
	s := r.storage
	service := &storage.Admin{
		Member: s, FlushAudit: r.audit.Flush, Jobs: r.status.storageJobs,
		LackingRegions: func(ctx context.Context, regions []string) []string {
			return r.doctor.NodesLackingRegions(ctx, membersToProto(r.node.Status(ctx).Members), regions)
		},
	}
	c.Storage, c.Regions = service, service
	c.Inventory = s.Inventory
	c.Collector, c.Holds, c.Backups, c.Scrub = s.GC, s.GC.Holds, s.Backups, r.checks.ScrubSchedule()
	c.Store, c.Stores = fromStart(s.DocumentReader()), s.Imported
	c.Adopter = &adopt.Adopter{
		Ledger: s.LedgerForImages(), Stores: s.Imported, Remote: r.outbound.remotes.Client, Untagged: r.cfg.GC.Untagged,
		Patience: time.Minute, // longer than an election takes
	}
}

// fromStart returns a function that reads whole blobs.
func fromStart(
	open func(context.Context, *metav1.Blob, int64) (io.ReadCloser, error),
) func(context.Context, *metav1.Blob) (io.ReadCloser, error) {
	return func(ctx context.Context, blob *metav1.Blob) (io.ReadCloser, error) { return open(ctx, blob, 0) }
}

// lastSealTimeout limits the delay of a shutdown without a quorum.
const lastSealTimeout = time.Second

// sealLastWrites keeps the orphans of a stopping node from becoming leftovers.
func (r *registry) sealLastWrites(ctx context.Context) {
	if !r.isMember() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastSealTimeout)
	defer cancel()
	if err := r.storage.Batch.Seal(ctx); err != nil {
		r.log.Info("recently failed uploads may remain in the store as leftovers: see `pontoon gc status`", "error", err)
	}
}
