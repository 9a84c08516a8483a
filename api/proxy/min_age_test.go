package proxy_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// minAge is short, because each simulated minute of a leader costs CPU time.
const minAge = 30 * time.Minute

func (w *testCluster) setMinAge(d time.Duration) {
	w.must(w.setProxy(func(p *metav1.Proxy) { p.MinAge = int64(d) }))
}

func (w *testCluster) release(image remotetest.Image) {
	w.must(w.propose(&metav1.Command{Kind: &metav1.Command_ReleaseImage{ReleaseImage: &metav1.ReleaseImage{Repository: "hub/app", Digest: digestOf(w, image).Bytes()}}}))
}

// serves checks the digest of the tag v1 on every node.
func (w *testCluster) serves(when string, image remotetest.Image) {
	w.Helper()
	for _, n := range w.nodes {
		w.equal(when, n.want(http.StatusOK, http.MethodHead, v1).digest(), image.Digest)
		w.equal(when, n.get(v1).digest(), image.Digest)
	}
}

// denies checks that every node denies a path, and returns a response body.
func (w *testCluster) denies(path string) (body string) {
	w.Helper()
	for _, n := range w.nodes {
		n.want(http.StatusForbidden, http.MethodHead, path)
		body = string(n.want(http.StatusForbidden, http.MethodGet, path, "If-None-Match", "*").body)
	}
	return body
}

func (w *testCluster) waiting() (out []string) {
	w.view(func(v *meta.View) {
		images, _, err := v.Proxies().Waiting("hub/", func(string) bool { return true }, time.Now().UnixNano(), 10)
		w.must(err)
		for _, image := range images {
			out = append(out, fmt.Sprint(image.Repository, image.Tags, image.Digest))
		}
	})
	return out
}

func TestMinAgeHoldsMovedTagNewTagAndDigest(t *testing.T) {
	run(t, func(w *testCluster) {
		old := w.up.AddImage("app", "v1", []byte("base"))
		w.nodes[0].pull("v1", old)
		w.must(w.setProxy(func(p *metav1.Proxy) { p.MinAge, p.Namespaces = int64(minAge), []string{"docker.io"} }))
		moved, added, untagged := w.up.AddImage("app", "v1", []byte("base"), []byte("moved")), w.up.AddImage("app", "v2", []byte("added")), w.up.AddImage("app", "", []byte("untagged"))
		time.Sleep(fresh)
		until := time.Now().Add(minAge)
		w.serves("after the move", old)
		paths := []string{"hub/app/manifests/v2", "app/manifests/v2?ns=docker.io", manifestPath(moved.Descriptor), manifestPath(untagged.Descriptor), blobPath("hub/app", moved.Layers[1])}
		for _, path := range paths {
			if body := w.denies(path); !strings.Contains(body[:150], until.UTC().Format(time.DateTime)) {
				w.Errorf("%s: the error lacks the time %s: %s", path, until, body)
			}
		}
		w.nodes[1].pull("v1", old)
		w.equal("waiting images", len(w.waiting()), 3)

		time.Sleep(time.Until(until) - time.Second)
		w.serves("a second early", old)
		w.denies(paths[0])
		time.Sleep(time.Second)
		w.serves("on time, within the tag TTL", moved)
		w.nodes[2].pull("v2", added)
		for _, path := range paths {
			w.nodes[1].get(path)
		}
		w.setMinAge(10 * minAge)
		w.serves("after the minimum age was raised", moved)
		w.nodes[0].get(manifestPath(untagged.Descriptor))
	})
}

func TestMinAgeAdvancesThroughDigestsAndSkipsWithdrawnOnes(t *testing.T) {
	run(t, func(w *testCluster) {
		move := func(name string) remotetest.Image {
			image := w.up.AddImage("app", "v1", []byte(name))
			time.Sleep(minAge / 3)
			return image
		}
		first := move("first")
		w.serves("without a minimum age", first)
		w.setMinAge(minAge)
		var images []remotetest.Image
		for i := range 6 {
			images = append(images, move(fmt.Sprint(i)))
			w.serves("while all are new or replaced", first)
		}
		w.up.Remove("app", images[3].Digest.String())
		move("6")
		w.serves("after twice the minimum age, when a withdrawn digest is due", images[2])
		w.nodes[0].want(http.StatusNotFound, http.MethodGet, manifestPath(images[3].Descriptor))

		move("first")
		w.serves("after a rollback", first)
		move("bad")
		w.serves("after a bad release", first)
		move("first")
		w.serves("after its withdrawal", first)
		time.Sleep(minAge)
		move("7")
		w.serves("when the bad release is old enough", first)
		w.up.AddImage("app", "alias", []byte("first"))
		w.nodes[0].pull("alias", first)
	})
}

func TestMinAgeReleasesPlatformsWithTheirIndex(t *testing.T) {
	run(t, func(w *testCluster) {
		n := w.nodes[0]
		shared, amd, arm := w.up.AddImage("app", "", []byte("shared")), w.up.AddImage("app", "", []byte("amd")), w.up.AddImage("app", "", []byte("arm"))
		old := w.up.AddIndex("app", "v1", shared.Descriptor)
		n.get(v1)
		w.setMinAge(minAge)
		index := w.up.AddIndex("app", "v1", shared.Descriptor, amd.Descriptor, arm.Descriptor)
		time.Sleep(fresh)
		w.serves("before the release", old)
		n.pull(shared.Digest.String(), shared)
		w.denies(manifestPath(amd.Descriptor))
		w.equal("waiting", w.waiting(), []string{"hub/app[v1]" + index.Digest.String()})
		w.release(index)
		w.serves("after the release", index)
		n.pull(amd.Digest.String(), amd)
		n.pull(arm.Digest.String(), arm)
		w.equal("waiting", w.waiting(), "[]")
	})
}

func TestMinAgeExemptsOnlyRealAttachments(t *testing.T) {
	run(t, func(w *testCluster) {
		n, image := w.nodes[0], w.up.AddImage("app", "v1", []byte("layer"))
		n.pull("v1", image)
		w.setMinAge(minAge)
		attach := func(tag, configType, layerType string, subject *ocispec.Descriptor) ocispec.Descriptor {
			m := ocispec.Manifest{MediaType: ocispec.MediaTypeImageManifest, ArtifactType: "application/signature", Config: w.up.AddBlob("app", []byte("{}")), Subject: subject}
			m.SchemaVersion, m.Config.MediaType, m.Layers = 2, configType, []ocispec.Descriptor{w.up.AddBlob("app", []byte(tag+configType))}
			m.Layers[0].MediaType = layerType
			body, err := json.Marshal(m)
			w.must(err)
			return w.up.AddManifest("app", tag, m.MediaType, body)
		}
		prefix := "sha256-" + image.Digest.Encoded()
		attach(prefix+".sig", ocispec.MediaTypeImageConfig, "application/vnd.dev.cosign.simplesigning.v1+json", nil)
		n.get("hub/app/manifests/" + prefix + ".sig")
		signature := w.up.AddReferrer("app", image.Descriptor, "application/signature", []byte("signed"))
		n.pull(signature.Digest.String(), signature)

		attach(prefix+".att", ocispec.MediaTypeImageConfig, ocispec.MediaTypeImageLayerGzip, nil)
		w.denies("hub/app/manifests/" + prefix + ".att")
		w.denies(manifestPath(attach("", ocispec.MediaTypeImageConfig, ocispec.MediaTypeImageLayerGzip, &image.Descriptor)))
		w.denies(manifestPath(attach("", "application/vnd.cncf.helm.config.v1+json", "application/vnd.cncf.helm.chart.content.v1.tar+gzip", &image.Descriptor)))
		attach("v2", "application/module", "application/zip", &image.Descriptor)
		w.denies("hub/app/manifests/v2")
	})
}

func TestMinAgeCoversPromotionsAndMounts(t *testing.T) {
	run(t, func(w *testCluster) {
		w.setMinAge(minAge)
		n, image := w.nodes[0], w.up.AddImage("app", "v1", []byte("layer"))
		w.denies(v1)
		d := digestOf(w, image).Bytes()
		w.must(n.proxy.FetchLayers(w.Context(), "hub/app", meta.Digest(d))) // as a scan does
		mount := "team/app/blobs/uploads/?from=hub/app&mount=" + image.Layers[0].Digest.String()
		promote := &metav1.Command{Kind: &metav1.Command_PromoteContent{PromoteContent: &metav1.PromoteContent{Repository: "team/app", From: "hub/app", Manifests: [][]byte{d}}}}
		n.want(http.StatusAccepted, http.MethodPost, mount)
		w.denies(blobPath("hub/app", image.Layers[0]))
		w.equal("promotion", meta.KindOf(w.propose(promote)), metav1.Kind_KIND_DENIED)
		// A node with a fast clock would send these commands.
		for _, early := range []*metav1.Command{
			{Kind: &metav1.Command_AdmitImage{AdmitImage: &metav1.AdmitImage{Repository: "hub/app", Digest: d}}},
			{Kind: &metav1.Command_FollowTag{FollowTag: &metav1.FollowTag{Repository: "hub/app", Tag: "v1", Digest: d}}},
		} {
			early.Envelope = &metav1.Envelope{Actor: meta.Fetcher()}
			w.equal(early.String(), meta.KindOf(w.propose(early)), metav1.Kind_KIND_DENIED)
		}

		w.setMinAge(0)
		n.want(http.StatusCreated, http.MethodPost, mount)
		w.must(w.propose(promote))
		w.serves("without the option", image)
		w.setMinAge(minAge)
		w.serves("with the option again", image)
	})
}

func TestPromotionWaitsLikeAPull(t *testing.T) {
	run(t, func(w *testCluster) {
		w.setMinAge(minAge)
		n, image, withdrawn := w.nodes[0], w.up.AddImage("app", "v1", []byte("layer")), w.up.AddImage("app", "", []byte("withdrawn"))
		module := w.up.AddReferrer("app", image.Descriptor, "application/module", []byte("claims to be an attachment"))
		w.up.AddManifest("app", "v2", module.MediaType, module.Body)
		promotes := func(reference string, want metav1.Kind) {
			w.Helper()
			_, err := n.promote(reference)
			w.equal("promotion of "+reference, meta.KindOf(err), want)
		}
		for _, reference := range []string{"v2", "v1", withdrawn.Digest.String()} {
			promotes(reference, metav1.Kind_KIND_DENIED)
		}
		w.equal("requests for blobs", w.up.Count("", "/blobs/"), 0)

		w.must(n.proxy.FetchLayers(w.Context(), "hub/app", digestOf(w, withdrawn))) // as a scan does
		w.up.Remove("app", withdrawn.Digest.String())
		time.Sleep(minAge)
		promotes(withdrawn.Digest.String(), metav1.Kind_KIND_UNKNOWN)
		_, err := n.promote(image.Digest.String())
		w.must(err)
	})
}

func TestTagSkipsADeletedDigestThatIsFetchedAgain(t *testing.T) {
	run(t, func(w *testCluster) {
		old := w.up.AddImage("app", "v1", []byte("old"))
		w.serves("without a minimum age", old)
		w.setMinAge(minAge)
		var images []remotetest.Image
		for _, name := range []string{"bad", "fixed"} {
			images = append(images, w.up.AddImage("app", "v1", []byte(name)))
			time.Sleep(minAge / 3)
			w.serves("during the wait", old)
		}
		w.must(w.propose(&metav1.Command{Kind: &metav1.Command_DeleteManifest{DeleteManifest: &metav1.DeleteManifest{Repository: "hub/app", Digest: digestOf(w, images[0]).Bytes()}}}))
		time.Sleep(minAge / 3)
		w.denies(manifestPath(images[0].Descriptor))
		time.Sleep(minAge / 3)
		w.serves("when the deleted digest would be due", old)
		time.Sleep(minAge / 3)
		w.serves("when its replacement is due", images[1])
		time.Sleep(minAge)
		w.serves("after its second wait", images[1])
	})
}

func TestAMinAgeThatIsNotInEffectIsReported(t *testing.T) {
	run(t, func(w *testCluster) {
		leader := w.start("leader", &metav1.Proxy{Repositories: "a/**", Allow: []string{"**"}})
		defer leader.stop()
		follower := w.start("follower", &metav1.Proxy{Repositories: "a/**", Allow: []string{"**"}, MinAge: int64(minAge)})
		defer follower.stop()
		leader.lead()
		time.Sleep(time.Second)
		w.view(func(v *meta.View) {
			if advice, err := follower.proxy.Advice(v); !strings.Contains(fmt.Sprint(advice), "is not in effect") {
				w.Errorf("got %q, %v", advice, err)
			}
		})
	})
}

func TestMinAgeKeepsPreviousDigestAndSurvivesEviction(t *testing.T) {
	run(t, func(w *testCluster) {
		n, old := w.nodes[0], w.up.AddImage("app", "v1", []byte("old"))
		n.lead()
		n.pull("v1", old)
		w.must(w.setProxy(func(p *metav1.Proxy) { p.MinAge, p.Keep = int64(minAge), int64(minAge/10) }))
		moved := w.up.AddImage("app", "v1", []byte("moved"))
		time.Sleep(fresh)
		w.serves("after the move", old)
		time.Sleep(minAge / 2)
		w.equal("cached during the wait", fmt.Sprint(w.has(old.Descriptor), w.has(moved.Descriptor)), "true false")
		w.serves("during the wait", old)
		time.Sleep(minAge / 2)
		w.serves("after the wait", moved)

		time.Sleep(minAge)
		w.equal("cached when idle", fmt.Sprint(w.has(old.Descriptor), w.has(moved.Descriptor)), "false false")
		w.up.AddImage("app", "v1", []byte("newest"))
		w.serves("after eviction and another move", moved)
		n.pull(old.Digest.String(), old)
	})
}
