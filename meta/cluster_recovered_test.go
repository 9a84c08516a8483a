package meta

import (
	"fmt"
	"testing"
)

func TestARecoveryWithoutOwnershipPausesFromVersion12(t *testing.T) {
	for _, test := range []struct {
		version int
		life    string
		paused  bool
	}{{11, "guest-a", false}, {12, "guest-a", true}, {12, "a.guest-b", true}, {12, "guest-a.b", false}} {
		l := newTimeline(t)
		expectPaused := func(want bool) {
			v := l.View()
			defer v.Close()
			if got, err := v.Paused(); got != want || err != nil {
				t.Errorf("%+v: got paused %v, %v, expected %v", test, got, err, want)
			}
		}
		l.do(fmt.Sprintf(`raise_version {version: %d}`, test.version),
			fmt.Sprintf(`raise_incarnation {incarnation: 5 node_id: "n" life: %q}`, test.life))
		expectPaused(test.paused)
		l.do(`resume_webhooks {}`)
		expectPaused(false)
	}
}
