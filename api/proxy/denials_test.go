package proxy_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func denyAsPontoon(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusForbidden)
	fmt.Fprint(w, `{"errors":[{"code":"DENIED","message":"policy violation: revoked"}]}`)
}

func TestAnImageThatAPontoonDeniesIsNotServedFromTheCache(t *testing.T) {
	for _, first := range []string{"tag", "frozen tag", "digest"} {
		run(t, func(w *testCluster) {
			w.up.Fail(http.MethodHead, "/manifests/", 0, asPontoon)
			image := w.up.AddImage("app", "v1")
			path, byDigest := v1, manifestPath(image.Descriptor)
			w.nodes[0].pull("v1", image)
			switch first {
			case "digest":
				path = byDigest
			case "frozen tag":
				freeze := &metav1.SetFreeze{Repositories: "hub/**", Reason: "audit", Ttl: int64(time.Hour)}
				w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: freeze}}))
			}
			allow := w.up.Fail(http.MethodGet, "/manifests/", 0, denyAsPontoon)
			time.Sleep(fresh)
			w.nodes[1].want(403, http.MethodGet, path) // this node has not contacted the upstream yet
			allow()
			repair := w.up.Fail("", "", 0, remotetest.Down())
			w.nodes[2].want(403, http.MethodGet, byDigest)
			repair()
			time.Sleep(time.Minute)
			w.nodes[2].get(byDigest)
			w.nodes[0].get(v1)
		})
	}
}

func TestNoAgeEvictionDuringAPartialOutage(t *testing.T) {
	for _, failing := range []string{"/manifests/", "/blobs/"} {
		run(t, func(w *testCluster) {
			w.must(w.setProxy(func(p *metav1.Proxy) { p.Keep = int64(time.Minute) }))
			image, n := w.up.AddImage("app", "v1"), w.nodes[0]
			n.lead()
			n.pull("v1", image)
			repair := w.up.Fail(http.MethodGet, failing, 0, remotetest.Status(503))
			time.Sleep(20 * time.Minute)
			w.equal("cached and reported", fmt.Sprint(w.has(image.Descriptor), n.proxy.Trouble("hub/**") != ""), "true true")
			repair()
			time.Sleep(5 * time.Minute)
			w.equal("cached after the outage", w.has(image.Descriptor), false)
		})
	}
}

func TestRevalidationAndEvictionDoNotUseUpAPullLimit(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Keep = int64(10 * time.Minute) }))
		image := w.up.AddImage("app", "v1")
		w.nodes[2].lead()
		for _, n := range w.nodes[:2] {
			n.get(manifestPath(image.Descriptor))
			n.pull("v1", image)
			time.Sleep(time.Minute)
		}
		time.Sleep(time.Hour)
		w.equal("cached", w.has(image.Descriptor), false)
		w.equal("downloads", w.up.Count(http.MethodGet, "/manifests/"), 1)
	}, func(w *testCluster) { w.up = remotetest.New(remotetest.Options{PullLimit: 100}) })
}

func TestACacheWaivesTheExemptionOfPushers(t *testing.T) {
	run(t, func(w *testCluster) {
		w.up.Fail(http.MethodHead, "/manifests/", 0, asPontoon)
		w.nodes[0].pull("v1", w.up.AddImage("app", "v1"))
		w.up.Fail(http.MethodGet, "/manifests/", 0, func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Header.Get("Pontoon-Pull-Only") == "" {
				next.ServeHTTP(rw, r)
				return
			}
			denyAsPontoon(rw, r, next)
		})
		time.Sleep(fresh)
		w.nodes[0].want(403, http.MethodGet, v1)
	})
}

func TestADenialOutlastsItsCache(t *testing.T) {
	run(t, func(w *testCluster) {
		w.up.Fail(http.MethodHead, "/manifests/", 0, asPontoon)
		image, n := w.up.AddImage("app", "v1"), w.nodes[0]
		n.pull("v1", image)
		w.up.Fail(http.MethodGet, "/manifests/", 0, denyAsPontoon)
		time.Sleep(fresh)
		n.want(403, http.MethodGet, manifestPath(image.Descriptor))
		w.must(w.propose(&metav1.Command{Kind: &metav1.Command_RemoveProxy{RemoveProxy: &metav1.RemoveProxy{Repositories: "hub/**"}}}))
		n.want(403, http.MethodGet, manifestPath(image.Descriptor))
	})
}
