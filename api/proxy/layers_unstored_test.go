package proxy_test

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

//test:no-replay
func TestAnUnstorableLayerIsServedAtAnyTime(t *testing.T) {
	for cause, arrange := range map[string]func(*testCluster){
		"storage quota":      func(w *testCluster) { w.setQuota(&metav1.Quota{Bytes: 1}) },
		"unreferenced bytes": func(w *testCluster) { w.setQuota(&metav1.Quota{Unnamed: 1}) },
		"full store":         func(w *testCluster) { w.store.Set(blobstest.Fault{Action: "write", Before: blobs.ErrNoRoom}) },
	} {
		for client, agent := range map[string]string{"direct": "", "agent": "/agent"} {
			t.Run(cause+"/"+client, func(t *testing.T) {
				run(t, func(w *testCluster) {
					arrange(w)
					content := randomLayer(1)
					path := blobPath("hub/app", w.up.AddBlob("app", content))
					for range 12 { // outlasts two temporary copies
						w.concurrently(1, func(n *node) { w.equal("content", bytes.Equal(n.get(path, "Agent", agent).body, content), true) })
						time.Sleep(time.Second)
					}
				})
			})
		}
	}
}

func TestAnUnstorableLayerCanBeOpenedAfterItsTemporaryCopyIsGone(t *testing.T) {
	run(t, func(w *testCluster) {
		w.setQuota(&metav1.Quota{Bytes: 1})
		var from *meta.Proxied
		w.view(func(v *meta.View) { from, _ = v.Proxies().Of("hub/app") })
		content := randomLayer(1)
		d := w.up.AddBlob("app", content)
		layer, err := w.nodes[0].proxy.Layer(w.Context(), from, w.packed(d))
		w.must(err)
		time.Sleep(time.Minute)
		in, err := layer.Open(w.Context(), 0, d.Size)
		w.must(err)
		defer in.Close()
		got, err := io.ReadAll(in)
		w.must(err)
		w.equal("content", bytes.Equal(got, content), true)
	})
}
