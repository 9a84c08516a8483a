package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// A client that is still writing when the connection closes reports a broken pipe instead of the response.
func TestAStandbyReadsARequestBeforeItResponds(t *testing.T) {
	body := strings.NewReader(strings.Repeat("x", 1<<20))
	readBodyFirst(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if body.Len() > 0 {
			t.Errorf("%d bytes are unread", body.Len())
		}
	})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", body))
}
