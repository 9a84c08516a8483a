package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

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
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/cmd/internal/seal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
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

// checkStore fails the start if the store is unusable. A cluster member still starts if the store does not respond or
// rejects its requests, because manifests, tags and HEAD requests do not need the store. If a member's bucket is missing,
// the store identity check keeps it unready.
func (m *Member) checkStore(ctx context.Context) error {
	err := m.Stores.Primary().check(ctx)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("open storage.%s: %w", m.cfg.Storage.Driver, err)
	reason := m.Stores.Primary().explain(err)
	if m.node.ClusterID() == "" || (reason == "" && !errors.Is(err, blobs.ErrUnavailable)) {
		return err
	}
	if reason != "" {
		m.log.Warn("the store rejects this node's requests; starting anyway: "+
			"manifests and tags are served, and layers once the problem is fixed",
			"store", m.Stores.Primary().Location, "why", reason)
		return nil
	}
	m.log.Warn("the store is not responding; starting anyway: manifests and tags are served, and layers once it responds", "error", err)
	return nil
}

// probeStore checks that a push could write to the store. It fails without a probe if this is not the cluster's store.
func (m *Member) probeStore(ctx context.Context, s *Store) error {
	if s != m.Stores.Primary() {
		return nil // The jobs of the replica and the regions report their own errors.
	}
	if err := m.Identity.Admit(ctx); err != nil {
		return err
	}
	system, err := m.node.System()
	if err != nil {
		return err
	}
	return m.Stores.Primary().probeWrite(ctx, system.GetEpoch())
}

// AdmitScrub returns an error while this node's store is not the cluster's. Unlike the error for clients, it has the details.
func (m *Member) AdmitScrub(ctx context.Context) error {
	if all := m.RegionalStores(ctx); len(all) > 0 { // The scrub continues while any region's store is usable.
		return all[0].Err
	}
	if err := m.Identity.Right(); err != nil {
		return err
	}
	return m.Identity.Admit(ctx)
}

// ProbeLayerStore returns an error if the store of a layer is unavailable or is the wrong one.
func (m *Member) ProbeLayerStore(ctx context.Context, store, key string, size int64) error {
	if store != Name {
		return m.Imported.MayBeLost(ctx, store, key, size)
	}
	if len(m.RegionalStores(ctx)) > 0 {
		return m.AdmitScrub(ctx)
	}
	if err := m.Identity.Look(ctx); err != nil {
		return err
	}
	if err := m.AdmitScrub(ctx); err != nil {
		return err
	}
	if errors.Is(m.Owner.mark.Prove(ctx), owner.ErrNotOwner) {
		return nil // The store cannot hold a marker. Its damaged layers are reported, but never marked as lost.
	}
	if err := m.Owner.checkCanMarkLost(ctx); err != nil {
		return fmt.Errorf("%w: see `pontoon gc take-ownership --help`", err)
	}
	return nil
}

// MayBeLost returns an error if an object that this node finds missing or damaged must not be marked as lost (BLOB-7).
func (m *Member) MayBeLost(ctx context.Context, store, key string, size int64) error {
	if store != Name {
		return m.Imported.MayBeLost(ctx, store, key, size)
	}
	if err := m.Owner.checkCanMarkLost(ctx); err != nil {
		return err
	}
	return m.checkNotElsewhere(ctx, key, size)
}

// IsPrimaryGone reports whether the primary store is known to be deleted, emptied or not mounted.
func (m *Member) IsPrimaryGone() bool {
	return m.Identity.Alone() || m.Stores.Primary().health.isMissing()
}

// ConfigureDoctor gives `pontoon doctor` the open buckets.
func (m *Member) ConfigureDoctor(c *doctor.Config) {
	c.LayerBucket, c.BackupBucket = m.Stores.First.bucket, m.Backups.bucket
	if m.Stores.HasReplica() {
		c.ReplicaBucket = m.Stores.Second.bucket
	}
	c.RegionBucket = func(region string) *bucket.Bucket { return m.Stores.Regional[region].bucket }
}

// listedStore is an entry of allStores.
type listedStore struct {
	store *Store
	role  succession.Role
	// region is empty unless the role is Regional.
	region string
	// admit returns an error while this node must not use the store, for example because it is not mounted.
	admit func(context.Context) error
}

// allStores returns the cluster's own stores, from the local state and without a request. The first is the primary store,
// or the nearest usable regional store. Stores that are lost, removed or missing from this node's settings are left out.
func (m *Member) allStores(ctx context.Context) (all []listedStore) {
	for _, regional := range m.RegionalStores(ctx) {
		if s := m.Stores.Regional[regional.Region]; s != nil {
			admit := func(context.Context) error { return regional.Err }
			all = append(all, listedStore{store: s, role: succession.Regional, region: regional.Region, admit: admit})
		}
	}
	if len(all) > 0 {
		return all
	}
	roles := m.Stores.Roles()
	all = []listedStore{{store: roles.Primary, role: succession.Primary, admit: m.Identity.Admit}}
	if roles.Replica != nil {
		all = append(all, listedStore{store: roles.Replica, role: succession.Replica, admit: roles.Replica.CheckMounted})
	}
	return all
}

// RegionalStores returns the regional stores that may hold data, the usable ones first. It returns none if this node's store
// is the only one, because Identity then checks it.
func (m *Member) RegionalStores(ctx context.Context) []replica.RegionStore {
	if m.Regions == nil {
		return nil
	}
	all := m.Regions.Stores(ctx)
	if len(all) == 1 && all[0].Region == m.Regions.Home() {
		return nil
	}
	isNew := func(s replica.RegionStore) bool { return s.State == metav1.RegionStoreState_REGION_STORE_STATE_NEW }
	return slices.DeleteFunc(all, isNew)
}

// ServingImports returns the settings of the imported stores from which layers are served.
func (m *Member) ServingImports(ctx context.Context) (serving []config.OldStoreConfig) {
	rows, _ := readLocal(ctx, m.node, (*meta.View).AdoptedStores) // Health checks report an unreadable state.
	for _, c := range m.cfg.Stores {
		serves := func(row meta.Adopted) bool {
			return row.Name == c.Name && row.GetServed().GetBlobs() > 0 && !row.IsGone
		}
		if slices.ContainsFunc(rows, serves) {
			serving = append(serving, c)
		}
	}
	return serving
}

// Locations returns the places that may have a newer state of the cluster.
func (m *Member) Locations() (all []outdated.Location) {
	for _, s := range m.allStores(context.Background()) {
		check := s.admit
		if s.role == succession.Regional { // A store that a successor has taken is not admitted, and has the evidence of that.
			check = s.store.CheckMounted
		}
		all = append(all, outdated.Location{
			Name: s.store.Location, Role: s.role, Check: check, Heads: s.store.Archive, Backups: m.Backups.decrypted(s.store.Archive),
			Markers: s.store.Objects, Objects: s.store.driverObjects,
		})
	}
	if archive := m.Backups.Archive; archive != nil && !BackupsFollowLayers(m.cfg) {
		all = append(all, outdated.Location{
			Name: "backups", Role: succession.Backups, Heads: archive, Backups: m.Backups.decrypted(archive),
			Check: func(context.Context) error { return nil }, // The archive checks each request.
		})
	}
	return all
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
