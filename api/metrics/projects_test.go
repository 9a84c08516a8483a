package metrics

import (
	"fmt"
	"iter"
	"testing"
)

func TestProjectsOverLimitAreAggregated(t *testing.T) {
	m := New()
	if err := m.WatchProjects(func() iter.Seq2[string, int64] {
		return func(yield func(string, int64) bool) {
			for i := range 700 {
				if !yield(fmt.Sprintf("p%03d", i), int64(i)) {
					return
				}
			}
		}
	}); err != nil {
		t.Fatal(err)
	}
	sizes := series(t, m, "registry_storage_size_bytes")
	if len(sizes) != maxProjects+1 {
		t.Errorf("%d series", len(sizes))
	}
	for _, one := range sizes {
		if one.GetLabel()[0].GetValue() == "_other" && one.GetGauge().GetValue() != 199*200/2 {
			t.Errorf("the rest is %v", one.GetGauge().GetValue())
		}
	}
}
