package doctor

import (
	"context"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
)

// checkMarkerLocations checks that the marker locations can be reached. The status of a running node shows whether they have
// the markers.
func (t target) checkMarkerLocations(ctx context.Context) findings {
	primary := t.checkMarkerLocation(ctx, "storage.marker", t.config.Storage.Marker)
	return append(primary, t.checkMarkerLocation(ctx, "replica.marker", t.config.Replica.Storage.Marker)...)
}

func (t target) checkMarkerLocation(ctx context.Context, section string, c *config.StorageConfig) findings {
	switch {
	case c == nil:
		return nil
	case !c.IsBucket():
		return t.asNodeUser(func() findings { return probeDirectory("marker", c.Filesystem.RootDirectory) })
	}
	b, err := bucket.Open(ctx, c.ForBucket())
	if err == nil {
		defer func() { _ = b.Close() }() // only read
		err = b.Check(ctx)
	}
	if err != nil {
		return problem("marker", "nothing is deleted while the marker location is unusable: check %s.%s: %v", section, c.Driver, err)
	}
	return ok("marker", "%s responds", c.Place())
}
