package audit

import (
	"context"
	"errors"
	"iter"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// archiveReader is the part of blobs.Archive that reads copies of segments.
type archiveReader interface {
	Get(ctx context.Context, name string) ([]byte, error)
	List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error]
}

// readableArchive returns the copies of the segments of a cluster and its predecessors, or nil if it has no archive.
func (t *Trail) readableArchive(system *metav1.System) archiveReader {
	if t.cfg.Inherited == nil || !system.GetRestored().GetFailover() {
		return t.cfg.Archive
	}
	ownPrefix := objectname.AuditPrefix + system.GetClusterId() + "/"
	return failoverArchive{backups: t.cfg.Archive, inherited: t.cfg.Inherited, ownPrefix: ownPrefix}
}

// failoverArchive reads the segments of earlier clusters from the former replica, unless the backups have them.
type failoverArchive struct {
	// backups is nil if backups are disabled.
	backups, inherited archiveReader
	ownPrefix          string
}

// locations returns the archives that may have a name or prefix, in the order of preference.
func (a failoverArchive) locations(name string) (all []archiveReader) {
	if a.backups != nil {
		all = append(all, a.backups)
	}
	if !strings.HasPrefix(name, a.ownPrefix) {
		all = append(all, a.inherited)
	}
	return all
}

func (a failoverArchive) Get(ctx context.Context, name string) ([]byte, error) {
	for _, archive := range a.locations(name) {
		content, err := archive.Get(ctx, name)
		if !errors.Is(err, blobs.ErrNotFound) {
			return content, err
		}
	}
	return nil, blobs.ErrNotFound
}

// List yields the first listing that is not empty.
func (a failoverArchive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		for _, archive := range a.locations(prefix) {
			found := false
			for o, err := range archive.List(ctx, prefix, after) {
				found = true
				if !yield(o, err) {
					return
				}
			}
			if found {
				return
			}
		}
	}
}
