package proxy_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestRateLimitedClientFetchesOnlySignaturesOfCachedImages(t *testing.T) {
	run(t, func(w *testCluster) {
		image, other, n := w.up.AddImage("app", "v1"), w.up.AddImage("app", "v2", []byte("other")), w.nodes[0]
		n.pull("v1", image)
		w.rateLimited.Store(true)
		calls := len(w.up.Requests())
		for _, path := range []string{
			"hub/app/referrers/" + other.Digest.String(), "hub/app/manifests/sha256-" + other.Digest.Encoded() + ".sig",
			"hub/any/referrers/" + image.Digest.String(), blobPath("hub/any", ocispec.DescriptorEmptyJSON),
		} {
			n.want(429, http.MethodGet, path)
		}
		w.equal("calls", len(w.up.Requests()), calls)
		n.get("hub/app/referrers/" + image.Digest.String())
		n.want(404, http.MethodGet, "hub/app/manifests/sha256-"+image.Digest.Encoded()+".sig")
	})
}

func TestFailedFetchLeavesNoEventsOrLocks(t *testing.T) {
	run(t, func(w *testCluster) {
		events := func() (n int) {
			w.view(func(v *meta.View) {
				all, _, err := v.Events(meta.EventCursor{}, 100)
				w.must(err)
				n = len(all)
			})
			return n
		}
		image, before := w.up.AddImage("other", "v1"), events()
		w.nodes[0].want(404, http.MethodGet, manifestPath(image.Descriptor))
		w.equal("events", events(), before)
		w.view(func(v *meta.View) {
			v.Foresee(int64(time.Hour))
			left, err := v.ExpiredLocks(1)
			w.equal("locks", fmt.Sprint(left, err), "[] <nil>")
		})
	})
}

func TestDisallowedContentCannotBeMountedOrPromoted(t *testing.T) {
	run(t, func(w *testCluster) {
		image, n := w.up.AddImage("app", "v1", []byte("layer")), w.nodes[0]
		n.pull("v1", image)
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Allow = []string{"other"} }))
		for _, from := range []string{"&from=hub/app", ""} {
			n.want(202, http.MethodPost, "team/app/blobs/uploads/?mount="+image.Layers[0].Digest.String()+from)
		}
		promotion := &metav1.PromoteContent{Repository: "team/app", From: "hub/app"}
		w.equal("promotion", meta.NounOf(w.propose(&metav1.Command{Kind: &metav1.Command_PromoteContent{PromoteContent: promotion}})), metav1.Noun_NOUN_PROXY)
	})
}

func TestUpstreamLoginFailureIs503AndUnknownNameIs404(t *testing.T) {
	for name, c := range map[string]struct {
		login func(context.Context) (remote.Login, error)
		want  int
	}{
		"right": {remote.Password("ada", "right"), 404}, "wrong": {remote.Password("ada", "wrong"), 503},
		"not to be had": {func(context.Context) (remote.Login, error) { return remote.Login{}, errors.New("exit status 1") }, 503},
	} {
		for _, tokens := range []bool{false, true} {
			run(t, func(w *testCluster) {
				w.up.Fail("", "/v2/typo/", 0, remotetest.Status(401))
				w.nodes[0].want(c.want, http.MethodGet, "hub/typo/manifests/v1")
				w.equal(name+": trouble", w.nodes[0].proxy.Trouble("hub/**") != "", c.want == 503)
			}, func(w *testCluster) {
				w.login, w.up = c.login, remotetest.New(remotetest.Options{User: "ada", Password: "right", Tokens: tokens})
			})
		}
	}
}

//test:race
func TestConcurrentListFetchesAreLimited(t *testing.T) {
	run(t, func(w *testCluster) {
		w.up.Fail("", "/tags/list", 0, remotetest.Slow(time.Second))
		var clients sync.WaitGroup
		for i := range 40 {
			w.up.AddImage(fmt.Sprint("app", i), "v1")
			clients.Go(func() { w.nodes[0].get(fmt.Sprint("hub/app", i, "/tags/list")) })
		}
		synctest.Wait()
		w.equal("lists", w.up.Count("", "/tags/list"), 16)
		clients.Wait()
	})
}

//test:race
func TestPushesWorkWhileUpstreamIsDown(t *testing.T) {
	run(t, func(w *testCluster) {
		image, n := w.up.AddImage("app", "v1", []byte("layer")), w.nodes[0]
		n.pull("v1", image)
		w.up.Fail("", "", 0, remotetest.Down())
		time.Sleep(24 * time.Hour)
		calls := len(w.up.Requests())
		for _, d := range []ocispec.Descriptor{image.Config, image.Layers[0]} {
			n.want(201, http.MethodPost, "site/app/blobs/uploads/?from=hub/app&mount="+d.Digest.String())
		}
		for path, want := range map[string]int{"site/app/manifests/v1": 201, v1: 403} {
			a := finish(n.begin(http.MethodPut, path, image.Body, "Content-Type", image.MediaType), nil) //nolint:bodyclose // finish does
			w.equal(path, a.StatusCode, want)
		}
		w.equal("marked", w.nodes[1].get("site/app/manifests/v1").isStale(), false)
		w.nodes[1].layer("site/app", image.Layers[0])
		w.equal("calls", len(w.up.Requests()), calls)
	})
}
