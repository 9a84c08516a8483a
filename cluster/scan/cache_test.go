package scan

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// upstream is a Cache that has one layer. The real one is tested in api/proxy.
type upstream struct {
	w     *world
	layer string
	down  atomic.Bool
}

func (u *upstream) FetchLayers(_ context.Context, repository string, _ meta.Digest) error {
	if u.down.Load() {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_PROXY, "the upstream of hub/** does not answer")
	}
	u.w.as(&metav1.Envelope{Actor: meta.Fetcher()}, func() { u.w.layer(repository, typeLayer, u.layer) })
	return nil
}

func (*upstream) FetchAttestations(context.Context, string, meta.Digest) error { return nil }

// cache sets up the proxy hub/** with an image of which only the manifest was fetched.
func (w *world) cache(name string) (*upstream, meta.Digest) {
	up := &upstream{w: w, layer: name}
	w.cfg.Cache = up
	w.start()
	w.do(`put_remote {remote {name: "hub" url: "https://hub.example"}}`)
	w.do(`set_proxy {proxy {repositories: "hub/**" remote: "hub" allow: "**"}}`)
	w.wait(lookEvery / 2) // so that the test goes on between two reads of the events
	var d meta.Digest
	w.as(&metav1.Envelope{Actor: meta.Fetcher()}, func() {
		d = w.named(name, w.put("hub/app", name, object{"layers": []object{describe(typeLayer, digestOf(name))}}))
	})
	return up, d
}

func TestACachedImageIsScannedAfterOnlyItsManifestWasFetched(t *testing.T) {
	inWorld(t, func(w *world) {
		_, d := w.cache("v")
		w.scans(2*lookEvery, "v")
		w.reports(d, "DONE CVE-1")
	})
}

const unfetched = "FAILED the pull-through cache could not fetch its layers: the upstream or the store is unavailable, slow or rate-limited"

func TestAFailedFetchFailsTheScanAndIsRetried(t *testing.T) {
	inWorld(t, func(w *world) {
		up, d := w.cache("v")
		up.down.Store(true)
		w.scans(soon, "")
		w.reports(d, unfetched)
		up.down.Store(false)
		w.scans(2*time.Minute, "v")
		w.reports(d, "DONE CVE-1")
	})
}

func TestAFailureInOneProjectDoesNotDelayTheScanInAnother(t *testing.T) {
	inWorld(t, func(w *world) {
		up, d := w.cache("v")
		up.down.Store(true)
		w.scans(soon, "")
		w.reports(d, unfetched)
		w.image("team/app", "v")
		w.scans(soon, "v")
		w.reports(d, "DONE CVE-1")
	})
}
