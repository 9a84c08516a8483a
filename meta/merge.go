package meta

import (
	"bytes"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// nearby is how many rows a cursor steps over before it seeks: a step costs a tenth of a seek.
const nearby = 16

// cursor walks one range of a view in step with another: its rows are in the same order. Nothing is held in memory.
type cursor struct {
	view *View
	it   *kv.Iterator
	ok   bool
}

// newCursor begins at the first row at or above low, below high. A failure sticks in the view as any other.
func newCursor(v *View, low, high []byte) *cursor {
	if v.err != nil {
		return &cursor{view: v}
	}
	it, err := v.snap.Iterate(low, high)
	if err != nil {
		v.fail(err)
		return &cursor{view: v}
	}
	return &cursor{view: v, it: it, ok: it.First()}
}

// ahead answers the first n keys from low on in its range, without the range's byte, and whether others follow.
func ahead(v *View, low []byte, n int) (keys []string, more bool) {
	v.walk(low, oneRow(nil, low[0]+1), func(k, _ []byte) bool {
		if more = len(keys) >= n; !more {
			keys = append(keys, string(k[1:]))
		}
		return !more
	})
	return keys, more
}

// alongside is a cursor over the rows of a range that begin with one of the keys, or lie between them. It must end where they do:
// rows that were deleted are stepped over one by one until a compaction drops them, and a cursor that looks for its next row would
// pass all of them at each step of a search.
func alongside(v *View, r byte, keys []string) *cursor {
	if len(keys) == 0 {
		return &cursor{view: v}
	}
	return newCursor(v, append(oneRow(nil, r), keys[0]...), beyond(append(oneRow(nil, r), keys[len(keys)-1]...)))
}

func (c *cursor) next() { c.ok = c.it.Next() }

// to goes on to the first row at or above key.
func (c *cursor) to(key []byte) {
	for i := 0; c.ok && bytes.Compare(c.it.Key(), key) < 0; i++ {
		if i == nearby {
			c.ok = c.it.Seek(key)
			return
		}
		c.ok = c.it.Next()
	}
}

// within goes on to the first row at or above prefix, and says whether it is under it.
func (c *cursor) within(prefix []byte) bool {
	c.to(prefix)
	return c.ok && bytes.HasPrefix(c.it.Key(), prefix)
}

// close ends the walk: only then is it known whether it failed.
func (c *cursor) close() {
	if c.it != nil {
		c.view.fail(c.it.Close())
	}
}
