package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRootRedirectsOnlyBrowsersToConsole(t *testing.T) {
	with := start(t, ok, func(c *Config) { c.Mounts = map[string]http.Handler{"/ui": http.HandlerFunc(ok)} })
	without := start(t, ok, nil)
	for _, c := range []struct {
		server              *testServer
		path, header, value string
		status              int
		contains            string
	}{
		{with, "/", "Sec-Fetch-Dest", "document", http.StatusFound, `"/ui/"`},
		{with, "/", "Upgrade-Insecure-Requests", "1", http.StatusFound, `"/ui/"`},
		{with, "/", "Accept", "text/html, */*", http.StatusOK, "ok"},
		{with, "/livez", "Sec-Fetch-Dest", "document", http.StatusOK, "ok"},
		{without, "/", "Sec-Fetch-Dest", "document", http.StatusOK, "ok"},
		{without, "/ui/", "Sec-Fetch-Dest", "document", http.StatusNotFound, "console.enabled"},
	} {
		req, res := httptest.NewRequest(http.MethodGet, c.path, nil), httptest.NewRecorder()
		req.Header.Set(c.header, c.value)
		c.server.ServeHTTP(res, req)
		if res.Code != c.status || !strings.Contains(res.Body.String(), c.contains) {
			t.Errorf("%s with %s: got %d %q, expected %d with %s", c.path, c.header, res.Code, res.Body, c.status, c.contains)
		}
	}
}
