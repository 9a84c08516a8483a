package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/faults"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/seal"
	"github.com/pontoon-registry/pontoon/meta"
)

// Cluster holds the parts of a cluster member that its stores depend on.
type Cluster struct {
	Node *cluster.Node
	// Pause is the ledger for all commands. Its Locations must be those of the Member.
	Pause *outdated.Guard
	// SecretID identifies the current cluster secret.
	SecretID func() string
	// Release is the version of the program.
	Release string
}

// Member is the storage of a cluster member.
type Member struct {
	Stores *Set
	// Identity checks that the primary store is the one that holds the cluster's layers.
	Identity  *owner.Watch
	Owner     *Ownership
	GC        *Collector
	Backups   *Backups
	Inventory *Inventory
	Imported  *adopted.Stores
	// Replicas has the replication from each store to the other. It is empty without a replica.
	Replicas map[*Store]*replica.Replica
	// formerReplica deletes the state of a replica that was removed. It is nil with a replica.
	formerReplica *replica.Replica
	// Regions is nil without regional settings.
	Regions *replica.Regions
	// Batch names the storage keys that this process writes.
	Batch *seal.Batch
	// Cache is created by ConfigureOCI.
	Cache *cache.Cache

	cfg         *config.Config
	node        *cluster.Node
	ledger      meta.Ledger
	pause       *outdated.Guard
	metrics     *metrics.Registry
	faults      *faults.Faults
	log         *slog.Logger
	clientStore blobs.Store
}

// Join connects the stores to a node that does not run yet, and registers their leader jobs and metrics. It fails if the primary
// store is unusable. The caller runs the jobs of each node, and closes the Member before the Set.
func Join(ctx context.Context, s *Set, c Cluster) (_ *Member, err error) {
	m := &Member{
		Stores: s, cfg: s.cfg, node: c.Node, ledger: c.Pause, pause: c.Pause,
		metrics: s.options.Metrics, faults: s.options.Faults, log: s.options.Log,
	}
	m.Inventory = &Inventory{member: m, cfg: m.cfg}
	if s.First.directory != nil && m.node.ClusterID() == "" { // A member's missing directory may just be unmounted.
		if err := s.First.directory.Make(); err != nil {
			return nil, fmt.Errorf("open storage.filesystem: %w", err)
		}
	}
	m.updateStoreRoles(ctx)
	m.stopRewritingMarkers()
	m.openRegions()
	if err := m.checkStore(ctx); err != nil {
		return nil, err
	}
	m.Batch = seal.NewBatch(m.node)
	if err := m.openLegacyStores(); err != nil {
		return nil, err
	}
	m.openOwnership()
	if m.GC, err = newCollector(m, m.Imported); err != nil {
		return nil, err
	}
	m.GC.registerJob(m.node)
	if err := m.openBackups(ctx, c.Release); err != nil {
		return nil, err
	}
	if err := errors.Join(m.openReplica(c.SecretID), m.openRegionStatus()); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	m.clientStore = m.storeForClients(m.faults)
	return m, nil
}

// Close closes the backup location.
func (m *Member) Close() error { return m.Backups.close() }

func addLeaderJob(node *cluster.Node, name string, run func(context.Context) error) {
	node.Lead(cluster.Duty{Name: name, Run: func(ctx context.Context, _ cluster.Leadership) error { return run(ctx) }})
}

// ConfigureDoctor gives `pontoon doctor` the open buckets.
func (m *Member) ConfigureDoctor(c *doctor.Config) {
	c.LayerBucket, c.BackupBucket = m.Stores.First.bucket, m.Backups.bucket
	if m.Stores.HasReplica() {
		c.ReplicaBucket = m.Stores.Second.bucket
	}
	c.RegionBucket = func(region string) *bucket.Bucket { return m.Stores.Regional[region].bucket }
}

// readLocal returns a value from this node's state, without waiting for a quorum.
func readLocal[T any](ctx context.Context, ledger meta.Ledger, get func(*meta.View) (T, error)) (value T, err error) {
	err = ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		value, err = get(v)
		return err
	})
	return value, err
}

func regionStoresOf(v *meta.View) (meta.RegionStores, error) { return v.RegionStores(), nil }
