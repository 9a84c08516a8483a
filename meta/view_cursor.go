package meta

import (
	"bytes"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// stepsBeforeSeek is the number of rows that a cursor steps over before it seeks. A step costs a tenth of a seek.
const stepsBeforeSeek = 16

// cursor iterates over one key range in step with another range that has the same order, for a merge join. It buffers
// nothing.
type cursor struct {
	view *View
	it   *kv.Iterator
	ok   bool
	// sparse is true if the wanted rows are far apart, so that steps would be wasted.
	sparse bool
}

// newCursor returns a cursor at the first row in [low, high). A store error is kept in the view.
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

// nextKeys returns the first n keys of a range from low on, without the prefix byte, and whether more follow.
func nextKeys(v *View, low []byte, n int) (keys []string, more bool) {
	v.scanRange(low, prefixKey(nil, low[0]+1), func(k, _ []byte) bool {
		more = len(keys) >= n
		if !more {
			keys = append(keys, string(k[1:]))
		}
		return !more
	})
	return keys, more
}

// cursorSpanning returns a cursor over the rows of range r from the first to the last of the sorted key prefixes. The
// upper bound matters: the store steps over deleted rows one by one until they are compacted, so an unbounded cursor
// would pass all of them in each batch of a search.
func cursorSpanning(v *View, r byte, keys []string) *cursor {
	if len(keys) == 0 {
		return &cursor{view: v}
	}
	return newCursor(v, append(prefixKey(nil, r), keys[0]...), prefixEnd(append(prefixKey(nil, r), keys[len(keys)-1]...)))
}

func (c *cursor) next() { c.ok = c.it.Next() }

// advanceTo moves to the first row at or after key.
func (c *cursor) advanceTo(key []byte) {
	for i := 0; c.ok && bytes.Compare(c.it.Key(), key) < 0; i++ {
		if i == stepsBeforeSeek || (c.sparse && i > 0) {
			c.ok = c.it.Seek(key)
			return
		}
		c.ok = c.it.Next()
	}
}

// advanceToPrefix moves to the first row at or after prefix, and reports whether that row has the prefix.
func (c *cursor) advanceToPrefix(prefix []byte) bool {
	c.advanceTo(prefix)
	return c.ok && bytes.HasPrefix(c.it.Key(), prefix)
}

// close releases the iterator. Only then is an iteration error recorded in the view.
func (c *cursor) close() {
	if c.it != nil {
		c.view.fail(c.it.Close())
	}
}
