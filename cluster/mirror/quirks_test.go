package mirror_test

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

func TestMirrorToTargetThatDeniesHEAD(t *testing.T) {
	for tags, options := range map[string][]ruleOption{"v1": nil, "": {overwriteNever}} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			w.remote.Fail(http.MethodHead, "", 0, remotetest.Status(http.StatusForbidden))
			w.remote.Fail(http.MethodGet, "/manifests/", 0, remotetest.Status(http.StatusForbidden))
			w.push("team/app:v1", "1")
			w.create("dr", pushRule("**", "far:", options...))
			w.wantRemoteTags("team/app", tags)
		})
	}
}

func TestMirrorMergesSignatureWrittenAfterItsDenial(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		im := w.push("team/app:v1", "1")
		ours := w.push("team/app:"+signatureTag(im), "ours")
		clearDenial := w.remote.Fail("", signatureTag(im), 0, remotetest.Status(http.StatusForbidden))
		w.remote.Fail(http.MethodGet, "/tags/list", 1, remotetest.Before(func() {
			w.remote.AddImage("team/app", signatureTag(im), []byte("theirs"))
			clearDenial()
		}))
		w.create("dr", pushRule("**", "far:"))
		waitForMirrors() // a denied task would be retried only after a minute
		w.wantEqual(w.status("dr").GetFailed(), 0)
		w.wantEqual(w.remote.Tag("team/app", "v1"), im.Digest)
		merged := string(w.remote.Content("team/app", w.remote.Tag("team/app", signatureTag(im))))
		w.wantContains(merged, ours.Layers[0].Digest.String(), digest.FromString("theirs").String())
	})
}

func TestMirrorKeepsSignatureThatItCannotRead(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		im := w.push("team/app:v1", "1")
		w.push("team/app:"+signatureTag(im), "ours")
		theirs := w.remote.AddImage("team/app", signatureTag(im), []byte("theirs"))
		w.remote.Fail(http.MethodHead, signatureTag(im), 0, remotetest.Status(http.StatusForbidden))
		w.remote.Fail(http.MethodGet, signatureTag(im), 0, remotetest.Status(http.StatusForbidden))
		w.create("dr", pushRule("**", "far:"))
		waitForMirrors()
		w.wantSetbacks("dr", "denied")
		w.wantEqual(w.remote.Count(http.MethodPut, signatureTag(im)), 0)
		w.wantEqual(w.remote.Tag("team/app", signatureTag(im)), theirs.Digest)
	})
}

func TestMirrorKeepsUnreadableAttachmentThatIsNewerThanItsLastTagList(t *testing.T) {
	for _, suffix := range []string{".sig", ".sbom"} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			w.remote.Fail(http.MethodHead, suffix, 0, remotetest.Status(http.StatusForbidden))
			w.remote.Fail(http.MethodGet, suffix, 0, remotetest.Status(http.StatusForbidden))
			w.push("team/app:"+remote.FallbackTag(w.push("team/app:v1", "1").Digest)+suffix, "first")
			w.create("dr", pushRule("**", "far:"))
			time.Sleep(5 * time.Second)
			if w.remote.Count(http.MethodGet, "/tags/list") == 0 {
				t.Fatal("the rule has not listed the tags")
			}

			tag := remote.FallbackTag(w.push("team/app:v2", "2").Digest) + suffix
			theirs := w.remote.AddImage("team/app", tag, []byte("theirs"))
			w.push("team/app:"+tag, "ours")
			waitForMirrors()
			w.wantSetbacks("dr", "denied")
			w.wantEqual(w.remote.Tag("team/app", tag), theirs.Digest)
		})
	}
}

func TestMirrorRunFindsUnreadableSignatureThatIsNewerThanTheLastRun(t *testing.T) {
	for _, suffix := range []string{".sig", ""} {
		withMirrorRig(t, remotetest.Options{NoReferrers: true}, func(w *mirrorRig) {
			w.remote.AddImage("team/app", "v1", []byte("1"))
			w.remote.Fail("", "/manifests/sha256-", 0, remotetest.Status(http.StatusForbidden))
			w.create("in", pullRule("far:", "**"))
			w.run("in")

			im := w.remote.AddImage("team/app", "v2", []byte("2"))
			w.remote.AddImage("team/app", remote.FallbackTag(im.Digest)+suffix, []byte("signature"))
			w.runWithFailures("in")
			w.wantEqual(w.tag("team/app", "v2"), "")
		})
	}
}

func TestMirrorSharesATagListBetweenTheImagesOfARun(t *testing.T) {
	withMirrorRig(t, remotetest.Options{NoReferrers: true}, func(w *mirrorRig) {
		const images = 40
		for i := range images {
			w.remote.AddImage("team/app", fmt.Sprint("v", i), fmt.Append(nil, i))
		}
		w.remote.Fail("", "/manifests/sha256-", 0, remotetest.Status(http.StatusForbidden))
		w.create("in", pullRule("far:", "**"))
		w.run("in")
		if lists := w.remote.Count(http.MethodGet, "/tags/list"); lists >= images {
			t.Errorf("%d images needed %d tag lists", images, lists)
		}
	})
}

func TestMirrorPullsSignatureServedOnlyByTag(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		im := w.remote.AddImage("team/app", "v1", []byte("1"))
		signature := w.remote.AddImage("team/app", signatureTag(im), []byte("signature"))
		w.remote.Fail("", "/manifests/"+signature.Digest.String(), 0, remotetest.Status(http.StatusNotFound))
		w.create("in", pullRule("far:", "**"))
		w.run("in")
		w.wantEqual(w.tag("team/app", signatureTag(im)), signature.Digest)
	})
}

func TestMirrorVerifyIgnoresAbsentForeignLayer(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.remote.AddManifest("team/app", "v1", v1.MediaTypeImageManifest, fmt.Appendf(nil,
			`{"schemaVersion":2,"config":{"mediaType":"a/b","digest":%q,"size":2},"layers":[{"mediaType":%q,"digest":%q,"size":1,"urls":["https://example.com/l"]}]}`,
			w.remote.AddBlob("team/app", []byte("{}")).Digest, "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip", digest.FromString("w")))
		w.create("in", pullRule("far:", "**"))
		w.wantEqual(w.run("in").GetCopied(), 1)
		w.wantEqual(w.wantVerified("in").GetSame(), 1)
	})
}

func TestOversizedLayerDoesNotBlockMirror(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.remote.Fail(http.MethodPut, "/team/large/blobs/", 0, remotetest.Status(http.StatusRequestEntityTooLarge))
		w.push("team/large:v1", "large")
		w.create("dr", pushRule("**", "far:"))
		time.Sleep(10 * time.Second)
		w.push("team/app:v1", "1")
		w.wantRemoteTags("team/app", "v1")
		w.wantEqual(w.status("dr").GetFailed(), 1)
	})
}

func withHarborTarget(t *testing.T, immutableTags bool, test func(*mirrorRig)) {
	withMirrorRig(t, remotetest.Options{Profile: remotetest.Harbor, User: "ada", Password: "secret", ImmutableTags: immutableTags}, func(w *mirrorRig) {
		w.stop()
		login := func(context.Context) (remote.Login, error) { return remote.Login{User: "ada", Password: "secret"}, nil }
		var err error
		w.client, err = remote.New(remote.Config{URL: remotetest.URL, Transport: remotetest.Transport(w.remote), Login: login})
		w.must(err)
		w.restartLeader()
		test(w)
	})
}

func TestMirrorReplacesAndSignsImagesThatHarborHides(t *testing.T) {
	withHarborTarget(t, false, func(w *mirrorRig) {
		w.create("dr", pushRule("**", "far:"))
		w.create("never", pushRule("**", "far:never/**", overwriteNever))
		barred := w.push("team/app:latest", "barred")
		waitForMirrors()
		w.remote.Block(barred.Digest)
		w.wantDifferent("dr", "latest unknown")
		signature := w.push("team/app:"+signatureTag(barred), "signature")
		w.wantPromptCopy("team/app:latest")
		w.wantEqual(w.remote.Tag("team/app", signatureTag(barred)), signature.Digest)
		w.wantEqual(w.remote.Tag("never/team/app", "latest"), barred.Digest)
		w.wantEqual(w.advice(), "")
	})
}

func TestMirrorReportsImmutableTagOfHarbor(t *testing.T) {
	withHarborTarget(t, true, func(w *mirrorRig) {
		w.remote.AddImage("team/app", "v1", []byte("theirs"))
		w.push("team/app:v1", "ours")
		w.create("dr", pushRule("**", "far:"))
		waitForMirrors()
		w.wantSetbacks("dr", "configured as immutable")
		w.wantEqual(w.remote.Count(http.MethodPut, "/manifests/v1"), 1)
	})
}
