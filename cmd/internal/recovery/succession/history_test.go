package succession

import (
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
