package mirror_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// startLargePull starts a pull mirror whose progress is saved every 10,000 bytes. The first download of its layer has the fault.
func (rig *mirrorRig) startLargePull(fault remotetest.Fault) remotetest.Image {
	rig.openRegistry(10_000)
	im := rig.remote.AddImage("app", "v1", blobstest.Bytes(110_000))
	rig.remote.Fail("GET", im.Layers[0].Digest.String(), 1, fault)
	rig.create("team/in", pullRule("far:app", "team/app"))
	rig.startRun("team/in")
	time.Sleep(5 * time.Second)
	return im
}

// recordRanges records the ranges that are requested of an image's layer. A copy first requests a whole layer, to learn its size.
func (rig *mirrorRig) recordRanges(im remotetest.Image) *[]string {
	ranges := new([]string)
	rig.remote.Fail("GET", im.Layers[0].Digest.String(), 0, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if from := r.Header.Get("Range"); from != "" {
			*ranges = append(*ranges, from)
		}
		next.ServeHTTP(w, r)
	})
	return ranges
}

func TestANewLeaderContinuesAPullMirrorsLayer(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		im := w.startLargePull(remotetest.Stall(nil))
		ranges := w.recordRanges(im)
		w.restartLeader()
		waitForMirrors()
		w.wantEqual(w.tag("team/app", "v1"), im.Digest)
		w.wantEqual(*ranges, "[bytes=50000-]")
		w.wantEqual(w.m.Figures().Bytes < 61_000, true)
	})
}

func TestPullMirrorContinuesALayerAfterAnOutage(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		im := w.startLargePull(remotetest.Stall(nil))
		restore := w.remote.Fail("", "", 0, remotetest.Down())
		time.Sleep(10 * time.Minute)
		restore()
		ranges := w.recordRanges(im)
		time.Sleep(10 * time.Minute)
		w.wantEqual(w.tag("team/app", "v1"), im.Digest)
		w.wantEqual(*ranges, "[bytes=55000-]")
	})
}

func TestPullMirrorDiscardsSavedBytesThatAreWrong(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		im := w.startLargePull(remotetest.Lie())
		w.wantEqual(w.tag("team/app", "v1"), "")
		time.Sleep(time.Hour)
		w.wantEqual(w.tag("team/app", "v1"), im.Digest)
	})
}
