package server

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
func (r *registry) checkRules(
	ctx context.Context, b *bucket.Bucket, p verification.Placement, ignored ...string,
) (_ verification.Placement, err error) {
	if b == nil {
		return p, nil
	}
	findings, inspectErr := b.Inspect(ctx, r.cfg.GC.Uploads)
	p.RulesUnread = p.RulesUnread || inspectErr != nil
	for _, finding := range findings {
		p.RulesUnread = p.RulesUnread || finding.RulesUnread
		if finding.Grave && finding.Name != "uploads" && !slices.Contains(ignored, finding.Name) {
			err = errors.Join(err, errors.New(finding.Text))
		}
	}
	return p, err
}

// inspectPrimary implements Site.Inspect for the primary store, which has the index i, the imported stores and the backups.
func (r *registry) inspectPrimary(ctx context.Context, i int) (p verification.Placement, err error) {
	p.OnDataDisk = r.onDataDisk(r.storeConfig(i))
	if len(r.regionalStores(ctx)) == 0 {
		p, err = r.checkRules(ctx, r.roles.stores[i].bucket, p)
	}
	for _, old := range r.servingImports(ctx) {
		var importErr error
		p, importErr = r.inspectImported(ctx, old, p)
		if importErr != nil {
			err = errors.Join(err, fmt.Errorf("imported store %s: %w", old.Name, importErr))
		}
	}
	if backupsFollowLayers(r.cfg) {
		return p, err
	}
	p.BackupsOnDataDisk = r.cfg.BackupLocation().SameFileSystem(r.cfg.Cluster.DataDir)
	p, backupErr := r.checkRules(ctx, r.backup.bucket, p)
	return p, errors.Join(err, backupErr)
}

// inspectImported adds an imported store to p. Only the rules that match its layers count.
func (r *registry) inspectImported(
	ctx context.Context, old config.OldStoreConfig, p verification.Placement,
) (verification.Placement, error) {
	p.OnDataDisk = max(p.OnDataDisk, r.onDataDisk(old.Storage))
	if old.Own || !old.Storage.IsBucket() { // The cluster's own bucket has its own check.
		return p, nil
	}
	b, err := bucket.Open(ctx, old.Storage.Below(blobs.OldFolder+"blobs").ForBucket())
	if err != nil {
		return p, err
	}
	defer func() { _ = b.Close() }() // Nothing was written.
	return r.checkRules(ctx, b, p, "objectlock")
}

// inspectReplica implements Site.Inspect for the replica of the store with the index i.
func (r *registry) inspectReplica(ctx context.Context, i int) (p verification.Placement, err error) {
	own := r.storeConfig(1 - i)
	p.OnDataDisk = r.onDataDisk(own)
	p.WithOtherStore, err = r.sharesStorage(ctx, own, r.storeConfig(i))
	p.RulesUnread = r.comparisonFailed(ctx, err)
	for _, old := range r.servingImports(ctx) {
		p.WithOtherStore = max(p.WithOtherStore, r.compareLocations(own, old.Storage))
	}
	return r.checkRules(ctx, r.roles.stores[1-i].bucket, p)
}

// inspectRegion implements Site.Inspect for a regional store.
func (r *registry) inspectRegion(ctx context.Context, region string) (p verification.Placement, err error) {
	p.WithOtherStore, err = r.regionSharesStorage(ctx, region)
	p.RulesUnread = r.comparisonFailed(ctx, err)
	return r.checkRules(ctx, r.regionStores[region].bucket, p)
}

// comparisonFailed logs the error of sharesStorage, and reports whether there is one.
func (r *registry) comparisonFailed(ctx context.Context, err error) bool {
	if err != nil && ctx.Err() == nil {
		r.log.WarnContext(ctx, "failed to check whether two stores share a bucket", "error", err)
	}
	return err != nil
}

// regionSharesStorage returns whether a region's store is in the bucket or file system of another.
func (r *registry) regionSharesStorage(ctx context.Context, region string) (worst verification.Sharing, _ error) {
	own, _ := r.cfg.Region(region)
	for _, s := range r.regionalStores(ctx) {
		other, configured := r.cfg.Region(s.Region)
		if !configured || s.Region == region {
			continue
		}
		sharing, err := r.sharesStorage(ctx, own.Storage, other.Storage)
		worst = max(worst, sharing)
		if worst == verification.Shared || err != nil {
			return worst, err
		}
	}
	return worst, nil
}

// onDataDisk returns whether c is on the file system of the data directory.
func (r *registry) onDataDisk(c config.StorageConfig) verification.Sharing {
	return r.compareFileSystems(c, r.cfg.Cluster.DataDir)
}

// compareFileSystems returns whether c is on the file system of dir. One network mount can span several volumes of a server, so only
// the operator can decide that for a directory that is declared as shared.
func (r *registry) compareFileSystems(c config.StorageConfig, dir string) verification.Sharing {
	switch {
	case !c.SameFileSystem(dir):
		return verification.Separate
	case !c.Filesystem.Shared:
		return verification.Shared
	case r.cfg.Backup.Verify.SeparateDisks:
		return verification.Separate
	}
	return verification.MaybeShared
}

// compareLocations returns whether c is in the bucket or file system of other. It sends no request.
func (r *registry) compareLocations(c, other config.StorageConfig) verification.Sharing {
	switch {
	case !other.IsBucket():
		return r.compareFileSystems(c, other.Filesystem.RootDirectory)
	case c.SameBucket(other):
		return verification.Shared
	}
	return verification.Separate
}

// sharesStorage is compareLocations for a store other that has the cluster's ownership marker. It also recognizes a second endpoint.
func (r *registry) sharesStorage(ctx context.Context, c, other config.StorageConfig) (verification.Sharing, error) {
	alias, possible := c.AliasOf(other)
	if sharing := r.compareLocations(c, other); sharing != verification.Separate || !possible {
		return sharing, nil
	}
	b, err := bucket.Open(ctx, alias.ForBucket())
	if err != nil {
		return verification.Separate, err
	}
	defer func() { _ = b.Close() }() // Nothing was written.
	err = owner.MarkIn(b.Driver, r.log).Holds(ctx, r.node.ClusterID())
	switch {
	case err == nil:
		return verification.Shared, nil
	case errors.Is(err, blobs.ErrUnavailable):
		return verification.Separate, err
	}
	return verification.Separate, context.Cause(ctx)
}
