package fleet

import (
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestRulesWaitWhileTheClusterIsPaused(t *testing.T) {
	registry := signtest.NewRegistry(t)
	registry.Put("app", "v1", []byte(`{"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": []}`))
	registry.Actor = &metav1.Actor{Name: "system:pause", Method: "system"}
	r := ruleRunner{Fleet: New(Config{Rules: []Rule{{Repositories: []string{"**"}, Tags: []string{"v*"}}}})}
	expectQueued := func(want int) {
		t.Helper()
		signtest.Must(t, registry.View(t.Context(), meta.Read{}, func(v *meta.View) error { return r.readEvents(t.Context(), v) }))
		if len(r.queue) != want {
			t.Fatalf("%d pushes are queued, expected %d", len(r.queue), want)
		}
	}
	expectQueued(1)
	_, err := registry.Propose(t.Context(), meta.PauseOutdated("of a test", 0))
	signtest.Must(t, err)
	expectQueued(0)
	registry.Do(`resume_webhooks {incarnation: 2 life: "next"}`)
	expectQueued(1)
}
