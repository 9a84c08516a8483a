package examine

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/meta/healthtest"
)

func TestAnUnreadableSignatureIsAProblem(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.depose()
		job := healthtest.Start(w.t, w.Lead)
		defer job.Stop()
		job.After(time.Minute, "")
		w.trust(w.key.Signer("k"))
		untrusted := w.Image(app, "a")
		w.Attach(app, untrusted, "", signtest.NewKey(w.t).Signs(untrusted))
		job.After(time.Minute, "")
		w.down.Store(true)
		w.signed(app, "b")
		job.After(10*time.Second, "the store is down")
		w.down.Store(false)
		job.After(time.Minute, "")
	})
}
