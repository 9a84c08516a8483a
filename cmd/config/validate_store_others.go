package config

import (
	"context"
	"strconv"

	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
)

// checkOtherStores reports problems of the replica, the backup bucket, the marker locations, the stores of regions and the
// buckets of previous registries. Only unreadable files are errors, because a node starts while these stores are unavailable.
func (v *validator) checkOtherStores(ctx context.Context) {
	const notCopied = "nothing is copied to the replica"
	if r := v.Replica.Storage; v.Replica.Configured() {
		if reason := r.ForBucket().Unfit(); reason != "" {
			v.notice(r.nameKey("replica"), "%s", reason)
		}
		v.checkOtherStore(ctx, "replica", r, notCopied)
	}
	if c := v.BackupLocation(); v.Backup.Enabled && v.Backup.ownBucket && c.IsBucket() {
		if !c.SameBucket(v.Storage) {
			v.checkBucketSuitable("backup", c)
		}
		v.checkOtherStore(ctx, "backup", c, "no backups are stored")
	}
	if c := v.Storage.Marker; c != nil {
		v.checkOtherStore(ctx, "storage.marker", *c, "nothing is deleted")
	}
	if c := v.Replica.Storage.Marker; c != nil {
		v.checkOtherStore(ctx, "replica.marker", *c, notCopied)
	}
	for _, r := range v.OtherRegions() {
		if reason := r.Storage.ForBucket().Unfit(); reason != "" {
			v.notice(r.Storage.nameKey(r.Section), "%s", reason)
		}
		v.checkOtherStore(ctx, r.Section, r.Storage, "the store of region "+r.Name+" is not used")
	}
	for i, s := range v.Stores {
		if !s.Own && s.Storage.IsBucket() {
			v.checkOtherStore(ctx, join(storesPath, strconv.Itoa(i)), s.Storage, "the layers in store "+s.Name+" are not served")
		}
	}
}

// checkOtherStore checks that a directory is writable, or opens a bucket. Only `pontoon config check` sends a request to it.
func (v *validator) checkOtherStore(ctx context.Context, section string, c StorageConfig, consequence string) {
	if !c.IsBucket() {
		if err := checkWritable(c.Filesystem.RootDirectory); err != nil {
			v.notice(section+".filesystem.rootdirectory", "%v: %s until this is fixed", err, consequence)
		}
		return
	}
	v.openBucket(ctx, section, c, func(b *bucket.Bucket) {
		if v.occasion != Asked {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
		defer cancel()
		if err := b.Check(ctx); err != nil {
			v.notice(join(section, c.Driver), "%s until this is fixed: %s", consequence, oneLine(err.Error()))
		}
	})
}
