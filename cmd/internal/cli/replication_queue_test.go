package cli

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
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
			w.wantOutput("create dr ** far: --bandwidth 16KiB/s")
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
				w.wantOutput("update dr --no-events --schedule @daily")
				w.wantOutput("update dr --no-events=false") // skips the events, so only the run knows the tags
			}
			time.Sleep(15 * time.Second)
			w.wantPromptCopy("team/app:fix")
			w.wantEqual(w.remote.Tags("team/app"), "[fix]")
			w.restartLeader()
			time.Sleep(10 * time.Minute)
			w.wantEqual(len(w.remote.Tags("team/app")), 49)
			w.wantOutput("status", "active 0 0s 0")
		})
	}
}

func TestPullMirrorFindsSmallImageWhileItCopiesLargeOnes(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		for i := range 6 {
			w.remote.AddImage("team/app", fmt.Sprint("large", i), []byte(largeLayer(i)))
		}
		first := w.remote.AddImage("team/app", "small", []byte("first"))
		w.wantOutput("create in far: ** --bandwidth 16KiB/s")
		w.wantOutput("run in --detach")
		time.Sleep(2 * promptly)
		w.wantEqual(w.tag("team/app", "small"), first.Digest)
		second := w.remote.AddImage("team/app", "fix", []byte("second"))
		w.wantOutput("run in --detach")
		time.Sleep(promptly)
		w.wantEqual(w.tag("team/app", "fix"), second.Digest)
		w.wantEqual(w.status("in").GetLastRun() == nil, true)
		time.Sleep(5 * time.Minute)
		w.wantOutput("status in", "last run", "(request): 8 copied")
	})
}

func TestMovedTagInterruptsTheCopyOfItsPreviousImage(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create dr ** far: --bandwidth 16KiB/s")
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
				w.wantOutput("create dr ** far:")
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
				w.wantOutput("status", "active 0 0s 0")
			})
		})
	}
}

func TestPushEndsTheBackoffAfterAnOutage(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		clearFault := w.remote.Fail("", "", 0, remotetest.Status(http.StatusServiceUnavailable))
		w.push("team/app:v1", "1")
		w.wantOutput("create dr ** far:")
		time.Sleep(73 * time.Second) // early in a backoff of 30 s
		w.wantOutput("status", "failing")
		clearFault()
		w.wantPromptCopy("team/app:v2")
	})
}

// Quay gives no token for a ping without a login.
func TestPullMirrorWithoutLoginRecoversFromAnOutage(t *testing.T) {
	withMirrorRig(t, remotetest.Options{Profile: remotetest.Quay}, func(w *mirrorRig) {
		clearFault := w.remote.Fail("", "", 0, remotetest.Status(http.StatusServiceUnavailable))
		im := w.remote.AddImage("team/app", "v1", []byte("1"))
		w.wantOutput("create team/in far:team/app team/app --schedule @daily")
		waitForMirrors()
		w.wantOutput("status", "failing")
		w.restartLeader()
		clearFault()
		waitForMirrors()
		w.wantEqual(w.tag("team/app", "v1"), im.Digest)
		w.wantOutput("status", "active")
		w.wantOutput("verify team/in")
	})
}

func TestSignatureRetriesTheTagThatAPolicyDenied(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create dr ** far:")
		im := w.push("team/app:prod", "1")
		var signed atomic.Bool
		w.remote.Fail(http.MethodPut, "/manifests/", 0, func(rw http.ResponseWriter, req *http.Request, next http.Handler) {
			if strings.HasSuffix(req.URL.Path, "/prod") && !signed.Load() {
				remotetest.Status(http.StatusForbidden)(rw, req, next)
				return
			}
			next.ServeHTTP(rw, req)
			signed.CompareAndSwap(false, strings.HasSuffix(req.URL.Path, ".sig"))
		})
		time.Sleep(10 * time.Minute)
		w.wantEqual(w.status("dr").GetFailed(), 1)
		w.push("team/app:"+signatureTag(im), "signature")
		time.Sleep(promptly)
		w.wantEqual(w.remote.Tag("team/app", "prod"), im.Digest)
	})
}

func TestLocalSignatureRetriesTheTagOfAPullMirror(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		im := w.remote.AddImage("team/app", "prod", []byte("1"))
		clearFault := w.remote.Fail("", "/manifests/prod", 0, remotetest.Status(http.StatusForbidden))
		w.wantOutput("create in far: ** --schedule @daily")
		time.Sleep(10 * time.Minute)
		clearFault()
		w.push("team/app:"+signatureTag(im), "signature")
		time.Sleep(promptly)
		w.wantEqual(w.tag("team/app", "prod"), im.Digest)
	})
}

func TestReferrerThatOvertakesItsImageIsCopied(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create dr ** far:")
		waitForMirrors()
		im := w.image("1")
		w.remote.Fail(http.MethodPut, "/manifests/"+im.Digest.String(), 1, remotetest.Slow(10*time.Second)) // after the referrers are listed
		w.publish(im, "team/app", "v1")
		time.Sleep(3 * time.Second)
		referrer := w.publish(w.builder.AddReferrer("studio", im.Descriptor, "application/x", []byte("late")), "team/app", "")
		waitForMirrors()
		w.wantEqual(w.remote.Has("team/app", referrer.Digest), true)
	})
}

func TestRejectedReferrerWithholdsTheTagAndIsExplained(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		im := w.push("team/app:v1", "1")
		referrer := w.publish(w.builder.AddReferrer("studio", im.Descriptor, "application/x", []byte("sbom")), "team/app", "")
		w.remote.Fail(http.MethodPut, referrer.Digest.String(), 0, remotetest.Status(http.StatusMethodNotAllowed))
		w.wantOutput("create dr ** far:")
		w.wantRemoteTags("team/app", "")
		w.wantOutput("status dr", "the target rejects a signature or referrer", referrer.Digest.String(), "405")
	})
}

func withHarborTarget(t *testing.T, immutableTags bool, test func(*mirrorRig)) {
	withMirrorRig(t, remotetest.Options{Profile: remotetest.Harbor, User: "ada", Password: "secret", ImmutableTags: immutableTags}, func(w *mirrorRig) {
		w.stop()
		login := func(context.Context) (remote.Login, error) { return remote.Login{User: "ada", Password: "secret"}, nil }
		var err error
		w.client, err = remote.New(remote.Config{URL: remotetest.URL, Transport: remotetest.Transport(w.remote), Login: login})
		w.must(err)
		w.restartLeader()
		test(w)
	})
}

func TestMirrorReplacesAndSignsImagesThatHarborHides(t *testing.T) {
	withHarborTarget(t, false, func(w *mirrorRig) {
		w.wantOutput("create dr ** far:")
		w.wantOutput("create never ** far:never/** --overwrite never")
		barred := w.push("team/app:latest", "barred")
		waitForMirrors()
		w.remote.Block(barred.Digest)
		w.wantFailure("verify dr", "latest unknown")
		signature := w.push("team/app:"+signatureTag(barred), "signature")
		w.wantPromptCopy("team/app:latest")
		w.wantEqual(w.remote.Tag("team/app", signatureTag(barred)), signature.Digest)
		w.wantEqual(w.remote.Tag("never/team/app", "latest"), barred.Digest)
		w.wantEqual(w.advice(), "")
	})
}

func TestMirrorReportsImmutableTagOfHarbor(t *testing.T) {
	withHarborTarget(t, true, func(w *mirrorRig) {
		w.remote.AddImage("team/app", "v1", []byte("theirs"))
		w.push("team/app:v1", "ours")
		w.wantOutput("create dr ** far:")
		waitForMirrors()
		w.wantOutput("status dr", "configured as immutable")
		w.wantEqual(w.remote.Count(http.MethodPut, "/manifests/v1"), 1)
	})
}
