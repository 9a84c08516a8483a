package tracker

import (
	"testing"
	"testing/synctest"
	"time"

	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

// Older agents do not report a restart or an eviction, and a download gives up on peers after a few failures.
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

func TestOnlyHoldersThatRenewAreOffered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := new(Tracker)
		renew := func(i int, leaving bool) (known bool) {
			layers := []*agentv1.HeldLayer{{Digest: "sha256:ab", Size: 8 << 20}}
			return len(tr.Renew(&agentv1.RenewRequest{Agent: &agentv1.Agent{Id: idOf(i)}, Layers: layers, Leaving: leaving}).GetUnknown()) == 0
		}
		const alive, stopped, crashed = 0, 1, 2
		for i := range 3 {
			track(t, tr, i, from("", 256))
			renew(i, false)
		}
		time.Sleep(RenewInterval)
		renew(alive, false)
		renew(stopped, false)
		renew(stopped, true)
		time.Sleep(RenewInterval)
		if got := track(t, tr, 20, &agentv1.Progress{}); got[0] != idOf(alive) || got[1] != idOf(alive) {
			t.Errorf("got %v", got)
		}
		if !renew(alive, false) || renew(crashed, false) || tr.Members() != 2 {
			t.Error("a renewal must confirm only announced copies")
		}
	})
}
