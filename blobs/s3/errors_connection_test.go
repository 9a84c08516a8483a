package s3

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// TestCheckTimeoutNamesSetting verifies that the hint survives when Check times out before the retries are exhausted.
func TestCheckTimeoutNamesSetting(t *testing.T) {
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	s := open(t, Config{RegionEndpoint: plain.Listener.Addr().String(), Bucket: "layers", AccessKey: "a", SecretKey: "b", MaxAttempts: 20})
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := s.Check(ctx); err == nil || !strings.Contains(err.Error(), "secure: false") {
		t.Errorf("got %v", err)
	}
}

// TestBucketNameInEndpointIsExplained covers an endpoint that ends in the bucket name, which is how the Cloudflare R2 dashboard
// shows it.
func TestBucketNameInEndpointIsExplained(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { writeError(w, http.StatusNotFound, "NoSuchKey") }))
	defer server.Close()
	for endpoint, want := range map[string]bool{server.URL + "/layers": true, server.URL + "/layers/": true, server.URL: false, server.URL + "/s3": false} {
		s := open(t, Config{RegionEndpoint: endpoint, Bucket: "layers", AccessKey: "a", SecretKey: "b", MaxAttempts: 1})
		if err := s.Check(t.Context()); err == nil || strings.Contains(err.Error(), "leave the bucket's name out of regionendpoint") != want {
			t.Errorf("%s: got %v", endpoint, err)
		}
	}
}
