package gc

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// keyBurstsPerView limits the bursts of a scan over keys that share one view.
	keyBurstsPerView = 100
	// maxPause limits the length of a pause.
	maxPause = 50 * time.Millisecond
)

// scan opens one view and calls read with it, pausing after each call, until read returns false.
//
// A scan is CPU-bound and delays a push that finds no free processor, so each call should be a burst that is shorter than
// a push. Many bursts share a view because opening a view takes a round trip to a quorum.
func (c *Collector) scan(ctx context.Context, read func(*meta.View) (more bool, err error)) error {
	return c.view(ctx, func(v *meta.View) error {
		rhythm := pace.Rhythm{Times: c.limits.pauseFactor, Most: maxPause, Begun: time.Now()}
		for {
			more, err := read(v)
			if err == nil && c.limits.pauseFactor > 0 {
				err = rhythm.Rest(ctx)
			}
			if err != nil || !more {
				return err
			}
		}
	})
}

// scanResult holds the rows that one view of the untagged or mark phase found, the number of rows that it read, and the
// position at which to continue unless done.
type scanResult[Row, Place any] struct {
	rows    []Row
	next    Place
	done    bool
	visited int64
}

// findRows runs a metadata query from the position at, until it has found limit rows or has read the maximum for one
// view.
func findRows[Row, Place any](ctx context.Context, c *Collector, at Place, limit int,
	search func(v *meta.View, after Place, limit, visit int) ([]Row, Place, bool, int64, error),
) (scanResult[Row, Place], error) {
	f := scanResult[Row, Place]{next: at}
	err := c.scan(ctx, func(v *meta.View) (bool, error) {
		maxRows := min(c.limits.rowsPerBurst, c.limits.rowsPerView-int(f.visited))
		rows, next, done, visited, err := search(v, f.next, limit-len(f.rows), maxRows)
		f = scanResult[Row, Place]{append(f.rows, rows...), next, done, f.visited + visited}
		return !done && len(f.rows) < limit && int(f.visited) < c.limits.rowsPerView, err
	})
	return f, err
}
