package cli

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

func TestOnlyBusyResponsesAreRetried(t *testing.T) {
	for header, attempts := range map[string]int{admin.BusyHeader: maxBusyAttempts, "Retry-After": 1} {
		synctest.Test(t, func(t *testing.T) {
			var received strings.Builder
			node := remotetest.Transport(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				io.Copy(&received, r.Body)
				w.Header().Set(header, "2")
				w.WriteHeader(http.StatusTooManyRequests)
			}))
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, remotetest.URL, strings.NewReader("x"))
			res, err := busyRetrier{&http.Client{Transport: node}}.Do(req)
			if err != nil || received.Len() != attempts {
				t.Fatalf("%s: got %d attempts, want %d: %v", header, received.Len(), attempts, err)
			}
			res.Body.Close()
		})
	}
}
