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
	w     *harness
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
func (w *harness) cache(name string) (*upstream, meta.Digest) {
	up := &upstream{w: w, layer: name}
	w.cfg.Cache = up
	w.start()
	w.do(`put_remote {remote {name: "hub" url: "https://hub.example"}}`)
	w.do(`set_proxy {proxy {repositories: "hub/**" remote: "hub" allow: "**"}}`)
	w.wait(pollInterval / 2) // so that the test continues between two polls
	var d meta.Digest
	w.as(&metav1.Envelope{Actor: meta.Fetcher()}, func() {
		d = w.named(name, w.put("hub/app", name, object{"layers": []object{describe(typeLayer, digestOf(name))}}))
	})
	return up, d
}

func TestACachedImageIsScannedAfterOnlyItsManifestWasFetched(t *testing.T) {
	withHarness(t, func(w *harness) {
		_, d := w.cache("v")
		w.wantScans(2*pollInterval, "v")
		w.wantReport(d, "DONE CVE-1")
	})
}

const unfetched = "FAILED the pull-through cache could not fetch its layers: the upstream or the store is unavailable, slow or rate-limited"

func TestAFailedFetchFailsTheScanAndIsRetried(t *testing.T) {
	withHarness(t, func(w *harness) {
		up, d := w.cache("v")
		up.down.Store(true)
		w.wantScans(soon, "")
		w.wantReport(d, unfetched)
		up.down.Store(false)
		w.wantScans(2*time.Minute, "v")
		w.wantReport(d, "DONE CVE-1")
	})
}

func TestAFailureInOneProjectDoesNotDelayTheScanInAnother(t *testing.T) {
	withHarness(t, func(w *harness) {
		up, d := w.cache("v")
		up.down.Store(true)
		w.wantScans(soon, "")
		w.wantReport(d, unfetched)
		w.image("team/app", "v")
		w.wantScans(soon, "v")
		w.wantReport(d, "DONE CVE-1")
	})
}

func TestAFailedFetchDoesNotFailTheScanOfAnExistingCopy(t *testing.T) {
	withHarness(t, func(w *harness) {
		up, d := w.cache("v")
		up.down.Store(true)
		w.image("team/app", "v")
		w.wantScans(soon, "v")
		w.wantReport(d, "DONE CVE-1")
	})
}
