package s3

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// TestCheckTimeoutNamesSetting verifies that the hint survives when Check times out before the retries are exhausted.
func TestCheckTimeoutNamesSetting(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	var attempts atomic.Int32
	plain := httptest.NewUnstartedServer(http.NotFoundHandler())
	plain.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew && attempts.Add(1) == 2 { // The deadline passes during the first retry.
			cancel(context.DeadlineExceeded)
		}
	}
	plain.Start()
	defer plain.Close()
	s := open(t, Config{RegionEndpoint: plain.Listener.Addr().String(), Bucket: "layers", AccessKey: "a", SecretKey: "b", MaxAttempts: 20})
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
