package cli

import (
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// The copy of an image is delayed before or during the write of its signature tag, while a second signature arrives.
func TestSlowCopyDoesNotUndoANewerSignature(t *testing.T) {
	for _, method := range []string{http.MethodHead, http.MethodPut} {
		t.Run(method, func(t *testing.T) {
			withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
				w.wantOutput("create dr ** far:")
				im := w.publish(w.image("1"), "team/app", "")
				w.push("team/app:"+signatureTag(im), "first")
				waitForMirrors()
				w.remote.Fail(method, "/manifests/"+signatureTag(im), 1, remotetest.Slow(10*time.Second))
				w.publish(im, "team/app", "v1")
				time.Sleep(3 * time.Second)
				both := w.push("team/app:"+signatureTag(im), "first second")
				waitForMirrors()
				w.wantEqual(w.remote.Tag("team/app", signatureTag(im)), both.Digest)
				w.wantEqual(w.remote.Tag("team/app", "v1"), im.Digest)
				w.wantEqual(w.advice(), "")
			})
		})
	}
}

func TestTagsThatWaitForOneImageCheckTheTargetAgain(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create dr ** far: --bandwidth 16KiB/s --overwrite never")
		waitForMirrors()
		w.publish(w.push("team/app:v1", largeLayer(0)), "team/app", "v2")
		time.Sleep(promptly)
		v1, v2 := w.remote.AddImage("team/app", "v1", []byte("theirs")), w.remote.AddImage("team/app", "v2", []byte("theirs"))
		time.Sleep(5 * time.Minute)
		w.wantEqual(w.remote.Tag("team/app", "v1"), v1.Digest)
		w.wantEqual(w.remote.Tag("team/app", "v2"), v2.Digest)
	})
}

func TestMirrorUpdateDoesNotReplicateSkippedDeletions(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.pushMany("team/app", "v", 2)
		w.wantOutput("create team/dr team/** far: --delete")
		waitForMirrors()
		w.wantOutput("update team/dr --except-tag v0")
		waitForMirrors()
		w.remove("team/app", "v0")
		waitForMirrors()
		w.wantOutput("update team/dr --except-tag=")
		w.wantRemoteTags("team/app", "v0 v1")
	})
}
