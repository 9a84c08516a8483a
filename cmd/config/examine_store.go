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
)

// legacy is where distribution keeps its images in a store, whatever the driver
// (distribution, registry/storage/paths.go). Pontoon's own names never collide with it.
const legacy = "docker/registry/v2/"

// bucketTime is how long the bucket has to answer. Whether the store is well the start asks with more patience.
const bucketTime = 2 * time.Second

// store looks for what a start would refuse of the store, and for images that distribution left in it.
func (e *examination) store(ctx context.Context) {
	if c := e.Backup; c.Enabled && c.Directory == "" && c.S3.Bucket != "" {
		if c.S3.Bucket != e.Storage.S3.Bucket {
			e.fits("backup.s3.bucket", c.S3)
		}
		e.openBucket(ctx, "backup.s3", c.S3, func(*s3.Store) {}) // the duty says whether it answers
	}
	if e.Storage.Driver != "s3" {
		root := e.Storage.Filesystem.RootDirectory
		if exists(filepath.Join(root, legacy)) {
			e.legacy("storage.filesystem.rootdirectory", root)
		}
		if !exists(filepath.Join(root, "_objects")) {
			return // opening would make it
		}
		s, err := fs.Open(ctx, fs.Config{Root: root})
		if err != nil {
			e.refuse("storage.filesystem.rootdirectory", err)
			return
		}
		e.owned(ctx, s)
		e.refuse("storage.filesystem.rootdirectory", s.Close())
		return
	}
	if !e.fits("storage.s3.bucket", e.Storage.S3) {
		return
	}
	e.openBucket(ctx, "storage.s3", e.Storage.S3, func(s *s3.Store) {
		ctx, cancel := context.WithTimeout(ctx, bucketTime)
		defer cancel()
		if e.on == Asked && !e.answers(ctx, s) {
			return
		}
		e.owned(ctx, s)
		// Who may not list is told so by what needs it (gc); that the bucket does not answer the start says.
		if found, err := s.Holds(ctx, legacy); err == nil && found {
			e.legacy("storage.s3.bucket", "the bucket "+e.Storage.S3.Bucket)
		}
	})
}

// fits refuses a bucket in which no new registry can begin. Of several nodes the start knows whether they found one.
func (e *examination) fits(key string, c S3Config) bool {
	why := c.ForDriver().Unfit()
	switch {
	case why == "":
		return true
	case e.member() || !e.Cluster.Alone():
		e.tell(key, "%s; only a cluster that already uses this bucket can start", why)
		return true
	}
	e.refuse(key, errors.New(why))
	return false
}

// owned refuses a store of another cluster to a node that would found one by itself, such as that of a container made anew.
func (e *examination) owned(ctx context.Context, objects blobs.Objects) {
	if e.Cluster.Alone() {
		e.refuse("storage", cluster.ExamineStore(ctx, e.Cluster.DataDir, owner.MarkIn(objects, e.log)))
	}
}

// openBucket reads the files and credentials of a bucket, and asks it nothing by itself.
func (e *examination) openBucket(ctx context.Context, section string, c S3Config, look func(*s3.Store)) {
	s, err := s3.Open(ctx, c.ForDriver())
	if err != nil {
		e.refuse(section, err)
		return
	}
	look(s)
	e.refuse(section, s.Close())
}

// answers asks the bucket as a start does. A network that is away is no reason to refuse a configuration; a bucket that says no is
// one, and so is an endpoint where nobody speaks, for a new node: it would end.
func (e *examination) answers(ctx context.Context, s *s3.Store) bool {
	err := s.Check(ctx)
	switch {
	case err == nil:
		return true
	case s3.Unreachable(err) && !e.member():
		e.refuse("storage.s3", fmt.Errorf("open storage.s3: %w", err))
	case errors.Is(err, blobs.ErrUnavailable) || ctx.Err() != nil:
		e.tell("storage.s3", "the bucket did not respond within %v and was not checked; a node needs it for its first start: %s", bucketTime, oneLine(err.Error()))
	default:
		e.refuse("storage.s3", fmt.Errorf("open storage.s3: %w", err))
	}
	return false
}

// member says whether the node is in a cluster already: then it starts without its store.
func (e *examination) member() bool {
	var who struct {
		Cluster string `json:"cluster_id"`
	}
	body, err := os.ReadFile(filepath.Join(e.Cluster.DataDir, "node.json"))
	return err == nil && json.Unmarshal(body, &who) == nil && who.Cluster != ""
}

func (e *examination) legacy(key, where string) {
	e.tell(key, "%s contains images of distribution in %s. They are not served until you import them with `pontoon import in-place`. "+
		"Alternatively, run the old registry on another port, copy them with `pontoon import registry OLD-HOST:PORT`, and only then delete that directory. "+
		"After an import in place, do not delete it until `pontoon import status` shows that it is no longer needed", where, legacy)
}
