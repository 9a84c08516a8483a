package s3

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

func TestAConnectionIsNotReusedAfter412(t *testing.T) {
	for name, body := range map[string]string{"XML": "<Error><Code>PreconditionFailed</Code></Error>", "empty": ""} {
		t.Run(name, func(t *testing.T) {
			var used sync.Map
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodPut {
					return
				}
				if _, reused := used.LoadOrStore(r.RemoteAddr, true); reused {
					panic(http.ErrAbortHandler)
				}
				w.WriteHeader(http.StatusPreconditionFailed)
				_, _ = io.WriteString(w, body)
			}))
			defer server.Close()
			s := open(t, Config{RegionEndpoint: server.URL, Bucket: "layers", AccessKey: "a", SecretKey: "b"})
			for range 3 {
				if _, err := s.PutIfAbsent(t.Context(), "marker", []byte("x")); !errors.Is(err, blobs.ErrExists) {
					t.Fatalf("got %v, expected ErrExists", err)
				}
			}
		})
	}
}
