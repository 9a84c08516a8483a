package gc

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rowClaim byte = 0x41
	rowHeld  byte = 0x42
	rowHold  byte = 0x43
	rowShare byte = 0x48
	rowMeter byte = 0x49
)

// withTrash enables the trash and completes the linking of old manifests.
func (w *fixture) withTrash(keep time.Duration) {
	settings := meta.DefaultSettings()
	settings.Trash = &metav1.Trash{Keep: int64(keep)}
	if err := w.solo.Configure(w.t.Context(), settings); err != nil {
		w.t.Fatal(err)
	}
	w.cycle(w.config())
}

// advance advances the clock and expires items in the trash.
func (w *fixture) advance(d time.Duration) {
	time.Sleep(d)
	w.propose(&metav1.Command{Kind: &metav1.Command_Tidy{Tidy: &metav1.Tidy{}}})
}

func TestHoldsPlanAndCycleAgreeOnTrash(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		w.withTrash(100 * time.Hour)
		w.pushImage("a/x", "kept", []byte("shared"))
		body := w.pushImage("a/x", "t", []byte("shared"), []byte("deleted"), []byte("both"))
		key := w.keyOf("a/x", []byte("deleted"))
		w.deleteImage("a/x", body)
		w.wantHolds("deleted", "trash 2 11 100h0m0s")

		w.advance(10 * time.Hour)
		w.pushImage("a/x", "u", []byte("both"), []byte("own"))
		w.untag("a/x", "u")
		w.advance(10 * time.Hour)
		w.wantHolds("beside an untagged image", "untagged 1 3; trash 2 11 80h0m0s")
		if holds, _, _ := w.collector(w.config()).Holds(t.Context()); !holds[0].ToTrash {
			t.Error("deleting the untagged image is said to free its bytes")
		}
		plan := slices.DeleteFunc(w.plan(w.config(), PlanOptions{Untagged: true}), func(i Item) bool { return i.Digest == "" })
		if len(plan) != 1 || plan[0].What != DeleteManifest || !strings.Contains(plan[0].Reason, "stay in the trash") {
			t.Errorf("the plan is %+v", plan)
		}
		if n := w.cycle(w.config()).GetCount().GetCondemnedBlobs(); n != 0 {
			t.Errorf("%d blobs were condemned within the window", n)
		}

		w.advance(80 * time.Hour)
		w.wantHolds("after the window", "untagged 1 7; grace 1 7")
		w.cycle(w.config())
		w.advance(26 * time.Hour)
		if w.cycle(w.config()); slices.Contains(w.keys(), key) {
			t.Error("the layer outlives its window")
		}
	})
}

func TestVerifyRecomputesTheTrashAndTheMeters(t *testing.T) {
	layer, other := digestOf([]byte("layer")), digestOf([]byte("other"))
	body := image(nil, []byte("layer"))
	child, top := digestOf(body), digestOf(index(body))
	big := encode(manifestJSON{SchemaVersion: 2, MediaType: meta.MediaTypeIndex, Manifests: []descriptor{},
		Annotations: map[string]string{"a": strings.Repeat("x", meta.MaxInlineBody)}})
	var life, key string
	hold := func(blob meta.Digest) []byte {
		return linkKey(rowHold, meta.Link{Blob: blob, Repository: life, Manifest: child})
	}
	change := func(w *fixture, fn func(*metav1.HeldManifest)) {
		row := &metav1.HeldManifest{}
		w.readRow(nameDigestKey(rowHeld, life, child), row)
		fn(row)
		w.setRow(nameDigestKey(rowHeld, life, child), row)
	}
	for name, c := range map[string]struct {
		plant func(w *fixture)
		want  []Kind
	}{
		"nothing": {func(*fixture) {}, nil},
		"a layer was never held": {func(w *fixture) {
			w.deleteRow(hold(layer))
			change(w, func(row *metav1.HeldManifest) { row.Blobs, row.Manifest.Blobs = nil, nil })
		}, []Kind{Unrecorded}},
		"a hold too many": {func(w *fixture) { w.setRow(hold(other), nil) }, []Kind{Unfounded}},
		"an index claims nothing": {func(w *fixture) {
			w.deleteRow(append(nameDigestKey(rowClaim, life, child), nameDigestKey(rowHeld, life, top)...))
		}, []Kind{Unrecorded}},
		"a body is altered":  {func(w *fixture) { change(w, func(row *metav1.HeldManifest) { row.Body = append(row.Body, ' ') }) }, []Kind{Body}},
		"a blob row is gone": {func(w *fixture) { w.deleteRow(digestKey(rowBlob, layer)) }, []Kind{Counter, Dangling, Key}},
		"bytes are missing":  {func(w *fixture) { w.store.Delete(w.t.Context(), key) }, []Kind{Missing}},
		"a blob is lost": {func(w *fixture) {
			w.propose(&metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: &metav1.MarkLost{Digest: layer.Bytes(), Store: "main", Key: key}}})
		}, []Kind{Lost}},
		"a share is gone":  {func(w *fixture) { w.deleteRow(nameDigestKey(rowShare, "a", layer)) }, []Kind{Counter}},
		"a meter is gone":  {func(w *fixture) { w.deleteRow(nameKey(rowMeter, "a")) }, []Kind{Counter}},
		"a meter too many": {func(w *fixture) { w.setRow(nameKey(rowMeter, "b"), &metav1.Meter{Held: 1}) }, []Kind{Counter}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *fixture) {
				w.withTrash(time.Hour)
				w.pushImage("a/y", "t", []byte("other"))
				w.pushImage("a/x", "arm", []byte("layer"))
				w.putManifest("a/x", index(body), "t")
				w.putManifest("a/x", big, "big")
				key = w.keyOf("a/x", []byte("layer"))
				w.propose(&metav1.Command{Kind: &metav1.Command_DeleteRepository{DeleteRepository: &metav1.DeleteRepository{Repository: "a/x", Limit: 100}}})
				w.view(func(v *meta.View) {
					lives, _ := v.History().Lives("a/x", meta.Life{}, 1)
					life = lives[0].String()
				})
				c.plant(w)
				w.publish()
				if sum, all := w.verify(w.config(), VerifyOptions{}); !slices.Equal(kinds(all), c.want) || sum.Manifests != 4 {
					t.Errorf("%d manifests, expected %v: %+v", sum.Manifests, c.want, all)
				}
			})
		})
	}
}
