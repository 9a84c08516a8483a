package gc

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// keyGlances is how many glances at keys share a view.
	keyGlances = 100
	// restMost bounds a rest.
	restMost = 50 * time.Millisecond
)

// scan calls look with one view, and rests after each call, for as long as it asks for more.
//
// A scan is all computing, and a push that finds no processor free waits for it. So each call is a glance that is shorter than a push.
// Many glances share a view, since each view costs a question to a majority.
func (c *Collector) scan(ctx context.Context, look func(*meta.View) (more bool, err error)) error {
	return c.view(ctx, func(v *meta.View) error {
		rhythm := pace.Rhythm{Times: c.sizes.rests, Most: restMost, Begun: time.Now()}
		for {
			more, err := look(v)
			if err == nil && c.sizes.rests > 0 {
				err = rhythm.Rest(ctx)
			}
			if err != nil || !more {
				return err
			}
		}
	})
}

// finds is what one view of a marking phase found among so many rows, and where to go on unless done.
type finds[Row, Place any] struct {
	rows    []Row
	next    Place
	done    bool
	visited int64
}

// find goes on from a place with a search of meta, until it has found limit rows or looked at as many as one view may.
func find[Row, Place any](ctx context.Context, c *Collector, at Place, limit int,
	search func(v *meta.View, after Place, limit, visit int) ([]Row, Place, bool, int64, error),
) (finds[Row, Place], error) {
	f := finds[Row, Place]{next: at}
	err := c.scan(ctx, func(v *meta.View) (bool, error) {
		rows, next, done, visited, err := search(v, f.next, limit-len(f.rows), min(c.sizes.glance, c.sizes.visit-int(f.visited)))
		f = finds[Row, Place]{append(f.rows, rows...), next, done, f.visited + visited}
		return !done && len(f.rows) < limit && int(f.visited) < c.sizes.visit, err
	})
	return f, err
}
