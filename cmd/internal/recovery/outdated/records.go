package outdated

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
)

// Location is a store or a backup location.
type Location struct {
	// Name is unique, and does not change with the role.
	Name string
	Role succession.Role
	// Check returns an error if the location is known to be unmounted or the wrong one.
	Check func(context.Context) error
	// Heads is the location's archive, and Backups is its decrypted view.
	Heads, Backups blobs.Archive
	// Markers holds the ownership markers, and Objects the position. Both are nil for the role Backups.
	Markers, Objects blobs.Objects
}

// records holds what was read from a location. It does not depend on the cluster's own history.
type records struct {
	// began is when the reading began.
	began time.Time
	heads map[string]head
	// garbage lists the heads that a later head has replaced.
	garbage []string
	// archived is the end of the backups, and position is the record of earlier releases. A quick reading leaves both zero.
	archived, position backup.Position
	// marker is the ownership marker of a primary store. It is zero if markerErr is set.
	marker    owner.Ownership
	markerErr error
	replica   replica.Marker
	// unprotected is true if a recovered cluster could not take the marker.
	unprotected bool
}

func (r *records) isMarkerUnknown() bool { return r.markerErr != nil && !owner.IsMissing(r.markerErr) }

// read reads a location. Unless thorough is set, it reads only the heads and markers.
func (g *Guard) read(ctx context.Context, l Location, before finding, thorough bool) (r records, err error) {
	s := g.state.Load()
	r.began = time.Now()
	if err := l.Check(ctx); err != nil {
		return r, err
	}
	if l.Role == succession.Primary && l.Objects != nil && (thorough || s.version < versionOfTimelines) {
		if r.position, _, err = readPosition(ctx, l.Objects, s.cluster.ID); err != nil {
			return r, err
		}
	}
	if l.Heads != nil {
		err = g.readArchive(ctx, l, &r, before, thorough)
	}
	if err != nil || l.Markers == nil {
		return r, err
	}
	err = g.readMarkers(ctx, l, &r)
	return r, err
}

// readArchive reads the backups before the heads, because a copy writes them in the opposite order.
func (g *Guard) readArchive(ctx context.Context, l Location, r *records, before finding, thorough bool) (err error) {
	self := g.state.Load().self
	if thorough {
		own := backup.Position{Incarnation: self.Incarnation}
		own.Index, _ = g.cfg.Node.State()
		r.archived, err = backup.LastPosition(ctx, l.Backups, self.Cluster, own)
		// The credentials of a store without backups need not allow this listing.
		optional := l.Role == succession.Primary && !errors.Is(err, blobs.ErrUnavailable)
		if err != nil && !optional {
			return err
		}
	}
	return r.readHeads(ctx, l.Heads, self.Cluster, before)
}

func (g *Guard) readMarkers(ctx context.Context, l Location, r *records) (err error) {
	// Without a readable marker, garbage collection deletes nothing and reports that.
	r.marker, r.markerErr = owner.MarkIn(l.Markers, g.cfg.Log).Contents(ctx)
	switch s := g.state.Load(); {
	case l.Role == succession.Replica:
		r.replica, _, err = replica.ReadMarker(ctx, l.Markers)
		if errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt) {
			return nil // The replica's job reports this.
		}
	case l.Role == succession.Regional && owner.IsMissing(r.markerErr): // It may be an empty mount point.
		return fmt.Errorf("%s: %w", l.Name, r.markerErr)
	case s.cluster.Recovered && r.marker.Cluster == s.cluster.ID && !r.marker.Same(s.self):
		r.unprotected = errors.Is(owner.CheckProtection(ctx, l.Markers, ""), blobs.ErrUnsupported)
	}
	return err
}
