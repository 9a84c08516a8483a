package chaos

import (
	"context"
	"strings"
	"testing"
	"time"
)

const (
	mib = 1 << 20
	gib = 1 << 30
)

// rate is in MB (10^6 bytes) per second.
func rate(size int64, took time.Duration) float64 { return float64(size) / 1e6 / took.Seconds() }

// pushToRead pushes a manifest of a usual size as latest.
func pushToRead(t *testing.T, r *registry, repo string) []byte {
	t.Helper()
	config := []byte("{}")
	must(t, r.pushBlob(t.Context(), repo, config))
	body := manifest{MediaType: mediaManifest, Config: new(describe(mediaEmpty, config)), ArtifactType: "chaos/read",
		Annotations: map[string]string{"padding": strings.Repeat("x", 1500)}}.encode()
	must(t, r.putManifest(t.Context(), repo, "latest", mediaManifest, body))
	return body
}

// pushSmall pushes a layer, a config and a manifest that nobody has pushed before.
func pushSmall(ctx context.Context, r *registry, repo, tag string) error {
	layer, config := noise(repo+tag, 4<<10), []byte(`{"tag":"`+tag+`"}`)
	for _, content := range [][]byte{layer, config} {
		if err := r.pushBlob(ctx, repo, content); err != nil {
			return err
		}
	}
	body := manifest{MediaType: mediaManifest, Config: new(describe(mediaConfig, config)),
		Layers: []descriptor{describe(mediaLayer, layer)}}.encode()
	return r.putManifest(ctx, repo, tag, mediaManifest, body)
}
