package api

import (
	"net/http"
	"strings"
	"testing"
)

func TestTheRegistrysPortTellsWhoSpeaksPlainHTTP(t *testing.T) {
	_, secure := withTLS(t, newTestCA(t), nil)
	r := start(t, ok, secure)
	res, body, err := rawRequest(t, r.registry.String(), nil, nil, who)
	if err != nil || res.StatusCode != http.StatusBadRequest || !strings.Contains(body, `"message":"Client sent an HTTP request to an HTTPS server: use https://"`) {
		t.Errorf("got %d %q, %v", res.StatusCode, body, err)
	}
}
