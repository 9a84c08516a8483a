package replica

import (
	"context"
	"iter"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// versionsTimeout is how long a pass over the versions may take. It cannot report its progress.
const versionsTimeout = 12 * time.Hour

// reportingArchive reports progress to the caller's job during a listing.
type reportingArchive struct{ blobs.Archive }

func (a reportingArchive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		for o, err := range a.Archive.List(ctx, prefix, after) {
			health.Progress(ctx)
			if !yield(o, err) {
				return
			}
		}
	}
}
