package mirror_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

func TestTwoWayMirrorsConvergeOnTheUnionOfSignatures(t *testing.T) {
	for name, rules := range twoWayRules {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newMirrorRing(t, 2)
				a, b := r.all[0], r.all[1]
				im := a.push("team/app:latest", "image")
				lists := map[string]string{"team/app": signatureTag(im), "team/detached": remote.FallbackTag(im.Digest) + ".att"}
				for repository, tag := range lists {
					a.push(repository+":"+tag, "both a")
					b.push(repository+":"+tag, "both b")
				}
				a.do(`apply_policy {revision: 1 sections: "protect" policy {protections {name: "all" repositories: "**" tags: "*" move: "nobody"}}}`)
				r.create(rules)
				r.wantConverged(t)
				for repository, tag := range lists {
					a.wantSignatures(repository, tag, "both a b")
					a.wantEqual(a.tag(repository, tag), b.tag(repository, tag))
				}
				a.wantVerified("m0")
			})
		})
	}
}

func TestPullMirrorMergesSignaturesAndVerifyRequiresThem(t *testing.T) {
	for _, image := range []string{"tagged", "untagged", "absent"} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			w.remote.AddImage("app", "other", []byte("other"))
			im := w.remote.AddImage("app", "v1", []byte("image"))
			w.create("team/in", pullRule("far:app", "team/app", overwriteNever))
			w.run("team/in")
			if image != "tagged" {
				w.remote.Remove("app", map[string]string{"untagged": "v1", "absent": im.Digest.String()}[image])
			}
			w.remote.AddImage("app", signatureTag(im), []byte("vendor"))
			w.push("team/app:"+signatureTag(im), "company")
			w.wantEqual(w.wantDifferent("team/in", "incomplete").GetDifferent(), 1)
			w.run("team/in")
			w.wantSignatures("team/app", signatureTag(im), "vendor company")
			w.wantVerified("team/in")
			downloads := w.remote.Count(http.MethodGet, "/manifests/sha256:")
			w.run("team/in")
			w.wantEqual(w.remote.Count(http.MethodGet, "/manifests/sha256:"), downloads)
		})
	}
}

func TestMirrorVerifiesAndRepairsTheBlobsOfMergedSignatures(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		tag := signatureTag(w.push("team/app:v1", "image"))
		w.push("team/app:"+tag, "vendor")
		w.remote.AddImage("app", tag, []byte("company"))
		w.create("team/out", pushRule("team/app", "far:app"))
		w.run("team/out")
		merged, err := w.client.GetManifest(w.t.Context(), "app", tag)
		w.must(err)
		var list v1.Manifest
		w.must(json.Unmarshal(merged.Body, &list))
		for _, lost := range []digest.Digest{digest.FromString("vendor"), list.Config.Digest} {
			w.remote.Remove("app", lost.String())
			w.wantDifferent("team/out", "incomplete")
			w.run("team/out")
			w.wantVerified("team/out")
		}
	})
}

func TestMirrorCopiesSignaturesPushedBeforeOrAfterImage(t *testing.T) {
	for _, o := range []remotetest.Options{{}, {NoReferrers: true}} {
		withMirrorRig(t, o, func(w *mirrorRig) {
			w.create("dr", pushRule("**", "far:", onlyTags("v*"), overwriteNever))
			attach := func(subject remotetest.Image, text string) remotetest.Image {
				return w.publish(w.builder.AddReferrer("studio", subject.Descriptor, "application/x", []byte(text)), "team/app", "")
			}
			listed := func(subject, referrer remotetest.Image) {
				t.Helper()
				waitForMirrors()
				all, err := w.client.Referrers(w.t.Context(), "team/app", subject.Digest)
				w.must(err)
				w.wantContains(fmt.Sprint(all), referrer.Digest.String())
			}
			child := w.image("amd64")
			index := w.builder.AddIndex("studio", "", child.Descriptor)
			early, cosigned := attach(index, "early"), w.push("team/app:"+signatureTag(index), "one")
			w.wantRemoteTags("team/app", "")
			w.publish(index, "team/app", "v1")
			listed(index, early)
			w.wantEqual(w.remote.Tag("team/app", signatureTag(index)), cosigned.Digest)

			w.push("team/app:v1", "the tag moves on here")
			if o.NoReferrers { // between the referrer and the tag that lists it
				w.remote.Fail("PUT", "/manifests/"+remote.FallbackTag(child.Digest), 1, remotetest.Down())
			}
			sbom := attach(child, "late")
			listed(child, sbom)
			listed(sbom, attach(sbom, "its signature"))
			twice := w.push("team/app:"+signatureTag(index), "one two")
			waitForMirrors()
			w.wantEqual(w.remote.Tag("team/app", signatureTag(index)), twice.Digest)
			another := w.push("team/app:"+signatureTag(index), "another")
			waitForMirrors()
			merged, err := w.client.GetManifest(w.t.Context(), "team/app", signatureTag(index))
			w.must(err)
			for _, layer := range append(twice.Layers, another.Layers...) {
				w.wantContains(string(merged.Body), layer.Digest.String())
			}
			w.wantEqual(w.status("dr").GetFailed(), 0)
		})
	}
}

func TestMirrorCopiesDetachedSignaturesAndLookalikeTags(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.create("dr", pushRule("**", "far:"))
		im := w.image("1")
		w.push("team/signatures:"+signatureTag(im), "signature")
		w.publish(im, "team/app", remote.FallbackTag(im.Digest))
		w.wantRemoteTags("team/signatures", signatureTag(im))
		w.wantRemoteTags("team/app", remote.FallbackTag(im.Digest))
	})
}

func TestLookalikeTagDoesNotReplaceTheReferrersAtTheTarget(t *testing.T) {
	withMirrorRig(t, remotetest.Options{NoReferrers: true}, func(w *mirrorRig) {
		w.create("dr", pushRule("**", "far:"))
		im := w.push("team/app:v1", "1")
		tag := remote.FallbackTag(im.Digest)
		theirs := w.remote.AddImage("team/app", "", []byte("theirs"))
		index := w.remote.AddIndex("team/app", tag, theirs.Descriptor)
		w.publish(im, "team/app", tag)
		waitForMirrors()
		w.wantSetbacks("dr", "needs this tag")
		w.wantEqual(w.remote.Tag("team/app", "v1"), im.Digest)
		w.wantEqual(w.remote.Tag("team/app", tag), index.Digest)

		w.create("excluding", pushRule("**", "far:", exceptTags(tag)))
		w.run("excluding")
		w.wantEqual(w.remote.Tag("team/app", tag), index.Digest)
	})
}

// The copy of an image is delayed before or during the write of its signature tag, while a second signature arrives.
func TestSlowCopyDoesNotUndoANewerSignature(t *testing.T) {
	for _, method := range []string{http.MethodHead, http.MethodPut} {
		t.Run(method, func(t *testing.T) {
			withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
				w.create("dr", pushRule("**", "far:"))
				im := w.publish(w.image("1"), "team/app", "")
				w.push("team/app:"+signatureTag(im), "first")
				waitForMirrors()
				w.remote.Fail(method, "/manifests/"+signatureTag(im), 1, remotetest.Slow(10*time.Second))
				w.publish(im, "team/app", "v1")
				time.Sleep(3 * time.Second)
				both := w.push("team/app:"+signatureTag(im), "first second")
				waitForMirrors()
				w.wantEqual(w.remote.Tag("team/app", signatureTag(im)), both.Digest)
				w.wantEqual(w.remote.Tag("team/app", "v1"), im.Digest)
				w.wantEqual(w.advice(), "")
			})
		})
	}
}

func TestSignatureRetriesTheTagThatAPolicyDenied(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.create("dr", pushRule("**", "far:"))
		im := w.push("team/app:prod", "1")
		var signed atomic.Bool
		w.remote.Fail(http.MethodPut, "/manifests/", 0, func(rw http.ResponseWriter, req *http.Request, next http.Handler) {
			if strings.HasSuffix(req.URL.Path, "/prod") && !signed.Load() {
				remotetest.Status(http.StatusForbidden)(rw, req, next)
				return
			}
			next.ServeHTTP(rw, req)
			signed.CompareAndSwap(false, strings.HasSuffix(req.URL.Path, ".sig"))
		})
		time.Sleep(10 * time.Minute)
		w.wantEqual(w.status("dr").GetFailed(), 1)
		w.push("team/app:"+signatureTag(im), "signature")
		time.Sleep(promptly)
		w.wantEqual(w.remote.Tag("team/app", "prod"), im.Digest)
	})
}

func TestLocalSignatureRetriesTheTagOfAPullMirror(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		im := w.remote.AddImage("team/app", "prod", []byte("1"))
		clearFault := w.remote.Fail("", "/manifests/prod", 0, remotetest.Status(http.StatusForbidden))
		w.create("in", pullRule("far:", "**", schedule("@daily")))
		time.Sleep(10 * time.Minute)
		clearFault()
		w.push("team/app:"+signatureTag(im), "signature")
		time.Sleep(promptly)
		w.wantEqual(w.tag("team/app", "prod"), im.Digest)
	})
}

func TestReferrerThatOvertakesItsImageIsCopied(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.create("dr", pushRule("**", "far:"))
		waitForMirrors()
		im := w.image("1")
		w.remote.Fail(http.MethodPut, "/manifests/"+im.Digest.String(), 1, remotetest.Slow(10*time.Second)) // after the referrers are listed
		w.publish(im, "team/app", "v1")
		time.Sleep(3 * time.Second)
		referrer := w.publish(w.builder.AddReferrer("studio", im.Descriptor, "application/x", []byte("late")), "team/app", "")
		waitForMirrors()
		w.wantEqual(w.remote.Has("team/app", referrer.Digest), true)
	})
}

func TestRejectedReferrerWithholdsTheTagAndIsExplained(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		im := w.push("team/app:v1", "1")
		referrer := w.publish(w.builder.AddReferrer("studio", im.Descriptor, "application/x", []byte("sbom")), "team/app", "")
		w.remote.Fail(http.MethodPut, referrer.Digest.String(), 0, remotetest.Status(http.StatusMethodNotAllowed))
		w.create("dr", pushRule("**", "far:"))
		w.wantRemoteTags("team/app", "")
		w.wantSetbacks("dr", "the target rejects a signature or referrer", referrer.Digest.String(), "405")
	})
}

// wantSignatures checks that a tag has exactly one layer for each word, in any order.
func (rig *mirrorRig) wantSignatures(repository, tag, words string) {
	rig.t.Helper()
	m, err := rig.registry.GetManifest(rig.t.Context(), repository, tag)
	rig.must(err)
	var list v1.Manifest
	rig.must(json.Unmarshal(m.Body, &list))
	rig.wantEqual(len(list.Layers), len(strings.Fields(words)))
	for word := range strings.FieldsSeq(words) {
		rig.wantContains(fmt.Sprint(list.Layers), digest.FromString(word).String())
	}
}
