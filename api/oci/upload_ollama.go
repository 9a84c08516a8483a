package oci

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"
)

// isOllama reports whether the client is Ollama, which neither resolves a relative Location nor asks for an upload's offset.
// See server/upload.go in github.com/ollama/ollama.
func (c uploader) isOllama() bool {
	return strings.HasPrefix(strings.ToLower(c.r.UserAgent()), "ollama/")
}

// requestOrigin returns the scheme and host that the client used, as far as proxies report them. The headers are trusted from
// any peer, because they affect only the response to their own request.
func requestOrigin(r *http.Request) string {
	origin := url.URL{Scheme: "http", Host: cmp.Or(forwardedValue(r.Header, "host"), r.Host)}
	if r.TLS != nil || strings.EqualFold(forwardedValue(r.Header, "proto"), "https") {
		origin.Scheme = "https"
	}
	return origin.String()
}

// forwardedValue returns a parameter that the first proxy has set in Forwarded (RFC 7239), or else in an X-Forwarded header.
func forwardedValue(h http.Header, parameter string) string {
	first, _, _ := strings.Cut(h.Get("Forwarded"), ",")
	for pair := range strings.SplitSeq(first, ";") {
		name, value, _ := strings.Cut(strings.TrimSpace(pair), "=")
		if strings.EqualFold(name, parameter) {
			return strings.Trim(value, `"`)
		}
	}
	first, _, _ = strings.Cut(h.Get("X-Forwarded-"+parameter), ",")
	return strings.TrimSpace(first)
}
