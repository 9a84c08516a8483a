package mirror_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
)

// packedDigest returns the digest of an image as a string in the protobuf text format.
func (rig *mirrorRig) packedDigest(im remotetest.Image) string {
	d, err := meta.ParseDigest(im.Digest.String())
	rig.must(err)
	var s strings.Builder
	for _, b := range d.Bytes() {
		fmt.Fprintf(&s, `\x%02x`, b)
	}
	return `"` + s.String() + `"`
}

func TestAPinDoesNotPublishAnExcludedImage(t *testing.T) {
	for _, pull := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ring := newMirrorRing(t, 2)
			source, target := ring.all[0], ring.all[1]
			owner, rule := source, pushRule("**", "far:", exceptTags("internal"))
			if pull {
				owner, rule = target, pullRule("far:", "**", exceptTags("internal"), everyMinute)
			}
			internal, public := source.push("team/app:internal", "1"), source.push("team/app:public", "2")
			source.push("team/app:internal", "3")
			source.push("team/app:public", "4")
			source.publish(public, "team/app", "sha256-"+public.Digest.Encoded())
			owner.create("m", rule)
			for _, im := range []remotetest.Image{internal, public} {
				source.do(`set_pin {repository: "team/app" name: "p" digest: %s ttl: %d}`, source.packedDigest(im), time.Hour)
			}
			time.Sleep(3 * time.Minute)
			target.wantEqual(target.tag("team/app", internal.Digest.String()), "")
			target.wantEqual(target.tag("team/app", public.Digest.String()), public.Digest)
			owner.wantVerified("m")
		})
	}
}

func TestARevokedImageIsNotPushed(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		bad := w.push("team/app:bad", "1")
		w.push("team/app:good", "2")
		w.do(`set_verdict_policy {policy {signers {name: "ci" key {pem: "ci"}} requirements {name: "r" repositories: "**" signers: "ci"}}}`)
		w.do(`set_revocation {revocation {what: REVOKED_IMAGE id: %s repositories: "**" reason: "backdoor"}}`, w.packedDigest(bad))
		w.create("m", pushRule("**", "far:"))
		waitForMirrors()
		w.wantRemoteTags("team/app", "good")
		w.wantSetbacks("m", "revoked")
	})
}

func TestARunDoesNotUndoAQueuedDeletion(t *testing.T) {
	for _, pull := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ring := newMirrorRing(t, 2)
			a, b := ring.all[0], ring.all[1]
			a.create("out", pushRule("**", "far:", withDeletions))
			if pull {
				a.create("back", pullRule("far:", "**", everyMinute))
			} else {
				b.create("back", pushRule("**", "far:", everyMinute))
			}
			a.push("team/app:latest", "bad")
			waitForMirrors()
			a.pause("out")
			a.remove("team/app", "latest")
			time.Sleep(3 * time.Minute)
			a.resume("out")
			a.wantEqual(ring.wantConverged(t), "")
		})
	}
}

func TestAPushRuleWithoutRepositoriesFailsVerification(t *testing.T) {
	for _, pattern := range []string{"team/typo", "team/typo/**"} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			w.push("team/app:v1", "1")
			w.create("team/m", pushRule(pattern, "far:"))
			w.wantDifferent("team/m", "unknown")
		})
	}
}

func TestASelfTagDoesNotPublishAnExcludedImage(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.create("m", pushRule("**", "far:", exceptTags("internal")))
		internal := w.image("1")
		w.publish(internal, "team/app", "sha256-"+internal.Digest.Encoded())
		waitForMirrors()
		w.publish(internal, "team/app", "internal")
		w.push("team/app:public", "2")
		waitForMirrors()
		w.wantRemoteTags("team/app", "public")
		w.wantVerified("m")
	})
}
