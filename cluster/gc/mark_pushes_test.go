package gc

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestPushMayTakeLongerThanTheGracePeriod(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		collectAfter := func(d time.Duration, want int64) {
			t.Helper()
			<-time.After(d)
			if got := w.cycle(w.config()).GetCount().GetCondemnedBlobs(); got != want {
				t.Fatalf("after %v: %d blobs were marked, want %d", d, got, want)
			}
		}
		small, large := []byte("small"), []byte("large")
		w.deleteImage("a/x", w.pushImage("a/x", "old", []byte("deleted")))
		w.push("a/idle", []byte("abandoned"))
		w.push("a/x", []byte("unused"))
		w.push("a/x", small)
		u := w.open("a/x")
		w.write(u, large)
		collectAfter(3*time.Hour, 2) // deleted and abandoned

		w.propose(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: w.commit(u, large)}})
		collectAfter(time.Minute, 0)
		w.putManifest("a/x", image(nil, small, large), "new")

		w.open("a/x")
		collectAfter(22*time.Hour, 1) // unused, although the repository is busy
	})
}

func TestLongPushKeepsItsFirstPlatformAndItsReusedLayer(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		cfg := w.config()
		cfg.Untagged = true
		collectAfter := func(d time.Duration, manifests, blobs int64) {
			t.Helper()
			<-time.After(d)
			if got := w.cycle(cfg).GetCount(); got.GetUntaggedManifests() != manifests || got.GetCondemnedBlobs() != blobs {
				t.Fatalf("after %v: got %v, want %d manifests and %d blobs", d, got, manifests, blobs)
			}
		}
		pushUntagged := func(repository string, layer []byte) []byte {
			w.push(repository, layer)
			w.putManifest(repository, image(nil, layer))
			return image(nil, layer)
		}
		base, large := []byte("base"), []byte("large")
		pushUntagged("a/x", base)
		<-time.After(25 * time.Hour)

		first := pushUntagged("a/x", []byte("small"))
		pushUntagged("a/idle", []byte("idle"))
		u := w.open("a/x")
		w.write(u, large)
		collectAfter(2*time.Hour, 2, 0) // the old image, although the repository is busy, and the idle one
		collectAfter(2*time.Hour, 0, 1) // idle

		w.propose(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: w.commit(u, large)}})
		second := image(nil, base, large)
		w.putManifest("a/x", second)
		w.putManifest("a/x", index(first, second), "new")
	})
}

func TestLongPushKeepsALayerThatItFoundAfterADeletion(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		layer := []byte("deleted")
		w.deleteImage("a/x", w.pushImage("a/x", "old", layer))
		for _, want := range []bool{true, false} {
			w.view(func(v *meta.View) {
				if got, err := v.NeedsConfirm("a/x", digestOf(layer)); got != want || err != nil {
					t.Fatalf("NeedsConfirm = %t, %v; want %t", got, err, want)
				}
			})
			confirm := &metav1.ConfirmContent{Repository: "a/x", Blobs: [][]byte{digestOf(layer).Bytes()}}
			w.propose(&metav1.Command{Kind: &metav1.Command_ConfirmContent{ConfirmContent: confirm}})
		}
		<-time.After(3 * time.Hour)
		w.putManifest("a/x", image(nil, layer), "new")
	})
}
