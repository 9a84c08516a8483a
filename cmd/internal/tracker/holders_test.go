package tracker

import (
	"testing"
	"testing/synctest"
	"time"

	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

// Agents do not report a restart or an eviction, and a download gives up on peers after a few failures.
func TestTheLatestCompleteCopyIsPreferred(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := new(Tracker)
		for i := range 10 {
			track(t, tr, i, from("", 256))
			time.Sleep(time.Minute)
		}
		if got := track(t, tr, 20, &agentv1.Progress{}); got[0] != idOf(9) || got[1] != idOf(9) {
			t.Errorf("got %v", got)
		}
	})
}

func TestAFullTrackerForgetsOldCopiesForNewDownloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := new(Tracker)
		track(t, tr, 0, from("", 256))
		time.Sleep(5 * time.Minute)
		tr.members = maxMembers
		if got := track(t, tr, 1, &agentv1.Progress{}); got != registryOnly || tr.Members() != 1 {
			t.Errorf("got %v and %d members, want only the new member", got, tr.Members())
		}
	})
}
