package doctor

import (
	"context"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
)

// checkMarkerLocations checks that the marker locations can be reached, and that no rule harms the markers. The status of a running
// node shows whether they have the markers.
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
	out := ok("marker", "%s responds", c.Place())
	for _, folder := range bucket.MarkerFolders {
		harm, err := t.findHarmfulRule(ctx, c.Below(folder))
		if err != nil {
			return problem("marker", "nothing is deleted while the marker location is unusable: check %s.%s: %v", section, c.Driver, err)
		}
		if harm != "" {
			return append(out, problem("marker", "%s has a rule that affects markers as it would affect layers: %s", section, harm)...)
		}
	}
	return out
}

// findHarmfulRule describes a rule that harms the objects in a folder of a marker location. It returns "" if it finds none.
func (t target) findHarmfulRule(ctx context.Context, folder config.StorageConfig) (string, error) {
	b, err := bucket.Open(ctx, folder.ForBucket())
	if err != nil {
		return "", err
	}
	defer func() { _ = b.Close() }() // only read
	if err := b.Check(ctx); err != nil {
		return "", err
	}
	settings, _ := b.Inspect(ctx, t.config.GC.Uploads) // The status reports rules that cannot be read.
	for _, f := range settings {
		if f.Grave && f.Name != "uploads" {
			return f.Text, nil
		}
	}
	return "", nil
}
