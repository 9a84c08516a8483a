package meta

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// At version 9, Apply must write the same events as nodes that do not know the field.
func TestEventsNameTheWorkloadSinceVersion10(t *testing.T) {
	const id = "spiffe://example.org/ci"
	for version, want := range map[uint32]string{version9: "", version10: id} {
		c := newAdmissionFixtureOfVersion(t, version)
		c.by = &metav1.Actor{Name: "robot:ci", Workload: id}
		c.image("one")
		events, _, err := c.view().Events(EventCursor{}, 100)
		c.must(err)
		if got := events[len(events)-1].GetWorkload(); got != want {
			t.Errorf("version %d: got %q, expected %q", version, got, want)
		}
	}
}
