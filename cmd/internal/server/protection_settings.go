package server

import (
	"context"
	"errors"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/protection"
)

// checkRules returns an error if a rule of b will delete layers or backups, or make them unreadable. b is nil for a directory.
// It returns p with RulesUnread set if the rules are unknown.
func (r *registry) checkRules(ctx context.Context, b *bucket.Bucket, p protection.Placement) (_ protection.Placement, err error) {
	if b == nil {
		return p, nil
	}
	findings, inspectErr := b.Inspect(ctx, r.cfg.GC.Uploads)
	p.RulesUnread = p.RulesUnread || inspectErr != nil
	for _, finding := range findings {
		p.RulesUnread = p.RulesUnread || finding.RulesUnread
		if finding.Grave && finding.Name != "uploads" {
			err = errors.Join(err, errors.New(finding.Text))
		}
	}
	return p, err
}

// inspectPrimary implements Site.Inspect for the primary store, which has the index i, and for the backup location.
func (r *registry) inspectPrimary(ctx context.Context, i int) (p protection.Placement, err error) {
	dataDir := r.cfg.Cluster.DataDir
	p.OnDataDisk = r.storeConfig(i).SameFileSystem(dataDir)
	if len(r.regionalStores(ctx)) == 0 {
		p, err = r.checkRules(ctx, r.roles.stores[i].bucket, p)
	}
	if backupsFollowLayers(r.cfg) {
		return p, err
	}
	p.BackupsOnDataDisk = r.cfg.BackupLocation().SameFileSystem(dataDir)
	p, backupErr := r.checkRules(ctx, r.backup.bucket, p)
	return p, errors.Join(err, backupErr)
}

// inspectReplica implements Site.Inspect for the replica of the store with the index i.
func (r *registry) inspectReplica(ctx context.Context, i int) (p protection.Placement, err error) {
	p.OnDataDisk = r.storeConfig(1 - i).SameFileSystem(r.cfg.Cluster.DataDir)
	p.WithOtherStore, err = r.sharesStorage(ctx, r.storeConfig(1-i), r.storeConfig(i))
	p.RulesUnread = r.comparisonFailed(ctx, err)
	return r.checkRules(ctx, r.roles.stores[1-i].bucket, p)
}

// inspectRegion implements Site.Inspect for a regional store.
func (r *registry) inspectRegion(ctx context.Context, region string) (p protection.Placement, err error) {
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

// regionSharesStorage reports whether a region's store is in the bucket or file system of another.
func (r *registry) regionSharesStorage(ctx context.Context, region string) (bool, error) {
	own, _ := r.cfg.Region(region)
	for _, s := range r.regionalStores(ctx) {
		other, configured := r.cfg.Region(s.Region)
		if !configured || s.Region == region || other.Storage.Filesystem.Shared {
			continue
		}
		if shared, err := r.sharesStorage(ctx, own.Storage, other.Storage); shared || err != nil {
			return shared, err
		}
	}
	return false, nil
}

// sharesStorage reports whether c is in the bucket or file system of other, which has the cluster's ownership marker.
func (r *registry) sharesStorage(ctx context.Context, c, other config.StorageConfig) (bool, error) {
	if !other.IsBucket() {
		return c.SameFileSystem(other.Filesystem.RootDirectory), nil
	}
	alias, possible := c.AliasOf(other)
	if same := c.SameBucket(other); same || !possible {
		return same, nil
	}
	b, err := bucket.Open(ctx, alias.ForBucket())
	if err != nil {
		return false, err
	}
	defer func() { _ = b.Close() }() // Nothing was written.
	err = owner.MarkIn(b.Driver, r.log).Holds(ctx, r.node.ClusterID())
	if errors.Is(err, blobs.ErrUnavailable) {
		return false, err
	}
	return err == nil, context.Cause(ctx)
}
