package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const allTagsImmutable = `apply_policy {revision: 1 sections: "protect" policy {protections {name: "all" repositories: "**" tags: "*" move: "nobody"}}}`

// wantSignatures checks that a tag has exactly one layer for each word, in any order.
func (rig *mirrorRig) wantSignatures(repository, tag, words string) {
	rig.t.Helper()
	m, err := rig.registry.GetManifest(rig.t.Context(), repository, tag)
	rig.must(err)
	var list v1.Manifest
	rig.must(json.Unmarshal(m.Body, &list))
	rig.wantEqual(len(list.Layers), len(strings.Fields(words)))
	for word := range strings.FieldsSeq(words) {
		if !slices.ContainsFunc(list.Layers, func(l v1.Descriptor) bool { return l.Digest == digest.FromString(word) }) {
			rig.t.Errorf("%s lacks the signature %q", repository, word)
		}
	}
}

func TestMirrorThatStopsMatchingIsFailingUnderANewLeader(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create team/in far:up/** team/**")
		w.wantOutput("create out base/** far:")
		w.wantOutput("run team/in")
		w.wantEqual(w.advice(), "")
		w.remote.AddImage("up/app", "v1")
		w.push("base/app:v1", "base")
		w.wantOutput("run team/in")
		waitForMirrors()
		w.remote.Remove("up/app", "v1")
		w.do(`delete_repository {repository: "base/app" limit: 1000}`)
		w.wantFailure("run team/in", "no repository or tag")
		w.wantFailure("verify team/in", "no repository or tag")
		w.restartLeader()
		waitForMirrors()
		w.wantContains(w.advice(), "team/in is failing", "out is failing")
		w.remote.AddImage("up/app", "v2")
		w.push("base/app:v1", "base")
		w.wantOutput("run team/in")
		w.wantEqual(w.advice(), "")
	})
}

func TestPromotionMergesSignatures(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.registry = w.clientOf(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			r.Header.Set("User-Agent", "cosign") // pushes by Pontoon's own client are copies
			w.v2.ServeHTTP(rw, r)
		}))
		w.do(allTagsImmutable)
		tag := signatureTag(w.push("team/dev:v1", "image"))
		w.push("team/dev:"+tag, "ci")
		w.push("team/prod:"+tag, "review")
		_, err := w.command("promote team/dev:v1 team/prod:v1")
		w.must(err)
		w.wantSignatures("team/prod", tag, "ci review")
		w.wantSignatures("team/dev", tag, "ci")
		v := w.State().View()
		defer v.Close()
		merged, err := v.Manifest("team/prod", metaDigest(w.tag("team/prod", tag)))
		w.must(err)
		for word, copied := range map[string]bool{"ci": true, "review": false} { // decides which VEX statements are trusted
			isWord := func(layer []byte) bool { return meta.Digest(layer) == metaDigest(digest.FromString(word)) }
			w.wantEqual(slices.ContainsFunc(meta.CopyOf(merged).GetLayers(), isWord), copied)
		}
	})
}

func TestPromotionThatIsDeniedMergesNothing(t *testing.T) {
	withEachProdPolicy(t, func(w *mirrorRig) {
		im := w.push("team/dev:v1", "image")
		w.storeScanReport("team/dev", im, `add {id: "CVE-1" severity: SEVERITY_HIGH}`)
		w.push("team/dev:"+signatureTag(im), "ci")
		w.push("team/app:"+signatureTag(im), "review")
		_, err := w.command("promote team/dev:v1 team/app:prod --dry-run")
		w.wantContains(fmt.Sprint(err), "CVE-1")
		_, err = w.command("promote team/dev:v1 team/app:prod")
		w.wantContains(fmt.Sprint(err), "CVE-1")
		w.wantSignatures("team/app", signatureTag(im), "review")
		w.wantEqual(w.tag("team/app", "prod"), "")
	})
}

func TestRestoreToAnIndexKeepsLaterSignatures(t *testing.T) {
	for _, c := range []struct{ later, then string }{{"old new", ""}, {"new", ""}, {"old new", "tag delete team/**:v* --yes"}} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			settings := meta.DefaultSettings()
			settings.Trash = &metav1.Trash{Keep: int64(time.Hour)}
			w.must(w.Configure(w.t.Context(), settings))
			tag := signatureTag(w.push("team/app:v1", "image"))
			w.push("team/app:"+tag, "old")
			index := w.do(`put_remote {remote {name: "mark" url: %q}}`, remotetest.URL)
			w.push("team/app:"+tag, c.later)
			if c.then != "" {
				_, err := w.command(c.then)
				w.must(err)
			}
			_, err := w.command(fmt.Sprintf("repo restore team/app --to %d --overwrite --yes", index))
			w.must(err)
			w.wantSignatures("team/app", tag, "old new")
		})
	}
}

func TestProtectionAcceptsNewSignaturesAfterADeletionAndInLargeLists(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.do(allTagsImmutable)
		tag := signatureTag(w.push("team/app:v1", "image"))
		first := w.push("team/app:"+tag, "payload")
		sign := func(signers string) error {
			var list v1.Manifest
			w.must(json.Unmarshal(first.Body, &list))
			list.Layers = slices.Repeat(list.Layers, len(signers))
			for i, signer := range signers {
				list.Layers[i].Annotations = map[string]string{"signature": strings.Repeat(string(signer), 40_000)}
			}
			body, err := json.Marshal(list)
			w.must(err)
			return w.registry.PutManifest(w.t.Context(), "team/app", tag, remote.Manifest{MediaType: first.MediaType, Body: body})
		}
		w.remove("team/app", tag)
		for _, signers := range []string{"a", "ab", "abc"} {
			w.wantEqual(sign(signers), nil)
		}
		w.wantContains(fmt.Sprint(sign("abd")), "holds signatures")
	})
}

func TestPromotionMergesOnlyIfTheSignaturesMeetThePolicy(t *testing.T) {
	for result, want := range map[string]string{"VALID": "ci review", "UNTRUSTED": "review"} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			w.do(`set_verdict_policy {policy {signers {name: "ci" key {pem: "key"}} requirements {name: "r" repositories: "team/prod" signers: "ci"}}}`)
			id := meta.SignerID(&metav1.Signer{Name: "ci", Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: "key"}}})
			im := w.push("team/dev:v1", "image")
			w.push("team/dev:"+signatureTag(im), "ci")
			w.push("team/prod:"+signatureTag(im), "review")
			done := make(chan error)
			go func() {
				_, err := w.command("promote team/dev:v1 team/prod:v1")
				done <- err
			}()
			for _, repository := range []string{"team/dev", "team/prod"} {
				time.Sleep(5 * time.Second)
				list := metaDigest(w.tag(repository, signatureTag(im))).Bytes()
				w.do(`put_verdict {repository: %q digest: "%s" verdict {seen: "%s" signers: "%s"
					judgements {manifest: "%[3]s" signer: "%[4]s" result: SIGNATURE_RESULT_%[5]s}}}`,
					repository, escapeBytes(metaDigest(im.Digest).Bytes()), escapeBytes(list), escapeBytes(id), result)
			}
			if err := <-done; (err == nil) != (result == "VALID") {
				w.t.Errorf("%s: got %v", result, err)
			}
			w.wantSignatures("team/prod", signatureTag(im), want)
		})
	}
}

func TestPolicyDeniesAPusherThatOnlyPulls(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.push("team/app:v1", "image")
		w.do(`set_verdict_policy {policy {signers {name: "ci" key {pem: "key"}}
			requirements {name: "r" repositories: "**" signers: "ci" refuse_pulls: true}}}`)
		_, err := w.registry.GetManifest(w.t.Context(), "team/app", "v1")
		w.must(err)
		_, err = w.registry.With(http.Header{"Pontoon-Pull-Only": {"true"}}).GetManifest(w.t.Context(), "team/app", "v1")
		w.wantContains(fmt.Sprint(err), "policy violation")
	})
}
