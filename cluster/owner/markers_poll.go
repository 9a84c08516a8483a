package owner

import (
	"context"
	"errors"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// fullReadInterval is how often a poller reads a marker in full, which also detects a deleted or replaced series.
const fullReadInterval = 10 * time.Second

// Polled returns objects for a caller that reads one marker frequently. Most reads of an unchanged series then take one request
// instead of four. They must not authorize anything. The result is not safe for concurrent use.
func Polled(objects blobs.Objects) blobs.Objects {
	if m, ok := objects.(*Markers); ok {
		return &poller{Markers: m}
	}
	return objects
}

type poller struct {
	*Markers
	// name, body and version are the result of the last full read, which began at readAt.
	name, version string
	body          []byte
	readAt        time.Time
}

// Get implements blobs.Objects.
func (p *poller) Get(ctx context.Context, name string) (_ []byte, _ string, err error) {
	next, isSeries := nextInSeries(p.version)
	if isSeries && name == p.name && time.Since(p.readAt) < fullReadInterval {
		if _, err := p.cfg.Archive.Get(ctx, next); errors.Is(err, blobs.ErrNotFound) {
			return p.body, p.version, nil
		}
	}
	p.name, p.readAt = name, time.Now()
	p.body, p.version, err = p.Markers.Get(ctx, name)
	return p.body, p.version, err
}
