package config

import (
	"context"

	"github.com/pontoon-registry/pontoon/blobs/s3"
)

// checkReplicaStore reports a replica that cannot be used. Only unreadable files are errors, because a node starts while its
// replica is unavailable.
func (v *validator) checkReplicaStore(ctx context.Context) {
	const consequence = "nothing is copied to the replica until this is fixed"
	switch r := v.Replica.Storage; r.Driver {
	case "filesystem":
		if err := checkWritable(r.Filesystem.RootDirectory); err != nil {
			v.notice("replica.filesystem.rootdirectory", "%v: %s", err, consequence)
		}
	case "s3":
		if reason := r.S3.ForDriver().Unfit(); reason != "" {
			v.notice("replica.s3.bucket", "%s", reason)
		}
		v.openBucket(ctx, "replica.s3", r.S3, func(s *s3.Store) {
			if v.occasion != Asked {
				return
			}
			ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
			defer cancel()
			if err := s.Check(ctx); err != nil {
				v.notice("replica.s3", "%s: %s", consequence, oneLine(err.Error()))
			}
		})
	}
}
