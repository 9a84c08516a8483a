package api

import (
	"net/http"
	"strings"
	"testing"
)

func TestServerExplainsPlainHTTPOnTLSPort(t *testing.T) {
	_, secure := withTLS(t, newTestCA(t), nil)
	r := start(t, ok, secure)
	res, body, err := rawRequest(t, r.registry.String(), nil, nil, pingRequest)
	if err != nil || res.StatusCode != http.StatusBadRequest || !strings.Contains(body, `"message":"Client sent an HTTP request to an HTTPS server: use https://"`) {
		t.Errorf("got %d %q, %v", res.StatusCode, body, err)
	}
}
