package lifecycle

import (
	"fmt"
	"testing"
)

func TestAScheduleCleansUpASmallProjectButDoesNotEmptyIt(t *testing.T) {
	for _, c := range []struct {
		old, kept int
		waits     bool
	}{
		{1, 5, false}, {1, 1, false}, {5, 5, false},
		{1, 0, true}, {3, 0, true}, {3, 2, true}, {6, 20, true},
	} {
		t.Run(fmt.Sprintf("%d of %d", c.old, c.old+c.kept), func(t *testing.T) {
			inWorld(t, func(w *world, k Keeper) {
				w.push("a/x", "old", c.old)
				w.push("a/x", "new", c.kept)
				w.night()
				w.must(k.retain(w.t.Context()))
				if c.waits {
					w.want("[0]", "pontoon retention apply 'a/**'")
				} else {
					w.want(fmt.Sprintf("[%d]", c.old), "")
				}
			})
		})
	}
}
