package pulse

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCompetingCandidateDefers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{Timeout: 800 * time.Millisecond})
		p.self = "m"
		if !p.beginPreVote() || p.endPreVote(false) {
			t.Error("a vote that was refused counts")
		}
		p.deferTo("z") // this node has already requested pre-votes, and now stops
		if p.beginPreVote() {
			t.Error("it asks beside another candidate that was first")
		}
		time.Sleep(time.Second)
		if !p.beginPreVote() {
			t.Fatal("it lets the other one win for ever")
		}
		p.deferTo("z")
		if !p.endPreVote(true) {
			t.Error("it gives way to a higher id, as the other one does to its own")
		}
		p.beginPreVote()
		p.deferTo("a")
		if p.endPreVote(true) {
			t.Error("it does not give way to a lower id")
		}
	})
}
