package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
)

// checkRules returns an error if a rule of b will delete layers or backups, or make them unreadable. b is nil for a directory.
// It returns p with RulesUnread set if the rules are unknown. ignored names the findings that do not apply.
func (in *Inventory) checkRules(
	ctx context.Context, b *bucket.Bucket, p verification.Placement, ignored ...string,
) (_ verification.Placement, err error) {
	if b == nil {
		return p, nil
	}
	findings, inspectErr := b.Inspect(ctx, in.cfg.GC.Uploads)
	p.RulesUnread = p.RulesUnread || inspectErr != nil
	p.RulesHidden = p.RulesHidden || (b.HidesRules && !in.cfg.Backup.Verify.LifecycleChecked)
	for _, finding := range findings {
		p.RulesUnread = p.RulesUnread || finding.RulesUnread
		if finding.Grave && finding.Name != "uploads" && !slices.Contains(ignored, finding.Name) {
			err = errors.Join(err, errors.New(finding.Text))
		}
	}
	return p, err
}

// checkStoreRules is checkRules for a store and its marker location.
func (in *Inventory) checkStoreRules(ctx context.Context, s *Store, p verification.Placement) (verification.Placement, error) {
	p, err := in.checkRules(ctx, s.bucket, p)
	for _, folder := range s.markerLocation.folders {
		var markerErr error
		if p, markerErr = in.checkRules(ctx, folder, p); markerErr != nil {
			const text = "the marker location %s has a rule that affects markers as it would affect layers: %w"
			return p, errors.Join(err, fmt.Errorf(text, s.markerLocation.Name, markerErr))
		}
	}
	return p, err
}

// InspectPrimary implements Site.Inspect for the primary store, the imported stores and the backups.
func (in *Inventory) InspectPrimary(ctx context.Context, roles Roles) (p verification.Placement, err error) {
	p.OnDataDisk = in.OnDataDisk(roles.Primary.Settings)
	if len(in.member.RegionalStores(ctx)) == 0 {
		p, err = in.checkStoreRules(ctx, roles.Primary, p)
	}
	for _, old := range in.member.ServingImports(ctx) {
		var importErr error
		p, importErr = in.inspectImported(ctx, old, p)
		if importErr != nil {
			err = errors.Join(err, fmt.Errorf("imported store %s: %w", old.Name, importErr))
		}
	}
	if BackupsFollowLayers(in.cfg) {
		return p, err
	}
	p.BackupsOnDataDisk = in.cfg.BackupLocation().SameFileSystem(in.cfg.Cluster.DataDir)
	p, backupErr := in.checkRules(ctx, in.member.Backups.bucket, p)
	return p, errors.Join(err, backupErr)
}

// inspectImported adds an imported store to p. Only the rules that match its layers count.
func (in *Inventory) inspectImported(
	ctx context.Context, old config.OldStoreConfig, p verification.Placement,
) (verification.Placement, error) {
	p.OnDataDisk = max(p.OnDataDisk, in.OnDataDisk(old.Storage))
	if old.Own || !old.Storage.IsBucket() { // The cluster's own bucket has its own check.
		return p, nil
	}
	b, err := bucket.Open(ctx, old.Storage.Below(blobs.OldFolder+"blobs").ForBucket())
	if err != nil {
		return p, err
	}
	defer func() { _ = b.Close() }() // Nothing was written.
	return in.checkRules(ctx, b, p, "objectlock")
}

// InspectReplica implements Site.Inspect for the replica.
func (in *Inventory) InspectReplica(ctx context.Context, roles Roles) (p verification.Placement, err error) {
	own := roles.Replica.Settings
	p, err = in.placeReplica(ctx, own, roles.Primary.Settings)
	p.RulesUnread = in.comparisonFailed(ctx, err)
	for _, old := range in.member.ServingImports(ctx) {
		p.WithOtherStore = max(p.WithOtherStore, in.compareLocations(own, old.Storage))
	}
	return in.checkStoreRules(ctx, roles.Replica, p)
}

// placeReplica compares a replica, and the marker location that a failover needs too, with the data disk and the primary store.
func (in *Inventory) placeReplica(ctx context.Context, own, primary config.StorageConfig) (p verification.Placement, err error) {
	for c := &own; c != nil; c = c.Marker {
		sharing, sharingErr := in.sharesStorage(ctx, *c, primary)
		p.OnDataDisk, p.WithOtherStore = max(p.OnDataDisk, in.OnDataDisk(*c)), max(p.WithOtherStore, sharing)
		p.MayShareSite = p.MayShareSite || in.mayShareSite(*c, primary)
		err = errors.Join(err, sharingErr)
	}
	return p, err
}

// InspectRegion implements Site.Inspect for a regional store.
func (in *Inventory) InspectRegion(ctx context.Context, region string) (p verification.Placement, err error) {
	own, _ := in.cfg.Region(region)
	p, err = in.placeRegion(ctx, own.Storage, in.otherRegions(ctx, region))
	p.RulesUnread = in.comparisonFailed(ctx, err)
	return in.checkStoreRules(ctx, in.member.Stores.Regional[region], p)
}

// mayShareSite reports whether two stores use one service. Only the operator knows whether that service spans several sites.
func (in *Inventory) mayShareSite(c, other config.StorageConfig) bool {
	return c.SameService(other) && !in.cfg.Backup.Verify.SeparateSites
}

// comparisonFailed logs the error of sharesStorage, and reports whether there is one.
func (in *Inventory) comparisonFailed(ctx context.Context, err error) bool {
	if err != nil && ctx.Err() == nil {
		in.member.log.WarnContext(ctx, "failed to check whether two stores share a bucket", "error", err)
	}
	return err != nil
}

// otherRegions returns the settings of the cluster's stores, except that of one region.
func (in *Inventory) otherRegions(ctx context.Context, region string) (others []config.RegionConfig) {
	for _, s := range in.member.RegionalStores(ctx) {
		if other, configured := in.cfg.Region(s.Region); configured && s.Region != region {
			others = append(others, other)
		}
	}
	return others
}

// placeRegion compares a regional store with the others. Like a replica, it is unusable without its marker location.
func (in *Inventory) placeRegion(
	ctx context.Context, own config.StorageConfig, others []config.RegionConfig,
) (p verification.Placement, err error) {
	for _, other := range others {
		pair, pairErr := in.placeReplica(ctx, own, other.Storage)
		p.WithOtherStore, p.MayShareSite = max(p.WithOtherStore, pair.WithOtherStore), p.MayShareSite || pair.MayShareSite
		err = errors.Join(err, pairErr)
	}
	return p, err
}

// OnDataDisk returns whether c is on the file system of the data directory.
func (in *Inventory) OnDataDisk(c config.StorageConfig) verification.Sharing {
	return in.compareFileSystems(c, in.cfg.Cluster.DataDir)
}

// compareFileSystems returns whether c is on the file system of dir. One network mount can span several volumes of a server, so only
// the operator can decide that for a directory that is declared as shared.
func (in *Inventory) compareFileSystems(c config.StorageConfig, dir string) verification.Sharing {
	switch {
	case !c.SameFileSystem(dir):
		return verification.Separate
	case !c.Filesystem.Shared:
		return verification.Shared
	case in.cfg.Backup.Verify.SeparateDisks:
		return verification.Separate
	}
	return verification.MaybeShared
}

// compareLocations returns whether c is in the bucket or file system of other. It sends no request.
func (in *Inventory) compareLocations(c, other config.StorageConfig) verification.Sharing {
	switch {
	case !other.IsBucket():
		return in.compareFileSystems(c, other.Filesystem.RootDirectory)
	case c.SameBucket(other):
		return verification.Shared
	}
	return verification.Separate
}

// sharesStorage is compareLocations for a store other that has the cluster's ownership marker. It also recognizes a second endpoint.
func (in *Inventory) sharesStorage(ctx context.Context, c, other config.StorageConfig) (verification.Sharing, error) {
	alias, possible := c.AliasOf(other)
	if sharing := in.compareLocations(c, other); sharing != verification.Separate || !possible {
		return sharing, nil
	}
	b, err := bucket.Open(ctx, alias.ForBucket())
	if err != nil {
		return verification.Separate, err
	}
	defer func() { _ = b.Close() }() // Nothing was written.
	err = owner.MarkIn(b.Driver, in.member.log).Holds(ctx, in.member.node.ClusterID())
	switch {
	case err == nil:
		return verification.Shared, nil
	case errors.Is(err, blobs.ErrUnavailable):
		return verification.Separate, err
	}
	return verification.Separate, context.Cause(ctx)
}
