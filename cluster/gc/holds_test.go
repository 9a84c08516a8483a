package gc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (w *fixture) untag(repository, tag string) {
	w.t.Helper()
	w.propose(&metav1.Command{Kind: &metav1.Command_DeleteTag{DeleteTag: &metav1.DeleteTag{Repository: repository, Tag: tag}}})
}

// formatHolds formats the result of Holds, for example as "untagged 3 12".
func (w *fixture) formatHolds() string {
	w.t.Helper()
	holds, partial, err := w.collector(w.config()).Holds(w.t.Context())
	if err != nil || partial {
		w.t.Fatalf("partial %t, %v", partial, err)
	}
	var out []string
	for _, h := range holds {
		text := fmt.Sprintf("%s %d %d", h.By, h.Count, h.Bytes)
		if !h.Until.IsZero() {
			text += fmt.Sprintf(" %v", time.Until(h.Until).Round(time.Minute))
		}
		out = append(out, text)
	}
	return strings.Join(out, "; ")
}

// wantHolds checks the result of Holds, ignoring the keys that each push leaves waiting for the deletion delay.
func (w *fixture) wantHolds(when, want string) {
	w.t.Helper()
	got, _, _ := strings.Cut(w.formatHolds(), "delay ")
	if got = strings.TrimSuffix(got, "; "); got != want {
		w.t.Errorf("%s: got %q, expected %q", when, got, want)
	}
}

// TestHoldsExplainsRetainedBytes checks that Holds reports bytes immediately after a deletion, when users ask about them,
// and not only after the grace period.
func TestHoldsExplainsRetainedBytes(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		w.request()
		w.finish(w.collector(w.config())) // also links legacy manifests; until then no blob is unneeded
		w.pushImage("a/x", "kept", []byte("shared"), []byte("own layer"))
		w.wantHolds("with a tag", "")

		// A signed image for two platforms, in which one tag keeps four manifests.
		arm, amd := w.pushImage("a/x", "arm", []byte("shared"), []byte("arm64")), w.pushImage("a/x", "amd", []byte("amd64"))
		w.push("a/x", []byte("sig"))
		both := index(arm, amd)
		w.putManifest("a/x", both, "multi")
		w.putManifest("a/x", image(both, []byte("sig")))
		w.untag("a/x", "arm")
		w.untag("a/x", "amd")
		w.wantHolds("an index with a tag", "")
		w.untag("a/x", "multi")
		w.wantHolds("an index without one", "untagged 4 13") // excludes the shared layer

		// A reference from another repository also keeps a layer.
		w.pushImage("b/y", "t", []byte("amd64"))
		w.wantHolds("a layer that another needs", "untagged 4 8")

		body := w.pushImage("c/z", "t", []byte("deleted"))
		w.deleteImage("c/z", body)
		u := w.open("c/z")
		w.write(u, []byte("more than one part"))
		w.save(u)
		got := w.formatHolds()
		if !strings.HasPrefix(got, "untagged 4 8; grace 1 7 ") || !strings.Contains(got, "; upload 1 18 ") {
			t.Errorf("layers in their grace, and uploads: got %q", got)
		}
	})
}

func TestHoldsReportsDeletionDelayAndBackups(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		defer w.startTicking(time.Minute)()
		condemn := func(layer string) {
			t.Helper()
			body := w.pushImage("a/x", "t", []byte(layer))
			w.deleteImage("a/x", body)
			time.Sleep(25 * time.Hour)
			w.request()
			w.finish(w.collector(w.config()))
		}
		condemn("early")
		if got := w.formatHolds(); !strings.HasPrefix(got, "delay 1 5 ") {
			t.Errorf("condemned: got %q", got)
		}
		time.Sleep(25 * time.Hour)
		w.request()
		if got := w.formatHolds(); got != "delay 1 5" {
			t.Errorf("due, but not yet deleted: got %q", got)
		}
		id := strings.Repeat("a", 32)
		index := w.propose(&metav1.Command{Kind: &metav1.Command_OpenBackup{OpenBackup: &metav1.OpenBackup{Id: id, Place: "backup"}}}).GetIndex()
		w.propose(&metav1.Command{Kind: &metav1.Command_CompleteBackup{CompleteBackup: &metav1.CompleteBackup{
			Id: id, Index: index, Term: 1, WallTime: 1, Name: "n", Size: 900, Sha256: make([]byte, 32)}}})
		condemn("later one")
		if got := w.formatHolds(); !strings.HasPrefix(got, "backup 1 9;") || !strings.HasSuffix(got, "snapshot 1 900") {
			t.Errorf("with a backup: got %q", got)
		}
	})
}

// TestHoldsDoesNotAffectLaterViews checks that later views use their own clock, although Holds looks ahead to the end of
// grace periods.
func TestHoldsDoesNotAffectLaterViews(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		body := w.pushImage("a/x", "t", []byte("layer"))
		w.deleteImage("a/x", body)
		w.formatHolds()
		w.view(func(v *meta.View) {
			if rows, _, _, _, err := v.Unneeded("", 10, 10); err != nil || len(rows) > 0 {
				t.Errorf("unneeded within its grace: %v, %v", rows, err)
			}
		})
	})
}

// TestHoldsDoesNotRetainAnnotations guards the memory use of Holds. Each untagged manifest may have 64 KiB of
// annotations.
func TestHoldsDoesNotRetainAnnotations(t *testing.T) {
	w, at := &holdCounter{untagged: map[manifestRef]*metav1.Manifest{}}, manifestRef{"a", "d"}
	w.remember(at, &metav1.Manifest{Blobs: [][]byte{[]byte("layer")}, Annotations: []*metav1.Annotation{{Key: "k", Value: strings.Repeat("x", 1<<20)}}})
	if got := w.untagged[at]; len(got.GetBlobs()) != 1 || proto.Size(got) > 100 {
		t.Errorf("%d bytes are remembered of a manifest with %d layers", proto.Size(got), len(got.GetBlobs()))
	}
}
