package proxy_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// withUpstream replaces the upstream. If o has a user, the proxy logs in as that user.
func withUpstream(o remotetest.Options) func(*testCluster) {
	return func(w *testCluster) {
		if w.up = remotetest.New(o); o.User != "" {
			w.login = func(context.Context) (remote.Login, error) {
				return remote.Login{User: o.User, Password: o.Password}, nil
			}
		}
	}
}

//test:no-replay
func TestPullThroughEveryProfile(t *testing.T) {
	for _, profile := range remotetest.Profiles() {
		t.Run(profile.Name+"/login", func(t *testing.T) {
			run(t, pullThroughProfile, withUpstream(remotetest.Options{Profile: profile, PageSize: 2, User: "ada", Password: "secret", Private: true}))
		})
		t.Run(profile.Name+"/anonymous", func(t *testing.T) {
			test := pullThroughProfile
			if profile == remotetest.ECR {
				test = pullFromPrivateUpstream
			}
			run(t, test, withUpstream(remotetest.Options{Profile: profile, PageSize: 2}))
		})
	}
}

func pullThroughProfile(w *testCluster) {
	const upstream, local = "org/app", "hub/org/app"
	n := w.nodes[0]
	pull := func(reference string, image remotetest.Image) {
		w.Helper()
		w.equal(reference, string(n.get(local+"/manifests/"+reference).body), string(image.Body))
		for _, d := range append([]ocispec.Descriptor{image.Config}, image.Layers...) {
			n.layer(local, d)
		}
	}
	referrers := func(subject ocispec.Descriptor) (digests []string) {
		w.Helper()
		var index ocispec.Index
		w.must(json.Unmarshal(n.get(local+"/referrers/"+subject.Digest.String()).body, &index))
		for _, d := range index.Manifests {
			digests = append(digests, d.Digest.String())
		}
		return digests
	}

	signed, child := w.up.AddImage(upstream, "v1", []byte("signed")), w.up.AddImage(upstream, "", []byte("child"))
	index := w.up.AddIndex(upstream, "multi", child.Descriptor)
	w.up.AddImage(upstream, "v2", []byte("other"))
	signature := w.up.AddReferrer(upstream, signed.Descriptor, "application/example", []byte("signature"))

	pull("v1", signed)
	w.equal("multi", string(n.get(local+"/manifests/multi").body), string(index.Body))
	pull(child.Digest.String(), child)
	w.equal("referrers of the signed image", referrers(signed.Descriptor), []string{signature.Digest.String()})
	w.equal("referrers of the index", referrers(index.Descriptor), []string{})
	pull(signature.Digest.String(), signature)
	var list struct{ Tags []string }
	w.must(json.Unmarshal(n.get(local+"/tags/list").body, &list))
	w.equal("tags", list.Tags, w.up.Tags(upstream))
	n.want(http.StatusNotFound, http.MethodGet, local+"/manifests/missing")

	moved := w.up.AddImage(upstream, "v1", []byte("moved"))
	w.up.ExpireTokens()
	time.Sleep(2 * fresh)
	pull("v1", moved)
}

func pullFromPrivateUpstream(w *testCluster) {
	w.up.AddImage("org/app", "v1", []byte("private"))
	res := w.nodes[0].want(http.StatusNotFound, http.MethodGet, "hub/org/app/manifests/v1")
	w.equal("the error names the cause", strings.Contains(string(res.body), "does not show it to the cache"), true)
}

func TestDenialOfListedTagIsUpstreamFailure(t *testing.T) {
	run(t, func(w *testCluster) {
		w.nodes[0].pull("v1", w.up.AddImage("app", "v1", []byte("cached")))
		w.up.AddImage("app", "v2", []byte("denied"))
		w.up.Fail("", "/manifests/v", 0, remotetest.Status(http.StatusForbidden))
		w.nodes[0].want(http.StatusNotFound, http.MethodGet, "hub/app/manifests/v3")
		w.equal("trouble after a missing tag", w.nodes[0].proxy.Trouble("hub/**"), "")
		w.nodes[0].want(http.StatusServiceUnavailable, http.MethodGet, "hub/app/manifests/v2")
		w.up.Fail("", "/tags/list", 0, remotetest.Status(http.StatusForbidden))
		w.nodes[0].want(http.StatusServiceUnavailable, http.MethodGet, "hub/app/manifests/v4")
	})
}

func TestDeniedFallbackTagNeedsOneReadableTagList(t *testing.T) {
	run(t, func(w *testCluster) {
		n := w.nodes[0]
		n.pull("v0", w.up.AddImage("app", "v0", []byte("cached")))
		synctest.Wait()
		w.up.Fail("", "/manifests/sha256-", 0, remotetest.Status(http.StatusForbidden))
		before := w.up.Count(http.MethodGet, "/tags/list")
		for i := range 3 {
			w.equal("referrers", n.referrers(w.up.AddImage("app", "", fmt.Append(nil, i)).Descriptor), "0 current")
		}
		w.equal("tag lists", w.up.Count(http.MethodGet, "/tags/list")-before, 1)

		time.Sleep(time.Minute)
		w.up.Fail("", "/tags/list", 0, remotetest.Status(http.StatusForbidden))
		subject := w.up.AddImage("app", "", []byte("new"))
		n.want(http.StatusServiceUnavailable, http.MethodGet, "hub/app/referrers/"+subject.Digest.String())
	}, withUpstream(remotetest.Options{NoReferrers: true}))
}

func TestTagPushedAfterItsDenialIsServed(t *testing.T) {
	run(t, func(w *testCluster) {
		w.nodes[0].pull("v1", w.up.AddImage("app", "v1", []byte("cached")))
		synctest.Wait() // the first pull lists the tags in the background, which must not trigger the push below
		image := w.up.AddImage("app", "", []byte("new"))
		clearDenial := w.up.Fail("", "/manifests/v2", 0, remotetest.Status(http.StatusForbidden))
		w.up.Fail("", "/tags/list", 1, remotetest.Before(func() {
			w.up.AddManifest("app", "v2", image.MediaType, image.Body)
			clearDenial()
		}))
		w.nodes[0].pull("v2", image)
		w.equal("trouble", w.nodes[0].proxy.Trouble("hub/**"), "")
	})
}

// TestLimitedTagListDoesNotDelayPulls has more pages of tags than Quay serves at once.
func TestLimitedTagListDoesNotDelayPulls(t *testing.T) {
	run(t, func(w *testCluster) {
		var images []remotetest.Image
		for i := range 6 {
			images = append(images, w.up.AddImage("app", fmt.Sprint("v", i), fmt.Append(nil, "layer", i)))
		}
		for i, image := range images {
			w.nodes[0].pull(fmt.Sprint("v", i), image)
			synctest.Wait()
		}
		w.equal("requests for the tag list, of which the last got 429", w.up.Count(http.MethodGet, "/tags/list"), 4)
	}, withUpstream(remotetest.Options{Profile: remotetest.Quay, PageSize: 1}))
}
