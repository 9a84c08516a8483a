package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/meta"
)

// markerLocation is the open bucket or directory of storage.marker or replica.marker. The zero value means none.
type markerLocation struct {
	*owner.Location
	// bucket is nil for a directory.
	bucket *bucket.Bucket
	// folders has the bucket below each of bucket.MarkerFolders, for its lifecycle rules.
	folders     []*bucket.Bucket
	closeDriver func() error
}

// openMarkerLocation opens c, which may be nil. It sends no request, and creates no directory.
func openMarkerLocation(ctx context.Context, c *config.StorageConfig, section string) (markerLocation, error) {
	if c == nil {
		return markerLocation{}, nil
	}
	if c.IsBucket() {
		b, err := bucket.Open(ctx, c.ForBucket())
		if err != nil {
			return markerLocation{}, fmt.Errorf("open %s.%s: %w", section, c.Driver, err)
		}
		l := markerLocation{&owner.Location{Name: c.Place(), Markers: newMarkers(b.Driver, b.Archive, "", nil)}, b, nil, b.Close}
		for _, name := range bucket.MarkerFolders {
			folder, err := bucket.Open(ctx, c.Below(name).ForBucket())
			if err != nil {
				return markerLocation{}, errors.Join(fmt.Errorf("open %s.%s: %w", section, c.Driver, err), l.closeDriver())
			}
			l.folders, l.closeDriver = append(l.folders, folder), l.closingAlso(folder.Close)
		}
		return l, nil
	}
	dir, err := fs.Open(ctx, fs.Config{Root: c.Filesystem.RootDirectory, Existing: true, MayHang: true})
	if err != nil {
		return markerLocation{}, fmt.Errorf("open %s.filesystem: %w", section, err)
	}
	prepare := func(create bool) error {
		_, err := dir.Follow()
		switch {
		case !errors.Is(err, fs.ErrMissing):
			return err
		case create:
			return dir.Make()
		}
		return blobs.ErrNotFound
	}
	return markerLocation{&owner.Location{
		Name:    c.Place(),
		Markers: newMarkers(dir, dir.Archive(), "", nil),
		Prepare: prepare,
	}, nil, nil, dir.Close}, nil
}

// closingAlso returns a function that calls closeStore, and closes the location.
func (l markerLocation) closingAlso(closeStore func() error) func() error {
	if l.Location == nil {
		return closeStore
	}
	return func() error { return errors.Join(closeStore(), l.closeDriver()) }
}

// newMarkers returns the ownership markers of a driver. section is that of the marker location, which may be nil.
func newMarkers(driver blobs.Objects, archive blobs.Archive, section string, location *owner.Location) *owner.Markers {
	c := owner.MarkersConfig{Objects: driver, Archive: archive, Setting: section, Location: location}
	if s3, ok := driver.(interface {
		Overwrite(context.Context, string, []byte) error
	}); ok {
		c.Overwrite = s3.Overwrite
	}
	if b, ok := driver.(bucket.Driver); ok {
		c.Delete = b.DeleteObject
	}
	return owner.NewMarkers(c)
}

// stopRewritingMarkers applies OWNER-6 to all configured stores, from the moment at which the upgrade is finalized.
func (m *Member) stopRewritingMarkers() {
	finalized := func() bool {
		system, _ := m.node.System() // Health checks report an unreadable state.
		return system.GetVersion() >= meta.StoreIdentityVersion
	}
	for _, s := range m.Stores.all {
		s.markers.StopRewriting(finalized)
	}
}

// openMarkers makes s.Objects follow and protect the markers of the store in the given section.
func (s *Store) openMarkers(ctx context.Context, c config.StorageConfig, section string) (err error) {
	section += ".marker"
	if s.markerLocation, err = openMarkerLocation(ctx, c.Marker, section); err != nil {
		return errors.Join(err, s.close())
	}
	s.markers = newMarkers(s.driverObjects, s.Archive, section, s.markerLocation.Location)
	s.Objects, s.close = s.markers, s.markerLocation.closingAlso(s.close)
	return nil
}

// mayBeInUse reports whether a store without an ownership marker may belong to another cluster, because earlier releases could
// not write a marker to it. Only an operator may then take ownership (OWNER-5).
func (s *Store) mayBeInUse(ctx context.Context) (bool, error) {
	if inPlace, err := s.markers.KeptInPlace(ctx); inPlace || err != nil {
		return false, err
	}
	listCtx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	for _, err := range s.Blobs.List(listCtx, "", "") {
		if listCtx.Err() != nil { // The listing has to skip many other objects.
			return true, ctx.Err()
		}
		return true, err
	}
	return false, nil
}

// mark returns the store's ownership marker.
func (s *Store) mark(log *slog.Logger) owner.Mark { return owner.MarkIn(s.Objects, log) }

// ReadReplicaMarker returns the marker of a replica, or an error if the store is unavailable or has none.
func (s *Store) ReadReplicaMarker(ctx context.Context) (replica.Marker, error) {
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	if prepare := s.forReplica().Prepare; prepare != nil {
		if err := prepare(false); err != nil {
			return replica.Marker{}, err
		}
	}
	marker, _, err := replica.ReadMarker(ctx, s.Objects)
	return marker, err
}
