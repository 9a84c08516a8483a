package proxy_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// goOffline lets background fetches finish and switches the upstream off. It returns a new node, which has nothing in
// memory, after all tags have expired.
func (w *testCluster) goOffline() *node {
	time.Sleep(time.Minute)
	w.up.Fail("", "", 0, remotetest.Down())
	time.Sleep(time.Hour)
	w.nodes = append(w.nodes, w.start("restarted", nil))
	return w.nodes[len(w.nodes)-1]
}

func attachedTag(subject ocispec.Descriptor, suffix string) string {
	return "hub/app/manifests/sha256-" + subject.Digest.Encoded() + suffix
}

// addPlatforms adds the index app:v1 with a Linux image for each architecture.
func (w *testCluster) addPlatforms(architectures ...string) (images []remotetest.Image) {
	var entries []ocispec.Descriptor
	for i, architecture := range architectures {
		images = append(images, w.up.AddImage("app", "", []byte(architecture)))
		entries = append(entries, images[i].Descriptor)
		entries[i].Platform = &ocispec.Platform{OS: "linux", Architecture: architecture}
	}
	w.up.AddIndex("app", "v1", entries...)
	return images
}

func TestBlobsThatTheFirstClientHadArePulledOffline(t *testing.T) {
	run(t, func(w *testCluster) {
		base := w.up.AddImage("base", "v1", []byte("shared"))
		image := w.up.AddImage("app", "v1", []byte("shared"), []byte("from elsewhere"))
		w.nodes[0].layer("hub/base", base.Layers[0])
		w.nodes[1].get(v1)
		w.goOffline().pull("v1", image)
		w.equal("downloads of the shared layer", w.up.Count(http.MethodGet, base.Layers[0].Digest.String()), 1)
	})
}

func TestCompletionIsRetriedAfterABriefOutage(t *testing.T) {
	run(t, func(w *testCluster) {
		image := w.up.AddImage("app", "v1", []byte("layer"))
		restore := w.up.Fail("", "/blobs/", 0, remotetest.Down())
		w.nodes[0].get(v1)
		time.Sleep(5 * time.Second)
		restore()
		w.goOffline().pull("v1", image)
	})
}

func TestCompletionSkipsLayersBeyondTheQuota(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetQuota{SetQuota: &metav1.SetQuota{Project: "hub", Quota: &metav1.Quota{Bytes: 100_000}}}}))
		image := w.up.AddImage("app", "v1", []byte("small"), randomLayer(1))
		for _, n := range w.nodes {
			n.get(v1)
			time.Sleep(2 * time.Minute)
		}
		w.equal("downloads of the small layer", w.up.Count(http.MethodGet, image.Layers[0].Digest.String()), 1)
		w.equal("downloads of the large layer", w.up.Count(http.MethodGet, image.Layers[1].Digest.String()), 0)
	})
}

func TestAnotherClientFindsAttestationsAndSignaturesOffline(t *testing.T) {
	run(t, func(w *testCluster) {
		platform, provenance := w.up.AddImage("app", "", []byte("layer")), w.up.AddImage("app", "", []byte("provenance"))
		entry := provenance.Descriptor
		entry.Annotations = map[string]string{"vnd.docker.reference.digest": platform.Digest.String()}
		index := w.up.AddIndex("app", "v1", platform.Descriptor, entry)
		signature := w.up.AddReferrer("app", index.Descriptor, notation, []byte("signature"))
		w.signWithCosign(index.Descriptor)
		w.nodes[0].get(v1)
		w.nodes[1].pull(platform.Digest.String(), platform)

		n := w.goOffline()
		n.pull(provenance.Digest.String(), provenance)
		n.pull(signature.Digest.String(), signature)
		n.get(attachedTag(index.Descriptor, ".sig"))
		w.equal("referrers of the attestation", n.referrers(provenance.Descriptor), "0 stale")
		w.equal("referrers of the index", n.referrers(index.Descriptor), "1 stale")
		for _, suffix := range []string{"", ".sig"} {
			w.equal("marked", n.want(404, http.MethodGet, attachedTag(platform.Descriptor, suffix)).isStale(), true)
			n.want(404, http.MethodHead, attachedTag(platform.Descriptor, suffix))
		}
		n.want(503, http.MethodGet, attachedTag(platform.Descriptor, ".att")) // the upstream was never asked
	})
}

func TestASelfTaggedImageHasItsSignatureOffline(t *testing.T) {
	run(t, func(w *testCluster) {
		image := w.up.AddImage("app", "v1", []byte("layer"))
		w.up.AddManifest("app", "sha256-"+image.Digest.Encoded(), image.MediaType, image.Body)
		w.signWithCosign(image.Descriptor)
		w.nodes[0].get(attachedTag(image.Descriptor, ""))
		w.goOffline().get(attachedTag(image.Descriptor, ".sig"))
	})
}

func TestOnlyAContainerRuntimePullsWithHead(t *testing.T) {
	run(t, func(w *testCluster) {
		images := w.addPlatforms("amd64", "arm64", "s390x")
		w.nodes[0].want(200, http.MethodHead, v1, "User-Agent", "Renovate")
		w.nodes[0].get(v1, "User-Agent", "Renovate")
		time.Sleep(time.Minute)
		w.equal("requests for blobs", w.up.Count("", "/blobs/"), 0)

		w.nodes[0].want(200, http.MethodHead, v1, "User-Agent", "containerd/v2.1.0")
		n := w.goOffline()
		n.get(v1)
		for _, image := range images[:2] {
			n.pull(image.Digest.String(), image)
		}
		w.equal("a rare platform was fetched", w.has(images[2].Descriptor), false)
	})
}

func TestARuntimesHeadOfAnUncachedTagCachesTheImage(t *testing.T) {
	run(t, func(w *testCluster) {
		image := w.up.AddImage("app", "v1", []byte("layer"))
		w.nodes[0].want(200, http.MethodHead, v1, "User-Agent", "docker/29.0.0 go/go1.25")
		w.goOffline().pull("v1", image)
	})
}

func TestARuntimeThatRequestsItsPlatformCausesNoOtherDownload(t *testing.T) {
	run(t, func(w *testCluster) {
		images := w.addPlatforms("amd64", "arm64")
		w.nodes[0].get(v1, "User-Agent", "containerd/v2.1.0")
		synctest.Wait()
		w.nodes[1].pull(images[1].Digest.String(), images[1])
		time.Sleep(time.Minute)
		w.equal("another platform was fetched", w.has(images[0].Descriptor), false)
	})
}

// TestASiblingsLayerIsServedOfflineOnlyToItsReaders verifies PROXY-5 for a layer that the upstream never confirmed in the
// requested repository.
func TestASiblingsLayerIsServedOfflineOnlyToItsReaders(t *testing.T) {
	run(t, func(w *testCluster) {
		w.applyPolicy(&metav1.Policy{Rules: []*metav1.Rule{
			{Name: "all", Who: []string{"user:ann"}, Role: "viewer", Repositories: []string{"hub/**"}},
			{Name: "one", Who: []string{"user:bob"}, Role: "viewer", Repositories: []string{"hub/app"}},
		}})
		image, unnamed := w.up.AddImage("private", "v1", []byte("secret")), w.up.AddBlob("private", []byte("other"))
		w.up.AddManifest("app", "v1", image.MediaType, image.Body)
		w.nodes[0].layer("hub/private", image.Layers[0])
		w.nodes[0].layer("hub/private", unnamed)
		w.nodes[0].get(v1)
		n := w.goOffline()
		for _, method := range []string{http.MethodHead, http.MethodGet} {
			n.want(200, method, blobPath("hub/app", image.Layers[0]), "As", "user:ann")
			n.want(503, method, blobPath("hub/app", image.Layers[0]), "As", "user:bob")
			n.want(503, method, blobPath("hub/app", unnamed), "As", "user:ann")
		}
	})
}

// promote fetches an image of hub/app and applies its promotion to prod/app:v1.
func (n *node) promote(reference string) (warnings []string, err error) {
	var from *meta.Proxied
	n.w.view(func(v *meta.View) { from, _ = v.Proxies().Of("hub/app") })
	d, warnings, err := n.proxy.FetchImage(n.w.Context(), from, reference)
	if err != nil {
		return nil, err
	}
	var plan meta.Promoted
	n.w.view(func(v *meta.View) {
		plan, err = meta.Promotion{From: "hub/app", Digest: d, Repository: "prod/app", Tag: "v1"}.Plan(v)
	})
	n.w.must(err)
	for _, step := range plan.Steps {
		n.w.must(n.w.propose(&metav1.Command{Kind: &metav1.Command_PromoteContent{PromoteContent: step}}))
	}
	return warnings, nil
}

func TestPromotionFetchesPlatformsLayersAndAttachments(t *testing.T) {
	run(t, func(w *testCluster) {
		images, n := w.addPlatforms("amd64", "s390x"), w.nodes[0]
		sbom := w.up.AddReferrer("app", images[1].Descriptor, "application/spdx+json", []byte("sbom"))
		tag := "sha256-" + images[1].Digest.Encoded() + ".att"
		attestation := w.up.AddImage("app", tag, []byte("attestation"))
		warnings, err := n.promote("v1")
		w.equal("result", []any{warnings, err}, "[[] <nil>]")
		for _, image := range append(images, sbom, attestation) {
			n.layer("prod/app", image.Layers[0])
		}
		n.get("prod/app/manifests/" + tag)

		warnings, err = w.goOffline().promote("v1")
		w.equal("warnings and error offline", []any{len(warnings), err}, "[1 <nil>]")
	})
}

func TestPromotionOfAnIncompleteImageFailsOffline(t *testing.T) {
	run(t, func(w *testCluster) {
		images := w.addPlatforms("amd64", "s390x")
		w.nodes[0].get(v1)
		w.nodes[0].pull(images[0].Digest.String(), images[0])
		_, err := w.goOffline().promote("v1")
		w.equal("error", []any{meta.KindOf(err), meta.NounOf(err)}, "[KIND_UNAVAILABLE NOUN_PROXY]")
	})
}
