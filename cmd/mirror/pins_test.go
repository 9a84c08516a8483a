package mirror

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

func (w *world) pin(repository string, im remotetest.Image) {
	w.do(`set_pin {repository: %q digest: %+q name: "prod" ttl: %d}`, repository, packed(im.Digest).Bytes(), 24*time.Hour)
}

func TestPinnedImagesWithoutATagAreCopiedAndVerified(t *testing.T) {
	inBothDirections(t, func(source, target, owner *world) {
		pinned := source.push(app+":latest", "pinned")
		source.pin(app, pinned)
		unpinned := source.push(app+":latest", "unpinned")
		source.push(app+":latest", "current")
		alone := source.push("team/untagged", "alone")
		source.pin("team/untagged", alone)
		owner.fails("verify team/dr", "team/app "+pinned.Digest.String()+" missing", "team/untagged "+alone.Digest.String()+" missing")

		owner.runMirror()
		owner.says("verify team/dr")
		target.equal(target.tag(app, pinned.Digest.String()), pinned.Digest)
		target.equal(target.tag("team/untagged", alone.Digest.String()), alone.Digest)
		target.equal(target.tag(app, unpinned.Digest.String()), "")

		target.remove(app, pinned.Digest.String())
		owner.fails("verify team/dr --tags-only", "pinned image without a tag")
	})
}

func TestAPinStartsACopyUnlessTheRuleExcludesTheImage(t *testing.T) {
	inWorld(t, plain, func(w *world) {
		w.says("create team/all team/** team/far:all/** --except-tag dev-*")
		w.says("create team/releases team/** team/far:releases/** --tag v*")
		settle()
		untagged, excluded := w.push(app, "untagged"), w.push(app+":dev-1", "excluded")
		w.pin(app, untagged)
		w.pin(app, excluded)
		settle()
		w.says("run team/releases")
		w.equal(w.far.Has("all/app", untagged.Digest), true)
		w.equal(w.far.Has("all/app", excluded.Digest), false)
		w.equal(w.far.Has("releases/app", untagged.Digest), false)
	})
}
