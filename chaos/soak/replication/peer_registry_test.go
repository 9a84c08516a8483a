package replication

import (
	"net/http"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// TestPeerRegistryCountersAndRestart verifies the counters, stalls and restarts of package peerregistry, on which other
// tests rely.
func TestPeerRegistryCountersAndRestart(t *testing.T) {
	t.Parallel()
	peerregistry.ForEachKind(t, func(t *testing.T, kind peerregistry.Kind) {
		o, layer, ctx := peerregistry.Start(t, kind, peerregistry.Options{}), harness.RandomBytes("layer", 100_000), t.Context()
		front, d := harness.NewClient(o.URL()), harness.DigestOf(layer)
		harness.Must(t, front.PushBlob(ctx, "team/app", layer))
		o.Kill()
		if front.PullBlob(ctx, "team/app", d) == nil {
			t.Error("a killed registry responded")
		}
		o.Start()
		reached, release := o.StallAt(d, 1000)
		pulled := make(chan error)
		go func() { pulled <- front.PullBlob(ctx, "team/app", d) }()
		select {
		case <-reached:
		case err := <-pulled:
			t.Fatalf("the pull did not stall: %v", err)
		}
		stalled := o.BytesSent(d)
		release()
		harness.Must(t, <-pulled)
		if in, out := o.BytesReceived("/uploads/"), o.BytesSent(d); stalled != 1000 || in != 100_000 || out != 100_000 || o.Requests(http.MethodPut, "") != 1 {
			t.Errorf("received %d bytes in %d PUTs; sent %d bytes, %d of them before the stall",
				in, o.Requests(http.MethodPut, ""), out, stalled)
		}
	})
}
