package checks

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
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

const (
	// verificationScratch is the folder in the data directory into which backups are restored.
	verificationScratch = "verification"
	// scratchMargin is the space that the scratch state leaves free in addition to cluster.disk.minfree.
	scratchMargin = 128 << 20
)

// openVerification registers the service through which other nodes read the leader's results.
func (k *Checks) openVerification() error {
	host := k.node.Transport()
	k.Verification.Leader = func() (grpc.ClientConnInterface, error) {
		leader := k.node.LeaderID()
		if host == nil || leader == "" || leader == k.node.ID() {
			return nil, errors.New("there is no leader")
		}
		return host.Conn(leader, transport.Control)
	}
	if host != nil {
		checkupv1.RegisterVerificationServiceServer(host.Registrar(), &k.Verification)
	}
	return os.RemoveAll(filepath.Join(k.cfg.Cluster.DataDir, verificationScratch)) // A crash may have left it.
}

// RunVerification is the leader job of the verification.
func (k *Checks) RunVerification(ctx context.Context, a storage.Roles) (err error) {
	for err == nil && ctx.Err() == nil {
		err = k.Verification.Lead(ctx, k.verificationConfig(ctx, a))
	}
	return err
}

func (k *Checks) verificationConfig(ctx context.Context, a storage.Roles) verification.Config {
	settings := k.cfg.Backup.Verify
	c := verification.Config{
		Ledger:    k.node, // not k.pause: polling must not consume injected faults
		Scheduled: settings.Enabled, Interval: settings.Interval, Layers: int(settings.Layers), Bytes: settings.Bytes,
		BytesPerSecond: k.cfg.Scrub.Bandwidth, MayScrub: !k.ScrubSchedule().Off,
		Scratch: filepath.Join(k.cfg.Cluster.DataDir, verificationScratch), Room: k.checkScratchRoom,
		Keys: k.storage.Backups.Keys, Logger: k.log,
		SecretAtRisk: func(ctx context.Context) bool { return len(k.storage.Backups.RestoreWarnings(ctx)) > 0 },
	}
	if k.cfg.Backup.Log {
		c.Log = k.node
	}
	if k.storage.Backups.Archive != nil {
		c.Primary, c.PrimaryName = k.primarySite(a), k.primaryName()
	}
	if k.storage.Stores.HasReplica() {
		c.Replica = k.replicaSite(a)
	}
	locations, imported := k.regionLocations(ctx), k.storage.ServingImports(ctx)
	c.StoresChanged = func(ctx context.Context) bool {
		sameName := func(a, b config.OldStoreConfig) bool { return a.Name == b.Name }
		return !maps.Equal(locations, k.regionLocations(ctx)) || !slices.EqualFunc(imported, k.storage.ServingImports(ctx), sameName)
	}
	k.addRegionSites(&c, locations)
	return c
}

func (k *Checks) checkScratchRoom() error {
	free, err := disk.Free(k.cfg.Cluster.DataDir)
	if err == nil && free < k.cfg.Cluster.MinFree+scratchMargin {
		return errors.New("cluster.datadir has too little free space for a second copy of the metadata")
	}
	return err
}

// inDataDir reports whether a store is a directory inside the data directory, also through a symbolic link.
func (k *Checks) inDataDir(c config.StorageConfig) bool {
	resolve := func(path string) string {
		absolute, _ := filepath.Abs(path)
		resolved, _ := filepath.EvalSymlinks(absolute) // A missing directory is compared by its name.
		return cmp.Or(resolved, absolute, path)
	}
	if c.IsBucket() {
		return false
	}
	rest, err := filepath.Rel(resolve(k.cfg.Cluster.DataDir), resolve(c.Filesystem.RootDirectory))
	return err == nil && filepath.IsLocal(rest)
}

// BackupDirectory returns the backup location if it is a directory that holds no store, and otherwise "".
func (k *Checks) BackupDirectory() string {
	if !k.cfg.Backup.Enabled || storage.BackupsFollowLayers(k.cfg) {
		return ""
	}
	return k.cfg.Backup.Directory
}

func (k *Checks) primarySite(a storage.Roles) *verification.Site {
	s, backups := a.Primary, k.cfg.BackupLocation()
	if storage.BackupsFollowLayers(k.cfg) {
		backups = s.Settings
	}
	return &verification.Site{
		Location: s.Location + ", " + backups.Place(), Archive: k.storage.Backups.Archive, Owns: k.storage.Owner.CheckOwner,
		Lag: k.backupLag, InDataDir: k.storeInDataDir[a.Primary] || k.inDataDir(backups), Directory: k.BackupDirectory(),
		Inspect: func(ctx context.Context) (verification.Placement, error) {
			return k.storage.Inventory.InspectPrimary(ctx, a)
		},
		Source: func(name string) (blobs.Source, error) {
			if name == storage.Name {
				return s.Blobs, nil
			}
			return k.storage.Imported.Source(name)
		},
		Open: func(ctx context.Context) (uint64, error) {
			archived, err := k.archivedLog()
			if err != nil {
				return 0, err
			}
			return archived.Head, k.pause.Require(ctx, succession.Primary, outdated.Ever)
		},
	}
}

// archivedLog returns how far the log is archived, or why the primary store and the backups cannot be checked now.
func (k *Checks) archivedLog() (backup.Archived, error) {
	archived := k.storage.Backups.Job.Archived()
	switch {
	case k.storage.Identity.Right() != nil, k.storage.IsPrimaryGone():
		return archived, errors.New(k.primaryName() + " is missing, has lost data or is the wrong one")
	case k.storage.Stores.Incomplete():
		return archived, fmt.Errorf("%w: the stores are being swapped", verification.ErrPending)
	case k.cfg.Backup.Log && archived.Time.IsZero():
		return archived, cmp.Or(k.checkBackupsRun(), verification.ErrPending)
	}
	return archived, nil
}

// checkBackupsRun returns a short error while backups fail. The backup job reports the cause.
func (k *Checks) checkBackupsRun() error {
	if k.storage.Backups.Job.Problem() != nil {
		return errors.New("backups are failing")
	}
	return k.pause.CheckBackups()
}

func (k *Checks) checkScrubReads(ctx context.Context) error {
	if k.scrubSummary(ctx).Unreadable {
		return errors.New("the scrub cannot read some layers")
	}
	return nil
}

func (k *Checks) backupLag(ctx context.Context) (time.Duration, error) {
	archived, err := k.archivedLog()
	if err := cmp.Or(err, k.checkBackupsRun()); err != nil {
		return 0, err
	}
	if k.storage.Identity.Complete() != nil {
		return 0, errors.New(k.primaryName() + " lacks layers")
	}
	if err := k.checkScrubReads(ctx); err != nil {
		return 0, err
	}
	if applied, _ := k.node.State(); applied <= archived.Through || k.storage.Backups.Job.OnlyTicksAfter(archived.Through) {
		return 0, nil
	}
	return time.Since(archived.Time), nil
}

func (k *Checks) replicaSite(a storage.Roles) *verification.Site {
	s, replication := a.Replica, k.storage.Replicas[a.Primary]
	errIncomplete := fmt.Errorf("%w: the replica is being filled", verification.ErrPending)
	errFailing := errors.New("replication is failing")
	return &verification.Site{
		Location: s.Location, Archive: s.Archive, InDataDir: k.storeInDataDir[s],
		Source: func(string) (blobs.Source, error) { return s.Blobs, nil },
		Inspect: func(ctx context.Context) (verification.Placement, error) {
			return k.storage.Inventory.InspectReplica(ctx, a)
		},
		Owns: func(ctx context.Context) error {
			_, err := k.readOwnReplicaMarker(ctx, s)
			return err
		},
		Open: func(ctx context.Context) (uint64, error) {
			if k.storage.Backups.Job.Archived().Time.IsZero() && !k.storage.IsPrimaryGone() { // The key or the state may be wrong.
				return 0, cmp.Or(k.checkBackupsRun(), verification.ErrPending)
			}
			if replication.LastStatus(ctx).Complete.Index == 0 || k.storage.Stores.Incomplete() {
				return 0, errIncomplete
			}
			marker, err := k.readOwnReplicaMarker(ctx, s)
			return marker.Backups.Index, err
		},
		Lag: func(ctx context.Context) (time.Duration, error) {
			applied, _ := k.node.State()
			last := replication.LastStatus(ctx)
			switch unreadable := k.checkScrubReads(ctx); {
			case unreadable != nil:
				return 0, unreadable
			case k.storage.IsPrimaryGone() && last.Complete.Index > 0: // Copying fails, but the checks of the replica continue.
				return time.Since(last.Complete.Time), k.pause.CheckBackups()
			case len(last.Problems) > 0:
				return 0, errFailing
			case last.Complete.Index == 0:
				return 0, cmp.Or(k.checkBackupsRun(), errIncomplete)
			case last.Complete.Index >= applied:
				return 0, k.checkBackupsRun()
			}
			return time.Since(last.Complete.Time), k.checkBackupsRun()
		},
	}
}

// readOwnReplicaMarker returns the marker of the replica s, or an error unless it names this cluster and is not ahead of it.
func (k *Checks) readOwnReplicaMarker(ctx context.Context, s *storage.Store) (replica.Marker, error) {
	marker, err := s.ReadReplicaMarker(ctx)
	if err != nil {
		return marker, err
	}
	system, err := k.node.System()
	if err != nil {
		return marker, err
	}
	if marker.Failover != nil || !marker.Owner.Same(owner.OwnershipOf(system)) {
		return marker, errors.New("the replica belongs to another cluster")
	}
	return marker, k.pause.Require(ctx, succession.Replica, outdated.Ever)
}

// AddMemberLosses completes the leader's results in s with the state of the members.
func (k *Checks) AddMemberLosses(s *adminv1.GetStatusResponse, regions verification.Regions, brokenLinks [][]string) {
	s.Regions = regions.ListRegionsResponse
	tolerance := verification.ApplyMembers(s, brokenLinks)
	verification.ApplyJobs(s, k.BackupDirectory() != "")
	p, members := s.GetProtection(), s.GetMembers()
	primary := k.storage.Stores.Primary()
	sharedStore := !k.storeInDataDir[primary]
	switch {
	case !sharedStore:
		verification.AddNodeLoss(p, members, tolerance, verification.Shared)
	case regions.Added: // The other regions have the layers.
		verification.AddNodeLoss(p, members, tolerance, verification.Separate)
	default:
		verification.AddNodeLoss(p, members, tolerance, k.storeOnDataDisk[primary])
	}
	if regions.Added {
		regions.AddLosses(p, members, k.cfg.Backup.OwnLocation())
		return
	}
	verification.AddRegionLoss(p, members, sharedStore)
}

// primaryName returns the name of this node's store in messages, which can be read in any region.
func (k *Checks) primaryName() string {
	if len(k.cfg.Regions) == 0 {
		return "the primary store"
	}
	return "the store of region " + k.cfg.Cluster.Region
}
