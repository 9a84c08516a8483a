package cli

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

func (rig *mirrorRig) pin(repository string, im remotetest.Image) {
	rig.do(`set_pin {repository: %q digest: %+q name: "prod" ttl: %d}`, repository, metaDigest(im.Digest).Bytes(), 24*time.Hour)
}

func TestPinnedImagesWithoutATagAreCopiedAndVerified(t *testing.T) {
	inBothDirections(t, func(source, target, owner *mirrorRig) {
		pinned := source.push(appRepository+":latest", "pinned")
		source.pin(appRepository, pinned)
		unpinned := source.push(appRepository+":latest", "unpinned")
		source.push(appRepository+":latest", "current")
		alone := source.push("team/untagged", "alone")
		source.pin("team/untagged", alone)
		owner.wantFailure("verify team/dr", "team/app "+pinned.Digest.String()+" missing", "team/untagged "+alone.Digest.String()+" missing")

		owner.runMirror()
		owner.wantOutput("verify team/dr")
		target.wantEqual(target.tag(appRepository, pinned.Digest.String()), pinned.Digest)
		target.wantEqual(target.tag("team/untagged", alone.Digest.String()), alone.Digest)
		target.wantEqual(target.tag(appRepository, unpinned.Digest.String()), "")

		target.remove(appRepository, pinned.Digest.String())
		owner.wantFailure("verify team/dr --tags-only", "pinned image without a tag")
	})
}

func TestAPinStartsACopyUnlessTheRuleExcludesTheImage(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create team/all team/** team/far:all/** --except-tag dev-*")
		w.wantOutput("create team/releases team/** team/far:releases/** --tag v*")
		waitForMirrors()
		untagged, excluded := w.push(appRepository, "untagged"), w.push(appRepository+":dev-1", "excluded")
		w.pin(appRepository, untagged)
		w.pin(appRepository, excluded)
		waitForMirrors()
		w.wantOutput("run team/releases")
		w.wantEqual(w.remote.Has("all/app", untagged.Digest), true)
		w.wantEqual(w.remote.Has("all/app", excluded.Digest), false)
		w.wantEqual(w.remote.Has("releases/app", untagged.Digest), false)
	})
}
