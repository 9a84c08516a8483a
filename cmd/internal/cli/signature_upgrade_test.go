package cli

import "testing"

func TestARevocationWarnsUntilTheUpgradeIsFinalized(t *testing.T) {
	for version, want := range map[uint32]int{0: 1, 11: 1, 12: 0} {
		if got := revocationWarnings(version); len(got) != want {
			t.Errorf("version %d: got %q", version, got)
		}
	}
}
