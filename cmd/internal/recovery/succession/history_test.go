package succession

import (
	"strings"
	"testing"
)

func TestAbandonedDisksDoNotStopTheClusterThatReplacedThem(t *testing.T) {
	const snapshot = "s\x01c\x02"
	reverted := design{}.history(snapshot + "s\x04c\x05")
	abandoned := design{}.history(snapshot + "t\x03s\x06c\x07")
	b, _ := Compare(reverted, abandoned)
	b.Activity = Running
	d := Decide(Cluster{}, []Store{{Name: "main", Read: true, Owner: Self, Branches: []Branch{b}}})
	if !d.Stores["main"].Write || d.Problem == "" {
		t.Errorf("got %+v, expected backups and a report of two histories", d)
	}
}

// The last change of the other history is the revocation.
func TestOnlyARevocationOfTheOriginalPausesASecondHistory(t *testing.T) {
	const snapshot = "s\x01c\x02"
	for name, c := range map[string]struct {
		ours, theirs modelLog
		pauses       bool
	}{
		"reverted to before the revocation":    {"s\x05c\x06", "s\x03c\x04", true},
		"cloned from the running original":     {"s\x03c\x04", "c\x05", true},
		"the original, still running":          {"c\x05", "s\x03c\x04", false},
		"the original, restarted":              {"t\x04s\x06c\x07", "s\x03c\x05", false},
		"the original of a later clone":        {"s\x03c\x06", "s\x04c\x05", false},
		"the original, started after a clone":  {"s\x04c\x05", "s\x03c\x06", false},
		"the original of a clone's slow clock": {"c\x07s\x08", "s\x03c\x04", false},
	} {
		ours, theirs := design{}.history(snapshot+c.ours), design{}.history(snapshot+c.theirs)
		b, _ := Compare(ours, theirs)
		b.Revokes = ours.YieldsTo(theirs, theirs.Changed.Time)
		d := Decide(Cluster{}, []Store{{Name: "main", Read: true, Owner: Self, Branches: []Branch{b}}})
		if (d.Pause != "") != c.pauses || !strings.Contains(d.Advice, "Choose between two histories") {
			t.Errorf("%s: got %+v", name, d)
		}
	}
}
