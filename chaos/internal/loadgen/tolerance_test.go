package loadgen

import (
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestToleranceDropNeedsTwoReports(t *testing.T) {
	w, n, other := &ToleranceWatch{}, &harness.Node{Name: "node1"}, &harness.Node{Name: "node2"}
	w.Expect("calm", 1, nil)
	for _, said := range []struct {
		by        *harness.Node
		tolerance int
	}{{n, 0}, {other, 0}, {n, 1}, {n, 0}} {
		w.record(said.by, "calm", said.tolerance)
	}
	if len(w.Drops) != 0 {
		t.Fatalf("recorded without a second response: %v", w.Drops)
	}
	w.record(n, "calm", 0)
	w.record(n, "before", -1) // polled before the operation changed
	if len(w.Drops) != 1 || w.Lowest != 0 {
		t.Fatalf("recorded %v, minimum %d", w.Drops, w.Lowest)
	}
}
