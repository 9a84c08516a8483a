package config

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
)

// distributionPrefix is the prefix under which distribution stores images with every driver (registry/storage/paths.go in
// its source). Pontoon's object names never collide with it.
const distributionPrefix = "docker/registry/v2/"

// bucketTimeout limits requests to the bucket during validation. Startup waits longer.
const bucketTimeout = 2 * time.Second

// checkStore reports storage problems that would prevent startup, and images that distribution left in the store.
func (v *validator) checkStore(ctx context.Context) {
	v.checkOtherStores(ctx)
	if !v.Storage.IsBucket() {
		root := v.Storage.Filesystem.RootDirectory
		if err := fs.CheckResponds(root); err != nil {
			v.notice(v.StorageSection()+".filesystem.rootdirectory", "%v: this node cannot use its layers until this is fixed", err)
			return
		}
		if exists(filepath.Join(root, distributionPrefix)) {
			v.noticeDistributionImages(v.StorageSection()+".filesystem.rootdirectory", root)
		}
		if !exists(filepath.Join(root, "_objects")) {
			return // opening the store would create it
		}
		s, err := fs.Open(ctx, fs.Config{Root: root})
		if err != nil {
			v.reject(v.StorageSection()+".filesystem.rootdirectory", err)
			return
		}
		v.checkStoreOwner(ctx, s)
		v.reject(v.StorageSection()+".filesystem.rootdirectory", s.Close())
		return
	}
	if !v.checkBucketSuitable(v.StorageSection(), v.Storage) {
		return
	}
	v.openBucket(ctx, v.StorageSection(), v.Storage, func(s *bucket.Bucket) {
		ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
		defer cancel()
		if v.occasion == Asked && !v.probeBucket(ctx, s) {
			return
		}
		v.checkStoreOwner(ctx, s)
		// Ignore errors: garbage collection reports a missing list permission, and startup reports an unreachable bucket.
		if found, err := s.Holds(ctx, distributionPrefix); err == nil && found {
			f := v.Storage.fields()
			v.noticeDistributionImages(v.Storage.nameKey(v.StorageSection()), "the "+f.noun+" "+*f.name)
		}
	})
}

// checkBucketSuitable rejects a bucket that a new registry cannot use, and reports whether validation can continue. In a
// multi-node configuration it only adds a notice, because only startup knows whether the cluster is new.
func (v *validator) checkBucketSuitable(section string, c StorageConfig) bool {
	key, reason := c.nameKey(section), c.ForBucket().Unfit()
	switch {
	case reason == "":
		return true
	case v.isMember() || !v.Cluster.Alone():
		v.notice(key, "%s; only a cluster that already uses this bucket can start", reason)
		return true
	}
	v.reject(key, errors.New(reason))
	return false
}

// checkStoreOwner rejects another cluster's store if this node would bootstrap a new cluster alone, as a recreated
// container does. It also rejects a primary store for a standby that has no nodes to join.
func (v *validator) checkStoreOwner(ctx context.Context, objects blobs.Objects) {
	if !v.Cluster.Alone() && !v.FirstNode {
		return
	}
	mark := owner.MarkIn(objects, v.log)
	err := cluster.ExamineStore(ctx, v.Cluster.DataDir, mark)
	if err != nil && v.Standby.Enabled {
		id, _, _ := mark.Owner(ctx) // ExamineStore has just read it.
		err = fmt.Errorf("it is the primary store of cluster %.64q: set storage to the replica of that cluster. "+
			"After a failover, join that cluster with cluster.join instead", id)
	}
	v.reject(v.StorageSection(), err)
}

// openBucket loads a bucket's files and credentials and passes the store to use. It sends no request itself.
func (v *validator) openBucket(ctx context.Context, section string, c StorageConfig, use func(*bucket.Bucket)) {
	section = join(section, c.Driver)
	s, err := bucket.Open(ctx, c.ForBucket())
	if err != nil {
		v.reject(section, err)
		return
	}
	use(s)
	v.reject(section, s.Close())
}

// probeBucket runs the startup check of the bucket and reports whether it passed. A temporary outage is only a notice. A
// rejected request is an error, and so is an unreachable endpoint for a new node, which would exit.
func (v *validator) probeBucket(ctx context.Context, s *bucket.Bucket) bool {
	section, err := v.StorageSection()+"."+v.Storage.Driver, s.Check(ctx)
	switch {
	case err == nil:
		return true
	case s3.Unreachable(err) && !v.isMember():
		v.reject(section, fmt.Errorf("open %s: %w", section, err))
	case errors.Is(err, blobs.ErrUnavailable) || ctx.Err() != nil:
		v.notice(section, "the bucket did not respond within %v and was not checked; a node needs it for its first start: %s",
			bucketTimeout, oneLine(err.Error()))
	default:
		v.reject(section, fmt.Errorf("open %s: %w", section, err))
	}
	return false
}

// isMember reports whether the node already belongs to a cluster. A member can start while its store is unavailable.
func (v *validator) isMember() bool {
	var owner struct {
		Cluster string `json:"cluster_id"`
	}
	body, err := os.ReadFile(filepath.Join(v.Cluster.DataDir, "node.json"))
	return err == nil && json.Unmarshal(body, &owner) == nil && owner.Cluster != ""
}

func (v *validator) noticeDistributionImages(key, where string) {
	v.notice(key, "%s contains images of distribution in %s. They are not served until you import them with `pontoon import in-place`. "+
		"Alternatively, run the old registry on another port, copy them with `pontoon import registry OLD-HOST:PORT`, "+
		"and only then delete that directory. "+
		"After an import in place, do not delete it until `pontoon import status` shows that it is not in use",
		where, distributionPrefix)
}
