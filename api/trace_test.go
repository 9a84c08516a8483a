package api

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"unicode/utf8"

	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

func TestRequestSpans(t *testing.T) {
	const traceID = "4bf92f3577b34da6a3ce929d0e0e4736"
	recorder := tracetest.NewSpanRecorder()
	handler := func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			panic("SECRET")
		}
		w.WriteHeader(http.StatusNotFound)
	}
	s := start(t, handler, func(c *Config) {
		c.Tracer = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder)).Tracer("test")
	})
	for _, c := range []struct {
		method, path, traceparent, want string
		continued, failed               bool
	}{
		{method: "GET", path: "/v2/a/manifests/v1", traceparent: "00-" + traceID + "-00f067aa0ba902b7-01", want: "GET /v2/{name}/manifests/{reference}", continued: true},
		{method: "GET", path: "/v2/a/manifests/v1", traceparent: "00-" + traceID + "-00f067aa0ba902b7-00"}, // not sampled
		{method: "GET", path: "/v2/_catalog?last=SECRET", traceparent: "00-" + traceID + "-SECRET", want: "GET /v2/_catalog"},
		{method: "PATCH", path: "/v2/a/blobs/uploads/SECRET?_state=SECRET", want: "PATCH /v2/{name}/blobs/uploads/{id}"},
		{method: "GET", path: "/v2/%ff/manifests/pontoonrobotSECRETSECRET", want: "GET /v2/{name}/manifests/{reference}"},
		{method: "GET", path: "/v2/" + strings.Repeat("é", 2000) + "/tags/list", want: "GET /v2/{name}/tags/list"},
		{method: "GET", path: "/ui/SECRET?code=SECRET", want: "GET /ui/{page}"},
		{method: "SECRET", path: "/SECRET", want: "HTTP"},
		{method: "DELETE", path: "/v2/a/manifests/v1", want: "DELETE /v2/{name}/manifests/{reference}", failed: true},
		{method: "GET", path: "/readyz"},
	} {
		recorder.Reset()
		r := httptest.NewRequest(c.method, c.path, nil)
		r.Header = http.Header{"Traceparent": {c.traceparent}, "Tracestate": {"a=SECRET"}, "Baggage": {"a=SECRET"},
			"Authorization": {"Bearer SECRET"}, "Cookie": {"a=SECRET"}, "User-Agent": {"agent \xff"}}
		s.ServeHTTP(httptest.NewRecorder(), r)
		spans := recorder.Ended()
		if want := min(len(c.want), 1); len(spans) != want {
			t.Fatalf("%s %s: %d spans, want %d", c.method, c.path, len(spans), want)
		}
		for _, span := range spans {
			continued, failed := span.SpanContext().TraceID().String() == traceID, span.Status().Code == codes.Error
			if span.Name() != c.want || continued != c.continued || failed != c.failed {
				t.Errorf("span %q, continued %v, failed %v; want %+v", span.Name(), continued, failed, c)
			}
			values := []string{span.SpanContext().TraceState().String(), span.Status().Description, fmt.Sprint(span.Events())}
			for _, a := range span.Attributes() {
				values = append(values, a.Value.AsString())
			}
			for _, v := range values {
				if strings.Contains(v, "SECRET") || !utf8.ValidString(v) || len(v) > 2*maxTracedBytes {
					t.Errorf("%s %s: the span has the value %q", c.method, c.path, v)
				}
			}
		}
	}
}
