package e2e

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestANewLeaderContinuesAMirrorsUpload kills the leader when the target has the first chunk of a layer.
func TestANewLeaderContinuesAMirrorsUpload(t *testing.T) {
	t.Parallel()
	options := harness.Options{NoBalancer: true, NoAccessLog: true, DrainDelay: "0s", ExtraYAML: harness.LoopbackEgressConfig}
	source := harness.NewCluster(t, harness.NewDirectory(t), options)
	options.InitialNodes = 1
	target := harness.NewCluster(t, harness.NewDirectory(t), options).Nodes[0]

	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: target.Addr})
	forward.ErrorLog = log.New(io.Discard, "", 0)
	var firstChunks atomic.Int32
	var killed atomic.Bool
	held := make(chan string, 1)
	line := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch chunk := r.Header.Get("Content-Range"); {
		case strings.HasPrefix(chunk, "0-"), chunk == "" && r.ContentLength > 1<<20:
			firstChunks.Add(1)
		case chunk != "" && !killed.Load():
			select {
			case held <- r.URL.Path:
			default:
			}
			_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice a closed connection
			<-r.Context().Done()
			return
		}
		forward.ServeHTTP(w, r)
	}))
	defer line.Close()
	defer line.CloseClientConnections()

	n, layer := source.Nodes[0], harness.RandomBytes("model", 20<<20)
	image := harness.NewImageSet(t).Put(harness.NewClient(n.URL()), "team/model", "v1", harness.Manifest{
		MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaEmpty, harness.EmptyConfig)),
		Layers: []harness.Descriptor{harness.Describe(harness.MediaLayer, layer)},
	}, harness.EmptyConfig, layer)
	n.MustCLI("remote", "add", "team/far", line.URL)
	n.MustCLI("mirror", "create", "team/out", "team/**", "team/far:")
	var location string
	select {
	case location = <-held:
	case <-time.After(time.Minute):
		t.Fatal("no second chunk was sent")
	}
	source.Leader(time.Minute).Proc.Kill()
	killed.Store(true)

	client := harness.NewClient(target.URL())
	harness.Eventually(t, time.Minute, "the image to arrive", func() error { _, err := client.PullImage(t.Context(), "team/model", image.Digest); return err })
	if got := firstChunks.Load(); got != 1 {
		t.Errorf("the upload was started %d times", got)
	}
	for _, n := range source.Nodes {
		if text, err := n.LogSince(0); err != nil || strings.Contains(text, location) {
			t.Errorf("the log of %s has the upload's location, or cannot be read: %v", n.Name, err)
		}
	}
}
