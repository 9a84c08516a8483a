package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/meta"
)

// markerLocation is the open bucket or directory of storage.marker or replica.marker. The zero value means none.
type markerLocation struct {
	*owner.Location
	// bucket is nil for a directory.
	bucket      *bucket.Bucket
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
		return markerLocation{&owner.Location{Name: c.Place(), Markers: newMarkers(b.Driver, b.Archive, "", nil)}, b, b.Close}, nil
	}
	dir, err := fs.Open(ctx, fs.Config{Root: c.Filesystem.RootDirectory, Existing: true})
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
	}, nil, dir.Close}, nil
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
func (r *registry) stopRewritingMarkers(context.Context) error {
	finalized := func() bool {
		system, _ := r.node.System() // Health checks report an unreadable state.
		return system.GetVersion() >= meta.StoreIdentityVersion
	}
	for _, s := range slices.AppendSeq(r.roles.stores[:], maps.Values(r.regionStores)) {
		if s != nil {
			s.markers.StopRewriting(finalized)
		}
	}
	return nil
}

// openMarkers makes s.objects follow and protect the markers of the store in the given section.
func (s *store) openMarkers(ctx context.Context, c config.StorageConfig, section string) (err error) {
	section += ".marker"
	if s.markerLocation, err = openMarkerLocation(ctx, c.Marker, section); err != nil {
		return errors.Join(err, s.close())
	}
	s.markers = newMarkers(s.objects, s.archive, section, s.markerLocation.Location)
	s.driverObjects, s.objects, s.close = s.objects, s.markers, s.markerLocation.closingAlso(s.close)
	return nil
}

// withMarkers returns b with Objects that follow the pointers to markers. location may be nil.
func (b StoredBackups) withMarkers(ctx context.Context, location *config.StorageConfig) (StoredBackups, error) {
	const section = "storage.marker"
	l, err := openMarkerLocation(ctx, location, section)
	if err != nil {
		return StoredBackups{}, errors.Join(err, b.Close())
	}
	return StoredBackups{b.Archive, newMarkers(b.Objects, b.Archive, section, l.Location), l.closingAlso(b.Close)}, nil
}

// mayBeInUse reports whether a store without an ownership marker may belong to another cluster, because earlier releases could
// not write a marker to it. Only an operator may then take ownership (OWNER-5).
func (s *store) mayBeInUse(ctx context.Context) (bool, error) {
	s = s.current()
	if inPlace, err := s.markers.KeptInPlace(ctx); inPlace || err != nil {
		return false, err
	}
	listCtx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	for _, err := range s.blobs.List(listCtx, "", "") {
		if listCtx.Err() != nil { // The listing has to skip many other objects.
			return true, ctx.Err()
		}
		return true, err
	}
	return false, nil
}

// MayBeInUse reports whether the cluster's own store may belong to another cluster even if it has no ownership marker.
func (s *OfflineStore) MayBeInUse(ctx context.Context) (bool, error) { return s.store.mayBeInUse(ctx) }

// checkOwnerWithAdvice is like checkOwner, but its error says how to become the owner.
func (g *garbageCollection) checkOwnerWithAdvice(ctx context.Context) error {
	err := g.checkOwner(ctx)
	if last := g.mark.Last(); errors.Is(err, owner.ErrNotOwner) && last != nil && last.Held != nil {
		return errors.New(last.Problem())
	}
	return err
}

// renewMarkerCredentials switches the marker locations to the credentials in c.
func (r *registry) renewMarkerCredentials(ctx context.Context, c *config.Config) (err error) {
	renew := func(s *store, section string, location *config.StorageConfig) {
		if location != nil {
			err = errors.Join(err, r.renewCredentials(ctx, section, s.markerLocation.bucket, *location))
		}
	}
	renew(r.store, "storage.marker", c.Storage.Marker)
	if r.hasReplica() {
		renew(r.roles.stores[1], "replica.marker", c.Replica.Storage.Marker)
	}
	return err
}
