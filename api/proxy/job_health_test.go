package proxy_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta/healthtest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestFailingUpstreamsAndEvictionsAreProblems(t *testing.T) {
	var locked atomic.Bool
	run(t, func(w *testCluster) {
		n := w.nodes[0]
		fetch, evict := healthtest.Start(w.T, n.proxy.Run), healthtest.Start(w.T, n.proxy.Lead)
		defer fetch.Stop()
		defer evict.Stop()
		image := w.up.AddImage("app", "v1", []byte("layer"))
		locked.Store(true)
		n.want(503, "GET", v1)
		fetch.After(time.Minute, "its upstream has failed")
		locked.Store(false)
		n.pull("v1", image)
		n.want(404, "GET", "hub/app/manifests/typo")
		fetch.After(time.Minute, "")
		evict.After(0, "")

		w.must(w.setProxy(func(p *metav1.Proxy) { p.Keep = int64(time.Hour) }))
		w.noQuorum.Store(true)
		evict.After(2*time.Hour, "evict from hub/**")
		w.noQuorum.Store(false)
		evict.After(time.Minute, "")
	}, func(w *testCluster) {
		w.up = remotetest.New(remotetest.Options{User: "ada", Password: "secret"})
		w.login = func(context.Context) (remote.Login, error) {
			if locked.Load() {
				return remote.Login{}, errors.New("no password")
			}
			return remote.Login{User: "ada", Password: "secret"}, nil
		}
	})
}
