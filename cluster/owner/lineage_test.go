package owner

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestLineageOf covers every relation between an ownership marker and a snapshot.
func TestLineageOf(t *testing.T) {
	o := func(cluster string, incarnation, swept uint64) Ownership {
		return Ownership{Cluster: cluster, Epoch: "e-" + cluster, Incarnation: incarnation, SweptThrough: swept}
	}
	c := &metav1.System{ClusterId: "c", Epoch: "e-c", Incarnation: 2}
	n := &metav1.System{ClusterId: "n", Epoch: "e-n", Incarnation: 3, Restored: &metav1.Restored{ClusterId: "c", Epoch: "e-c", Incarnation: 2, Index: 100}}
	again := &metav1.System{ClusterId: "m", Restored: &metav1.Restored{ClusterId: "n", Earlier: []*metav1.Restored{n.GetRestored()}}}
	for name, x := range map[string]struct {
		mark   Ownership
		marked bool
		system *metav1.System
		index  uint64
		proven bool
	}{
		"its own, above what was swept":                   {o("c", 2, 50), true, c, 51, true},
		"its own, at what was swept":                      {o("c", 2, 50), true, c, 50, true},
		"its own, below":                                  {o("c", 2, 50), true, c, 49, false},
		"its own, of an earlier life":                     {o("c", 1, 0), true, c, 50, true},
		"its own, swept in an earlier life":               {o("c", 1, 50), true, c, 50, false},
		"its own, recovered since, nothing swept":         {o("c", 3, 0), true, c, 50, true},
		"its own, recovered and swept since":              {o("c", 3, 10), true, c, 50, false},
		"the same id, another epoch":                      {Ownership{Cluster: "c", Epoch: "e-x"}, true, c, 50, false},
		"restored from the owner, which swept no further": {o("c", 2, 100), true, n, 1 << 33, true},
		"restored from the owner, which swept on":         {o("c", 2, 101), true, n, 1 << 33, false},
		"restored from the owner, which was recovered":    {o("c", 3, 40), true, n, 1 << 33, false},
		"restored twice, not swept since":                 {o("c", 2, 100), true, again, 1 << 34, true},
		"restored twice, and swept since":                 {o("c", 2, 101), true, again, 1 << 34, false},
		"taken by another cluster":                        {o("x", 1, 0), true, c, 50, false},
		"taken by the one that was restored from it":      {o("n", 3, 1<<33), true, c, 50, false},
		"no mark": {Ownership{}, false, c, 50, false},
	} {
		if got := lineageOf(x.mark, x.marked, x.system, x.index); (got.unproven == "") != x.proven {
			t.Errorf("%s: %q", name, got.unproven)
		}
	}
}
