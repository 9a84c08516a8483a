package remotes

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta/healthtest"
)

func TestALockedRemoteIsAProblem(t *testing.T) {
	withHarness(t, remotetest.Options{}, func(w *harness) {
		w.must(w.set("hub", hub))
		job := healthtest.Start(w.t, w.nodes[0].Lead)
		defer job.Stop()
		job.After(time.Hour, "")
		other := trust.GenerateSecret()
		w.must(w.keys.Reload([]string{other}))
		job.After(0, "encrypted with another cluster secret")
		w.must(w.keys.Reload([]string{other, w.secret}))
		job.After(time.Minute, "")
	})
}
