package gc

import (
	"testing"
	"time"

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
