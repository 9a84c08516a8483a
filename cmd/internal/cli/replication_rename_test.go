package cli

import (
	"net/http"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// rename renames a small repository. It calls between while pushes are paused, and again before the old rows are deleted.
func (rig *mirrorRig) rename(from, to string, between func()) {
	rig.do(`start_rename {from: %q repository: %q}`, from, to)
	for _, limit := range []int{1, 300, 300} {
		rig.do(`continue_rename {from: %q repository: %q limit: %d}`, from, to, limit)
		between()
	}
}

func TestMirrorCopiesARenamedRepositoryAndKeepsTheOldCopy(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.push("team/app:v1", "1")
		w.push("team/app:v2", "2")
		w.wantOutput("create dr ** far: --delete")
		w.wantRemoteTags("team/app", "v1 v2")
		w.rename("team/app", "shop/app", waitForMirrors)
		w.wantRemoteTags("shop/app", "v1 v2")
		w.wantOutput("status dr", "(rename)")
		w.wantOutput("run dr")
		w.remove("shop/app", "v1")
		w.wantRemoteTags("shop/app", "v2")
		w.wantRemoteTags("team/app", "v1 v2")
	})
}

func TestMirrorDoesNotRetryAnObsoleteDeletionAfterARename(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.push("team/app:v1", "1")
		w.push("team/app:v2", "2")
		w.wantOutput("create dr ** far: --delete")
		w.wantRemoteTags("team/app", "v1 v2")
		clearFault := w.remote.Fail("DELETE", "", 0, remotetest.Status(http.StatusForbidden))
		w.remove("team/app", "v1")
		w.remove("team/app", "v2")
		waitForMirrors()
		w.push("team/app:v1", "1")
		w.do(`trim_events {before: 1000000 limit: 1000}`)
		w.rename("team/app", "shop/app", func() {})
		clearFault()
		w.wantOutput("run dr")
		w.wantRemoteTags("team/app", "v1")
	})
}

func TestRunsDuringARenameDeleteNothingOnAnotherCluster(t *testing.T) {
	inBothDirections(t, func(source, target, owner *mirrorRig) {
		im := source.push(appRepository+":v1", "1")
		owner.runMirror()
		source.rename(appRepository, "team/new", owner.runMirror)
		target.wantEqual(target.tag(appRepository, "v1"), im.Digest)
		target.wantEqual(target.tag("team/new", "v1"), im.Digest)
	})
}
