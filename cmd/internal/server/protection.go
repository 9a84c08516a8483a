package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// verificationScratch is the folder in the data directory into which backups are restored.
	verificationScratch = "verification"
	// scratchMargin is the space that the scratch state leaves free in addition to cluster.disk.minfree.
	scratchMargin = 128 << 20
)

// openProtection registers the job that verifies backups and stores, and the service through which other nodes read its results.
func (r *registry) openProtection() error {
	r.backup.storeInDataDir = [2]bool{r.inDataDir(r.storeConfig(0)), r.hasReplica() && r.inDataDir(r.storeConfig(1))}
	r.backup.storeOnDataDisk = [2]verification.Sharing{r.onDataDisk(r.storeConfig(0)), r.onDataDisk(r.storeConfig(1))}
	host := r.node.Transport()
	r.backup.verification.Leader = func() (grpc.ClientConnInterface, error) {
		leader := r.node.LeaderID()
		if host == nil || leader == "" || leader == r.node.ID() {
			return nil, errors.New("there is no leader")
		}
		return host.Conn(leader, transport.Control)
	}
	if host != nil {
		checkupv1.RegisterVerificationServiceServer(host.Registrar(), &r.backup.verification)
	}
	addLeaderJob(r.node, "verification", r.roles.restarting(r.runVerification))
	if r.backupDirectory() != "" && host != nil {
		r.addNodeJob(untilShutdown, "backup-directory", func(ctx context.Context) error {
			return verification.WatchDirectory(ctx, r.node, r.backup.archive)
		})
	}
	return os.RemoveAll(filepath.Join(r.cfg.Cluster.DataDir, verificationScratch)) // A crash may have left it.
}

func (r *registry) runVerification(ctx context.Context, a roleAssignment) (err error) {
	for err == nil && ctx.Err() == nil {
		err = r.backup.verification.Lead(ctx, r.verificationConfig(ctx, a))
	}
	return err
}

func (r *registry) verificationConfig(ctx context.Context, a roleAssignment) verification.Config {
	settings := r.cfg.Backup.Verify
	c := verification.Config{
		Ledger:    r.node, // not r.ledger: polling must not consume injected faults
		Scheduled: settings.Enabled, Interval: settings.Interval, Layers: int(settings.Layers), Bytes: settings.Bytes,
		BytesPerSecond: r.cfg.Scrub.Bandwidth, MayScrub: !r.scrubSchedule().Off,
		Scratch: filepath.Join(r.cfg.Cluster.DataDir, verificationScratch), Room: r.checkScratchRoom, Keys: r.backup.keys, Logger: r.log,
		SecretAtRisk: func(ctx context.Context) bool { return len(r.backup.RestoreWarnings(ctx)) > 0 },
	}
	if r.cfg.Backup.Log {
		c.Log = r.node
	}
	if r.backup.archive != nil {
		c.Primary, c.PrimaryName = r.primarySite(a), r.primaryName()
	}
	if r.hasReplica() {
		c.Replica = r.replicaSite(a)
	}
	locations, imported := r.regionLocations(ctx), r.servingImports(ctx)
	c.StoresChanged = func(ctx context.Context) bool {
		sameName := func(a, b config.OldStoreConfig) bool { return a.Name == b.Name }
		return !maps.Equal(locations, r.regionLocations(ctx)) || !slices.EqualFunc(imported, r.servingImports(ctx), sameName)
	}
	r.addRegionSites(&c, locations)
	return c
}

func (r *registry) checkScratchRoom() error {
	free, err := disk.Free(r.cfg.Cluster.DataDir)
	if err == nil && free < r.cfg.Cluster.MinFree+scratchMargin {
		return errors.New("cluster.datadir has too little free space for a second copy of the metadata")
	}
	return err
}

// storeConfig returns the settings of the store with the given index in storeRoles.stores.
func (r *registry) storeConfig(i int) config.StorageConfig {
	return [2]config.StorageConfig{r.cfg.Storage, r.cfg.Replica.Storage}[i]
}

// inDataDir reports whether a store is a directory inside the data directory, also through a symbolic link.
func (r *registry) inDataDir(c config.StorageConfig) bool {
	resolve := func(path string) string {
		absolute, _ := filepath.Abs(path)
		resolved, _ := filepath.EvalSymlinks(absolute) // A missing directory is compared by its name.
		return cmp.Or(resolved, absolute, path)
	}
	if c.IsBucket() {
		return false
	}
	rest, err := filepath.Rel(resolve(r.cfg.Cluster.DataDir), resolve(c.Filesystem.RootDirectory))
	return err == nil && filepath.IsLocal(rest)
}

// backupDirectory returns the backup location if it is a directory that holds no store, and otherwise "".
func (r *registry) backupDirectory() string {
	if !r.cfg.Backup.Enabled || backupsFollowLayers(r.cfg) {
		return ""
	}
	return r.cfg.Backup.Directory
}

func (r *registry) primarySite(a roleAssignment) *verification.Site {
	s, backups := r.roles.stores[a.primary], r.cfg.BackupLocation()
	if backupsFollowLayers(r.cfg) {
		backups = r.storeConfig(a.primary)
	}
	return &verification.Site{
		Location: s.location + ", " + backups.Place(), Archive: r.backup.archive, Owns: r.gc.checkOwner, Lag: r.backupLag,
		InDataDir: r.backup.storeInDataDir[a.primary] || r.inDataDir(backups), Directory: r.backupDirectory(),
		Inspect: func(ctx context.Context) (verification.Placement, error) { return r.inspectPrimary(ctx, a.primary) },
		Source: func(name string) (blobs.Source, error) {
			if name == s.name {
				return s.blobs, nil
			}
			return r.legacyStores.Source(name)
		},
		Open: func(ctx context.Context) (uint64, error) {
			archived, err := r.archivedLog()
			if err != nil {
				return 0, err
			}
			return archived.Head, r.pause().Require(ctx, succession.Primary, outdated.Ever)
		},
	}
}

// archivedLog returns how far the log is archived, or why the primary store and the backups cannot be checked now.
func (r *registry) archivedLog() (backup.Archived, error) {
	archived := r.backup.job.Archived()
	switch {
	case r.storeIdentity.Right() != nil, r.isPrimaryGone():
		return archived, errors.New(r.primaryName() + " is missing, has lost data or is the wrong one")
	case r.roles.incomplete.Load():
		return archived, fmt.Errorf("%w: the stores are being swapped", verification.ErrPending)
	case r.cfg.Backup.Log && archived.Time.IsZero():
		return archived, cmp.Or(r.checkBackupsRun(), verification.ErrPending)
	}
	return archived, nil
}

// checkBackupsRun returns a short error while backups fail. The backup job reports the cause.
func (r *registry) checkBackupsRun() error {
	if r.backup.job.Problem() != nil {
		return errors.New("backups are failing")
	}
	return r.pause().CheckBackups()
}

func (r *registry) checkScrubReads(ctx context.Context) error {
	if r.scrubSummary(ctx).Unreadable {
		return errors.New("the scrub cannot read some layers")
	}
	return nil
}

// isPrimaryGone reports whether the primary store is known to be deleted, emptied or not mounted.
func (r *registry) isPrimaryGone() bool {
	return r.storeIdentity.Alone() || r.store.current().health.isMissing()
}

func (r *registry) backupLag(ctx context.Context) (time.Duration, error) {
	archived, err := r.archivedLog()
	if err := cmp.Or(err, r.checkBackupsRun()); err != nil {
		return 0, err
	}
	if r.storeIdentity.Complete() != nil {
		return 0, errors.New(r.primaryName() + " lacks layers")
	}
	if err := r.checkScrubReads(ctx); err != nil {
		return 0, err
	}
	if applied, _ := r.node.State(); applied <= archived.Through || r.backup.job.OnlyTicksAfter(archived.Through) {
		return 0, nil
	}
	return time.Since(archived.Time), nil
}

func (r *registry) replicaSite(a roleAssignment) *verification.Site {
	s, replication := r.roles.stores[1-a.primary], r.replicas[a.primary]
	errIncomplete := fmt.Errorf("%w: the replica is being filled", verification.ErrPending)
	errFailing := errors.New("replication is failing")
	return &verification.Site{
		Location: s.location, Archive: s.archive, InDataDir: r.backup.storeInDataDir[1-a.primary],
		Source:  func(string) (blobs.Source, error) { return s.blobs, nil },
		Inspect: func(ctx context.Context) (verification.Placement, error) { return r.inspectReplica(ctx, a.primary) },
		Owns: func(ctx context.Context) error {
			_, err := r.readOwnReplicaMarker(ctx, s)
			return err
		},
		Open: func(ctx context.Context) (uint64, error) {
			if r.backup.job.Archived().Time.IsZero() && !r.isPrimaryGone() { // This node may have the wrong key, or an outdated state.
				return 0, cmp.Or(r.checkBackupsRun(), verification.ErrPending)
			}
			if replication.LastStatus(ctx).Complete.Index == 0 || r.roles.incomplete.Load() {
				return 0, errIncomplete
			}
			marker, err := r.readOwnReplicaMarker(ctx, s)
			return marker.Backups.Index, err
		},
		Lag: func(ctx context.Context) (time.Duration, error) {
			applied, _ := r.node.State()
			last := replication.LastStatus(ctx)
			switch unreadable := r.checkScrubReads(ctx); {
			case unreadable != nil:
				return 0, unreadable
			case r.isPrimaryGone() && last.Complete.Index > 0: // Copying fails, but the checks of the replica continue.
				return time.Since(last.Complete.Time), r.pause().CheckBackups()
			case len(last.Problems) > 0:
				return 0, errFailing
			case last.Complete.Index == 0:
				return 0, cmp.Or(r.checkBackupsRun(), errIncomplete)
			case last.Complete.Index >= applied:
				return 0, r.checkBackupsRun()
			}
			return time.Since(last.Complete.Time), r.checkBackupsRun()
		},
	}
}

// readOwnReplicaMarker returns the marker of the replica s, or an error unless it names this cluster and is not ahead of it.
func (r *registry) readOwnReplicaMarker(ctx context.Context, s *store) (replica.Marker, error) {
	marker, err := s.readReplicaMarker(ctx)
	if err != nil {
		return marker, err
	}
	system, err := r.node.System()
	if err != nil {
		return marker, err
	}
	if marker.Failover != nil || !marker.Owner.Same(owner.OwnershipOf(system)) {
		return marker, errors.New("the replica belongs to another cluster")
	}
	return marker, r.pause().Require(ctx, succession.Replica, outdated.Ever)
}

// addMemberLosses completes the leader's results in s with the state of the members.
func (r *registry) addMemberLosses(s *adminv1.GetStatusResponse, regions verification.Regions) {
	s.Regions = regions.ListRegionsResponse
	tolerance := verification.ApplyJobs(s, r.backupDirectory() != "")
	p, members := s.GetProtection(), s.GetMembers()
	primary := r.roles.state.Load().primary
	sharedStore := !r.backup.storeInDataDir[primary]
	switch {
	case !sharedStore:
		verification.AddNodeLoss(p, members, tolerance, verification.Shared)
	case regions.Added: // The other regions have the layers.
		verification.AddNodeLoss(p, members, tolerance, verification.Separate)
	default:
		verification.AddNodeLoss(p, members, tolerance, r.backup.storeOnDataDisk[primary])
	}
	if regions.Added {
		regions.AddLosses(p, members, r.cfg.Backup.OwnLocation())
		return
	}
	verification.AddRegionLoss(p, members, sharedStore)
}

// VerifyProtection implements admin.Protection.
func (r *registry) VerifyProtection(ctx context.Context, send func(*adminv1.VerifyProtectionResponse) error) error {
	out, err := r.backup.verification.Verify(ctx, func() error {
		select {
		case <-r.draining:
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "this node is shutting down")
		default:
			return send(&adminv1.VerifyProtectionResponse{})
		}
	})
	if err != nil {
		return err
	}
	regions, err := r.readRegions(ctx)
	if err != nil {
		return err
	}
	s := r.nodeStatus(ctx)
	s.Jobs, s.Protection = r.jobHealth().Collect(ctx, s.GetMembers()), out.GetProtection()
	r.addMemberLosses(s, regions)
	return send(out)
}
