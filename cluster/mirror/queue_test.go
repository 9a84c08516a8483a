package mirror_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// promptly is the simulated time in which a small image must arrive.
const promptly = 5 * time.Second

// largeLayer returns a layer that takes over a minute at 4 KiB/s.
func largeLayer(n int) string { return fmt.Sprint(n, strings.Repeat("x", 300<<10)) }

// wantPromptCopy pushes a small image, and checks that it reaches the remote promptly.
func (rig *mirrorRig) wantPromptCopy(reference string) {
	rig.t.Helper()
	im := rig.push(reference, "small "+reference)
	time.Sleep(promptly)
	repository, tag, _ := strings.Cut(reference, ":")
	rig.wantEqual(rig.remote.Tag(repository, tag), im.Digest)
}

func TestSmallImagePassesLargeOnesAndTheCursorWaitsForThem(t *testing.T) {
	for _, inRun := range []bool{false, true} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			w.create("dr", pushRule("**", "far:", bandwidth(16<<10)))
			if !inRun {
				waitForMirrors()
			}
			for i := range 8 {
				w.push(fmt.Sprint("team/app:large", i), largeLayer(i))
			}
			shared := w.image(largeLayer(0))
			for i := range 40 { // these wait for the same layer
				w.publish(shared, "team/app", fmt.Sprint("alias", i))
			}
			if inRun {
				w.update("dr", withoutEvents, schedule("@daily"))
				w.update("dr", withEvents) // skips the events, so only the run knows the tags
			}
			time.Sleep(15 * time.Second)
			w.wantPromptCopy("team/app:fix")
			w.wantEqual(w.remote.Tags("team/app"), "[fix]")
			w.restartLeader()
			time.Sleep(10 * time.Minute)
			w.wantEqual(len(w.remote.Tags("team/app")), 49)
			w.wantIdle("dr")
		})
	}
}

func TestPullMirrorFindsSmallImageWhileItCopiesLargeOnes(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		for i := range 6 {
			w.remote.AddImage("team/app", fmt.Sprint("large", i), []byte(largeLayer(i)))
		}
		first := w.remote.AddImage("team/app", "small", []byte("first"))
		w.create("in", pullRule("far:", "**", bandwidth(16<<10)))
		w.startRun("in")
		time.Sleep(2 * promptly)
		w.wantEqual(w.tag("team/app", "small"), first.Digest)
		second := w.remote.AddImage("team/app", "fix", []byte("second"))
		w.startRun("in")
		time.Sleep(promptly)
		w.wantEqual(w.tag("team/app", "fix"), second.Digest)
		w.wantEqual(w.status("in").GetLastRun() == nil, true)
		time.Sleep(5 * time.Minute)
		w.wantEqual(w.status("in").GetLastRun().GetReason(), "request")
		w.wantEqual(w.status("in").GetLastRun().GetCount().GetCopied(), 8)
	})
}

func TestMovedTagInterruptsTheCopyOfItsPreviousImage(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.create("dr", pushRule("**", "far:", bandwidth(16<<10)))
		waitForMirrors()
		w.push("team/app:latest", largeLayer(0))
		time.Sleep(promptly)
		w.wantPromptCopy("team/app:latest")
		fix := w.remote.Tag("team/app", "latest")
		for i := range 12 { // faster than an image can be copied
			w.push("team/app:latest", largeLayer(i+1))
			time.Sleep(promptly)
		}
		w.wantEqual(w.remote.Tag("team/app", "latest") != fix, true)
		time.Sleep(2 * time.Minute)
		w.wantEqual(w.remote.Tag("team/app", "latest"), w.tag("team/app", "latest"))
	})
}

func TestFullOrFailingRepositoryDelaysNoOther(t *testing.T) {
	for name, fault := range map[string]remotetest.Fault{"full": remotetest.Full(), "500": remotetest.Status(500), "hang": remotetest.Hang()} {
		t.Run(name, func(t *testing.T) {
			withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
				w.create("dr", pushRule("**", "far:"))
				waitForMirrors()
				clearFault := w.remote.Fail(http.MethodPost, "/v2/hr/", 0, fault)
				for i := range 20 {
					w.push(fmt.Sprint("hr/app:v", i), fmt.Sprint(i))
				}
				w.wantPromptCopy("team/app:v1")
				time.Sleep(10 * time.Minute)
				w.wantPromptCopy("team/app:v2")
				w.wantEqual(w.status("dr").GetFailed(), 20)
				clearFault()
				if name != "hang" { // there, the requests in progress must time out first
					w.wantPromptCopy("hr/app:v3") // although the tag and its project are backing off
				}
				time.Sleep(20 * time.Minute)
				w.wantEqual(len(w.remote.Tags("hr/app")), 20)
				w.wantIdle("dr")
			})
		})
	}
}

func TestPushEndsTheBackoffAfterAnOutage(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		clearFault := w.remote.Fail("", "", 0, remotetest.Status(http.StatusServiceUnavailable))
		w.push("team/app:v1", "1")
		w.create("dr", pushRule("**", "far:"))
		time.Sleep(73 * time.Second) // early in a backoff of 30 s
		w.wantState("dr", "failing")
		clearFault()
		w.wantPromptCopy("team/app:v2")
	})
}

// Quay gives no token for a ping without a login.
func TestPullMirrorWithoutLoginRecoversFromAnOutage(t *testing.T) {
	withMirrorRig(t, remotetest.Options{Profile: remotetest.Quay}, func(w *mirrorRig) {
		clearFault := w.remote.Fail("", "", 0, remotetest.Status(http.StatusServiceUnavailable))
		im := w.remote.AddImage("team/app", "v1", []byte("1"))
		w.create("team/in", pullRule("far:team/app", "team/app", schedule("@daily")))
		waitForMirrors()
		w.wantState("team/in", "failing")
		w.restartLeader()
		clearFault()
		waitForMirrors()
		w.wantEqual(w.tag("team/app", "v1"), im.Digest)
		w.wantState("team/in", "active")
		w.wantVerified("team/in")
	})
}

func TestTagsThatWaitForOneImageCheckTheTargetAgain(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.create("dr", pushRule("**", "far:", bandwidth(16<<10), overwriteNever))
		waitForMirrors()
		w.publish(w.push("team/app:v1", largeLayer(0)), "team/app", "v2")
		time.Sleep(promptly)
		v1, v2 := w.remote.AddImage("team/app", "v1", []byte("theirs")), w.remote.AddImage("team/app", "v2", []byte("theirs"))
		time.Sleep(5 * time.Minute)
		w.wantEqual(w.remote.Tag("team/app", "v1"), v1.Digest)
		w.wantEqual(w.remote.Tag("team/app", "v2"), v2.Digest)
	})
}

func TestMirrorBacksOffWhenTargetIsFull(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.create("dr", pushRule("**", "far:"))
		waitForMirrors()
		clearFault := w.remote.Fail("PUT", "/uploads/", 0, remotetest.Full())
		for i := range 40 {
			w.push(fmt.Sprint("team/app:v", i), fmt.Sprint(i))
		}
		time.Sleep(time.Hour)
		w.wantState("dr", "failing", "no space")
		if n := w.remote.Count("PUT", "/uploads/"); n > 8*8 { // eight rounds, with up to eight uploads in progress in each
			t.Errorf("%d uploads in an hour", n)
		}
		clearFault()
		time.Sleep(30 * time.Minute)
		w.wantEqual(len(w.remote.Tags("team/app")), 40)
	})
}

func TestMirrorLimitsBandwidthAndRequests(t *testing.T) {
	oneRequestPerSecond := func(c *metav1.CreateMirror) { c.Rule.RequestsPerSecond = 1 }
	for _, limit := range []ruleOption{bandwidth(1 << 10), oneRequestPerSecond} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			w.push("team/app:v1", strings.Repeat("x", 200<<10)+" a b c d e f g h i j k l m n o p q r s t u v w x y z")
			w.create("dr", pushRule("**", "far:", limit))
			w.wantRemoteTags("team/app", "")
			time.Sleep(5 * time.Minute)
			w.wantRemoteTags("team/app", "v1")
		})
	}
}

func TestMirrorCompletesUnderRemoteRateLimit(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.pushMany("team/app", "v", 30)
		w.push("team/app:wide", "a b c d e f g h i j k l m n o p q r s t u v w x y z")
		var mu sync.Mutex
		minutes := map[int64]int{}
		w.remote.Fail("", "", 0, func(rw http.ResponseWriter, req *http.Request, next http.Handler) {
			mu.Lock()
			minutes[time.Now().Unix()/60]++
			over := minutes[time.Now().Unix()/60] > 20
			mu.Unlock()
			if over {
				remotetest.Limit(time.Minute)(rw, req, next)
			} else {
				next.ServeHTTP(rw, req)
			}
		})
		w.create("dr", pushRule("**", "far:"))
		time.Sleep(time.Hour)
		w.wantEqual(w.status("dr").GetLastRun().GetCount().GetCopied(), 31)
		w.wantEqual(w.wantVerified("dr").GetSame(), 31)
	})
}
