package server

import (
	"context"
	"errors"

	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/protection"
)

// checkRules returns an error if a rule of b will delete layers or backups, or make them unreadable. b is nil for a directory.
func (r *registry) checkRules(ctx context.Context, b *bucket.Bucket) error {
	if b == nil {
		return nil
	}
	findings, err := b.Inspect(ctx, r.cfg.GC.Uploads)
	for _, finding := range findings {
		if finding.Grave && finding.Name != "uploads" {
			err = errors.Join(err, errors.New(finding.Text))
		}
	}
	return err
}

// inspectPrimary implements Site.Inspect for the primary store, which has the index i, and for the backup location.
func (r *registry) inspectPrimary(ctx context.Context, i int) (p protection.Placement, err error) {
	dataDir := r.cfg.Cluster.DataDir
	p.OnDataDisk = r.storeConfig(i).SameFileSystem(dataDir)
	if len(r.regionalStores(ctx)) == 0 {
		err = r.checkRules(ctx, r.roles.stores[i].bucket)
	}
	if backupsFollowLayers(r.cfg) {
		return p, err
	}
	if r.cfg.Cluster.Alone() && r.cfg.BackupLocation().SameFileSystem(dataDir) { // Several nodes check that they share it.
		p.OnDataDisk = true
	}
	return p, errors.Join(err, r.checkRules(ctx, r.backup.bucket))
}

// inspectReplica implements Site.Inspect for the replica of the store with the index i.
func (r *registry) inspectReplica(ctx context.Context, i int) (p protection.Placement, err error) {
	primary, second := r.storeConfig(i), r.storeConfig(1-i)
	p.OnDataDisk = second.SameFileSystem(r.cfg.Cluster.DataDir)
	switch alias, possible := second.AliasOf(primary); {
	case !primary.IsBucket():
		p.WithPrimary = second.SameFileSystem(primary.Filesystem.RootDirectory)
	case second.SameBucket(primary):
		p.WithPrimary = true
	case possible:
		b, err := bucket.Open(ctx, alias.ForBucket())
		if err != nil {
			return p, err
		}
		defer func() { _ = b.Close() }() // Nothing was written.
		p.WithPrimary = owner.MarkIn(b.Driver, r.log).Holds(ctx, r.node.ClusterID()) == nil
	}
	return p, r.checkRules(ctx, r.roles.stores[1-i].bucket)
}
