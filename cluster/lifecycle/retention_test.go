package lifecycle

import (
	"fmt"
	"testing"
)

func TestSafetyLimitForSmallProjects(t *testing.T) {
	for _, c := range []struct {
		old, kept int
		waits     bool
	}{
		{1, 5, false}, {1, 1, false}, {5, 5, false},
		{1, 0, true}, {3, 0, true}, {3, 2, true}, {6, 20, true},
	} {
		t.Run(fmt.Sprintf("%d of %d", c.old, c.old+c.kept), func(t *testing.T) {
			withHarness(t, func(w *harness, k Keeper) {
				w.push("a/x", "old", c.old)
				w.push("a/x", "new", c.kept)
				w.passDay()
				w.must(k.retain(w.t.Context()))
				if c.waits {
					w.want("[0]", "pontoon retention run 'a/**'")
				} else {
					w.want(fmt.Sprintf("[%d]", c.old), "")
				}
			})
		})
	}
}

func TestReplacedImagesDoNotCountForTheSafetyLimit(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		w.do(`set_retention {revision: 1 policy {schedule: "@every 24h" rules {name: "r" repositories: "**" tags: "*" delete_replaced: 0}}}`)
		for i := range 9 {
			w.do(`put_manifest {repository: "a/x" digest: "\x01%032d" media_type: "m" body: "b" size: 1 tags: "cache"}`, i)
		}
		w.passDay()
		w.must(k.retain(w.t.Context()))
		w.want("[8]", "")
	})
}
