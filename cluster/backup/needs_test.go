package backup

import "testing"

func TestASnapshotNeedsItsObjectsAndTheLaterLog(t *testing.T) {
	const number = "000000000000000000"
	snapshot := func(index string) string { return fullFolder("c", 1) + number + index + "-id/" }
	segment := func(incarnation uint64, first, last string) string {
		return logFolder("c", incarnation) + number + first + "-" + number + last + ".zst"
	}
	place, _ := parseName(snapshot("20") + manifestName)
	for name, want := range map[string]bool{
		snapshot("20") + manifestName: true, snapshot("10") + manifestName: false,
		segment(1, "15", "21"): true, segment(1, "11", "20"): false, segment(2, "21", "30"): false,
	} {
		if got := (Stored{Place: place}).Needs(name); got != want {
			t.Errorf("Needs(%s) = %v", name, got)
		}
	}
}
