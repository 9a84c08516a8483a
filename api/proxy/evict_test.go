package proxy_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func digestOf(w *testCluster, image remotetest.Image) meta.Digest {
	d, err := meta.ParseDigest(image.Digest.String())
	w.must(err)
	return d
}

func TestEvictionUsesLastPullAndKeepsSharedLayers(t *testing.T) {
	run(t, func(w *testCluster) {
		n := w.nodes[0]
		n.lead()
		used, amd := w.up.AddImage("app", "used", []byte("shared")), w.up.AddImage("app", "", []byte("shared"), []byte("own"))
		index := w.up.AddIndex("app", "v1", amd.Descriptor)
		signature, cosign := w.up.AddReferrer("app", amd.Descriptor, "application/signature", []byte("a")), w.up.AddImage("app", "sha256-"+used.Digest.Encoded()+".sig", []byte("b"))
		n.pull("used", used)
		n.pull("sha256-"+used.Digest.Encoded()+".sig", cosign)
		n.get(v1)
		n.pull(amd.Digest.String(), amd)
		n.get(manifestPath(signature.Descriptor))
		held := func() string {
			return fmt.Sprint(w.has(used.Descriptor), w.has(cosign.Descriptor), w.has(index.Descriptor), w.has(amd.Descriptor), w.has(signature.Descriptor))
		}

		time.Sleep(40 * time.Minute)
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Keep = int64(time.Hour) })) // It also applies to images that are already cached.
		n.get("hub/app/manifests/used")
		n.want(200, http.MethodHead, v1) // A host that has the image sends only this request.
		time.Sleep(40 * time.Minute)
		w.equal("after 80 minutes", held(), "true true true true true")
		n.get("hub/app/manifests/used")
		time.Sleep(30 * time.Minute)
		w.equal("after 110 minutes", held(), "true true false false false")
		w.view(func(v *meta.View) {
			v.Foresee(int64(100 * time.Hour))
			untagged, _, _, _, _ := v.Untagged(meta.UntaggedCursor{}, 10, 10)
			_, err := v.Tag("hub/app", "v1")
			w.equal("what is left", fmt.Sprint(len(untagged), meta.KindOf(err)), "0 KIND_UNKNOWN")
			w.must(v.History().EachHeld(func(_ meta.Life, d meta.Digest, _ *metav1.HeldManifest) error {
				return fmt.Errorf("the trash keeps %s", d)
			}))
		})
		w.up.Fail("", "", 0, remotetest.Down())
		n.pull("used", used)
	})
}

func TestGarbageCollectionKeepsImagesPulledByDigest(t *testing.T) {
	run(t, func(w *testCluster) {
		image := w.up.AddImage("app", "")
		w.nodes[0].pull(image.Digest.String(), image)
		w.view(func(v *meta.View) {
			v.Foresee(int64(100 * time.Hour))
			untagged, _, _, _, _ := v.Untagged(meta.UntaggedCursor{}, 10, 10)
			w.equal("untagged", len(untagged), 0)
		})
	})
}

func TestNoAgeEvictionDuringOutageOrWhenPinned(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Keep = int64(time.Hour) }))
		image, pinned, n := w.up.AddImage("app", "v1"), w.up.AddImage("app", "v2", []byte("pinned")), w.nodes[0]
		n.lead()
		n.pull("v1", image)
		n.pull("v2", pinned)
		w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetPin{SetPin: &metav1.SetPin{
			Repository: "hub/app", Digest: digestOf(w, pinned).Bytes(), Name: "runs", Ttl: int64(24 * time.Hour),
		}}}))
		restore, writes := w.up.Fail("", "", 0, remotetest.Down()), w.writes.Load()
		time.Sleep(3 * time.Hour)
		w.equal("in the outage", fmt.Sprint(w.has(image.Descriptor), w.writes.Load()-writes), "true 0")
		restore()
		time.Sleep(time.Hour)
		w.equal("after it", fmt.Sprint(w.has(image.Descriptor), w.has(pinned.Descriptor), w.writes.Load()-writes), "false true 1")
	})
}

func TestARestoredClusterEvictsNothingUntilItIsResumed(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Keep = int64(time.Minute) }))
		image := w.up.AddImage("app", "v1")
		w.nodes[0].pull("v1", image)
		w.nodes[0].stop()
		w.must(w.solo.Close())
		w.must(meta.Restore(w.rows, meta.Restoration{ClusterID: "drill", Epoch: "drill", Life: "drill", NodeID: "drill", Configuration: []byte("drill")}))
		w.openLedger()
		w.nodes[1].lead()
		time.Sleep(time.Hour)
		w.equal("while it is paused", w.has(image.Descriptor), true)
		w.must(w.propose(&metav1.Command{Kind: &metav1.Command_ResumeWebhooks{ResumeWebhooks: &metav1.ResumeWebhooks{}}}))
		time.Sleep(time.Minute)
		w.equal("after that", w.has(image.Descriptor), false)
	})
}

func TestRepositoryIsDeletedWithLastImage(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Keep = int64(time.Hour) }))
		first, second, n := w.up.AddImage("app", "v1", []byte("first")), w.up.AddImage("app", "v2", []byte("second")), w.nodes[0]
		after := func(d time.Duration, want string) {
			time.Sleep(d)
			w.equal("catalog", strings.TrimSpace(string(n.get("_catalog").body)), `{"repositories":[`+want+`]}`)
		}
		n.lead()
		n.pull("v1", first)
		n.layer("hub/bare", w.up.AddBlob("bare", []byte("of no image")))
		after(40*time.Minute, `"hub/app","hub/bare"`)
		n.pull("v2", second)
		after(40*time.Minute, `"hub/app"`)
		w.equal("a removal that comes late", meta.KindOf(w.propose(&metav1.Command{Envelope: &metav1.Envelope{Actor: meta.Fetcher()}, Kind: &metav1.Command_DeleteRepository{
			DeleteRepository: &metav1.DeleteRepository{Repository: "hub/app", Limit: 10},
		}})), metav1.Kind_KIND_CONFLICT)
		after(40*time.Minute, "")
		n.pull("v1", first)
	})
}

func TestSizeLimitEvictsLeastRecentlyPulled(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Size = 7 << 19 })) // three and a half layers
		n := w.nodes[0]
		n.lead()
		var images []remotetest.Image
		for i := range 3 {
			images = append(images, w.up.AddImage("app", fmt.Sprint("v", i), randomLayer(9), randomLayer(byte(i))))
		}
		held := func() string {
			return fmt.Sprint(w.has(images[0].Descriptor), w.has(images[1].Descriptor), w.has(images[2].Descriptor))
		}
		for _, i := range []int{0, 1, 0, 2} {
			n.pull(fmt.Sprint("v", i), images[i])
			time.Sleep(2 * time.Minute)
		}
		w.equal("while all are in use", held(), "true true true")
		time.Sleep(time.Hour)
		w.equal("later", held(), "true false true")
	})
}

func TestRecentPullCancelsEviction(t *testing.T) {
	run(t, func(w *testCluster) {
		amd, n := w.up.AddImage("app", ""), w.nodes[0]
		index := w.up.AddIndex("app", "v1", amd.Descriptor)
		n.get(v1)
		n.get(manifestPath(amd.Descriptor))
		time.Sleep(time.Hour)
		evict := func(image remotetest.Image, revision uint64) metav1.Kind {
			return meta.KindOf(w.propose(&metav1.Command{Envelope: &metav1.Envelope{Actor: meta.Fetcher()}, Kind: &metav1.Command_EvictImage{
				EvictImage: &metav1.EvictImage{Repository: "hub/app", Digest: digestOf(w, image).Bytes(), Judged: revision},
			}}))
		}
		var revision uint64
		w.view(func(v *meta.View) { revision = v.Index() })
		w.equal("a platform alone", evict(amd, revision), metav1.Kind_KIND_CONFLICT)
		n.get(manifestPath(amd.Descriptor))
		time.Sleep(time.Hour)
		w.equal("after a pull of its platform", evict(index, revision), metav1.Kind_KIND_CONFLICT)
		w.view(func(v *meta.View) { revision = v.Index() })
		w.equal("judged anew", evict(index, revision), metav1.Kind_KIND_UNSPECIFIED)
	})
}

func TestLeaderAppliesConfiguredProxy(t *testing.T) {
	run(t, func(w *testCluster) {
		image := w.up.AddImage("app", "v1", []byte("layer"))
		w.nodes[0].pull("v1", image)
		w.nodes[0].want(201, http.MethodPost, "team/app/blobs/uploads/?from=hub/app&mount="+image.Layers[0].Digest.String())
		for _, step := range [][3]string{{"**", "hub/**", "includes team/app"}, {"a/**", "a/** hub/**"}, {"b/**", "b/** hub/**"}, {"", "hub/**"}} {
			var configured *metav1.Proxy
			if step[0] != "" {
				configured = &metav1.Proxy{Repositories: step[0], Allow: []string{"**"}}
			}
			leader := w.start("leader", configured)
			leader.lead()
			time.Sleep(time.Second)
			writes := w.writes.Load()
			time.Sleep(time.Minute)
			w.equal("writes of an idle leader", w.writes.Load(), writes)
			w.view(func(v *meta.View) {
				all, _ := v.Proxies().All()
				var patterns []string
				for _, p := range all {
					patterns = append(patterns, p.GetRepositories())
				}
				advice, _ := leader.proxy.Advice(v)
				if strings.Join(patterns, " ") != step[1] || (len(advice) == 0) != (step[2] == "") || !strings.Contains(fmt.Sprint(advice), step[2]) {
					w.Errorf("with %q: %v, %v", step[0], patterns, advice)
				}
			})
			leader.stop()
		}
	})
}

// Quay gives an anonymous client no token without a scope, which must not look like an outage.
func TestEvictionFromAnUpstreamThatDeniesAnonymousPings(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Keep = int64(time.Minute) }))
		image, n := w.up.AddImage("app", "v1"), w.nodes[0]
		n.lead()
		n.pull("v1", image)
		time.Sleep(5 * time.Minute)
		w.equal("cached", w.has(image.Descriptor), false)
		w.equal("trouble", n.proxy.Trouble("hub/**"), "")
	}, func(w *testCluster) { w.up = remotetest.New(remotetest.Options{Profile: remotetest.Quay}) })
}

func TestACacheThatKeepsRemovedTagsDoesNotEvictThem(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Keep, p.KeepRemovedTags = int64(time.Minute), true }))
		offered, removed, n := w.up.AddImage("app", "v1", []byte("1")), w.up.AddImage("app", "v2", []byte("2")), w.nodes[0]
		n.lead()
		n.pull("v1", offered)
		n.pull("v2", removed)
		w.up.Remove("app", "v2")
		time.Sleep(5 * time.Minute)
		w.equal("cached", fmt.Sprint(w.has(offered.Descriptor), w.has(removed.Descriptor)), "false true")
	})
}

func TestTheSizeLimitDoesNotEvictARemovedTagThatIsKept(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Size, p.KeepRemovedTags = 1, true }))
		offered, removed, n := w.up.AddImage("app", "v1", []byte("1")), w.up.AddImage("app", "v2", []byte("2")), w.nodes[0]
		n.lead()
		n.pull("v1", offered)
		n.pull("v2", removed)
		w.up.Remove("app", "v2")
		time.Sleep(time.Hour)
		w.equal("cached", fmt.Sprint(w.has(offered.Descriptor), w.has(removed.Descriptor)), "false true")
	})
}

func TestTheLastCopyOfAnImageThatIsPulledByDigestIsKept(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Keep, p.KeepRemovedTags = int64(time.Hour), true }))
		offered, removed, n := w.up.AddImage("app", "", []byte("1")), w.up.AddImage("app", "", []byte("2")), w.nodes[0]
		replaced := w.up.AddImage("app", "nightly", []byte("3"))
		n.lead()
		n.pull(offered.Digest.String(), offered)
		n.pull(removed.Digest.String(), removed)
		n.pull("nightly", replaced)
		time.Sleep(2 * fresh)
		n.pull("nightly", w.up.AddImage("app", "nightly", []byte("4")))
		w.up.Remove("app", removed.Digest.String())
		w.up.Remove("app", replaced.Digest.String())
		time.Sleep(90 * time.Minute)
		w.equal("cached", fmt.Sprint(w.has(offered.Descriptor), w.has(removed.Descriptor), w.has(replaced.Descriptor)), "false true false")
	})
}
