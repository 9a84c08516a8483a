package mirror_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta/metatest"
)

func TestVerifyListsImagesThatWerePushedByDigest(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.push("team/app:v1", "overwritten")
		w.push("team/app:v1", "tagged")
		d := w.publish(w.image("untagged"), "team/other", "").Digest
		w.create("out", pushRule("**", "far:"))
		w.run("out")
		w.wantEqual(w.wantVerified("out", "team/other "+d.String()+" untagged").GetUntagged(), 1)
		clearFault := w.remote.Fail("", d.String(), 0, remotetest.Status(http.StatusForbidden))
		w.wantEqual(w.wantDifferent("out", d.String()+" unknown").GetUntagged(), 0)
		clearFault()
		w.do(`set_pin {repository: "team/other" digest: %+q name: "prod" ttl: %d}`, metatest.Digest(d).Bytes(), time.Hour)
		w.run("out")
		w.wantEqual(len(w.wantVerified("out").GetDifferences()), 0)
	})
}

func TestVerifyListsAPulledImageWhoseTagHasMoved(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		d := w.publish(w.image("deployed"), "team/app", "v1").Digest
		w.push("team/app:v1", "tagged")
		w.do(`add_pulls {pulls {repository: "team/app" digest: %+q count: 1}}`, metatest.Digest(d).Bytes())
		w.create("out", pushRule("**", "far:"))
		w.run("out")
		w.wantEqual(w.wantVerified("out", "team/app "+d.String()+" untagged").GetUntagged(), 1)
	})
}
