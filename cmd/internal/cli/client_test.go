package cli

import (
	"io"
	"net"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// The node closes idle connections when its socket is full, which would fail a call that is just starting on one.
func TestClientLeavesNoIdleConnections(t *testing.T) {
	socket := filepath.Join(socketDir(t), "s")
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	var idle atomic.Int32
	server := &http.Server{
		ReadHeaderTimeout: time.Minute,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, "{}")
		}),
		ConnState: func(_ net.Conn, s http.ConnState) {
			if s == http.StateIdle {
				idle.Add(1)
			}
		},
	}
	go func() { _ = server.Serve(l) }()
	defer func() { _ = server.Close() }()
	a := newTestApp(io.Discard)
	a.socket = socket
	for range 3 {
		if _, err := call(t.Context(), a, lockService, lockClient.AcquireLock, &adminv1.AcquireLockRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	if n := idle.Load(); n > 0 {
		t.Errorf("%d of 3 calls left a connection that idles", n)
	}
}
