package api

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// maxTracedBytes is the maximum length of a client-supplied value in a span.
const maxTracedBytes = 256

// routeTemplates name the spans of requests. They replace the actual path, which may contain an upload ID.
var routeTemplates = map[string]string{
	metrics.HandlerBase:      "/v2/",
	metrics.HandlerTags:      "/v2/{name}/tags/list",
	metrics.HandlerHistory:   "/v2/{name}/_oci/tag-history/{reference}",
	metrics.HandlerManifest:  "/v2/{name}/manifests/{reference}",
	metrics.HandlerReferrers: "/v2/{name}/referrers/{digest}",
	metrics.HandlerBlob:      "/v2/{name}/blobs/{digest}",
	metrics.HandlerUpload:    "/v2/{name}/blobs/uploads/",
	metrics.HandlerChunk:     "/v2/{name}/blobs/uploads/{id}",
	metrics.HandlerMount:     admin.PathPrefix + "{method}",
	metrics.HandlerConsole:   consoleMount + "/{page}",
	metrics.HandlerHarborAPI: "/api/v2.0/{route}",
}

// startSpan starts the span of a request and returns the context that carries it. It continues the client's trace, but
// ignores the headers tracestate and baggage, which may contain any text. Health checks are not traced.
func (s *Server) startSpan(r *http.Request, state *requestState) context.Context {
	if s.cfg.Tracer == nil || state.route.handler == metrics.HandlerHealth {
		return r.Context()
	}
	template := routeTemplates[state.route.handler]
	if state.route.handler == metrics.HandlerToken || state.route.handler == metrics.HandlerCatalog {
		template = r.URL.Path // one of the fixed paths that classify knows
	}
	method, name := "_OTHER", "HTTP"
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions:
		method, name = r.Method, r.Method
	}
	// The sampler recognizes a client's request by this attribute, and limits how many a traceparent can select.
	attrs := []attribute.KeyValue{attribute.String("http.request.method", method)}
	if template != "" {
		name, attrs = name+" "+template, append(attrs, attribute.String("http.route", template))
	}
	ctx := propagation.TraceContext{}.Extract(r.Context(), propagation.MapCarrier{"traceparent": r.Header.Get("Traceparent")})
	ctx, span := s.cfg.Tracer.Start(ctx, name,
		trace.WithSpanKind(trace.SpanKindServer), trace.WithTimestamp(state.begin), trace.WithAttributes(attrs...))
	if span.IsRecording() {
		state.trace = &requestTrace{s.cfg.Tracer, span}
	}
	return ctx
}

// requestTrace is the recorded span of a request.
type requestTrace struct {
	tracer trace.Tracer
	span   trace.Span
}

// end records the result of the request and ends its span. It does nothing if t is nil.
func (t *requestTrace) end(r *http.Request, res *response) {
	if t == nil {
		return
	}
	state, status := res.state, res.code()
	t.span.SetAttributes(attribute.Int("http.response.status_code", status),
		attribute.Int64("http.request.body.size", res.bytesRead()), attribute.Int64("http.response.body.size", res.written))
	t.setText("pontoon.request.id", state.id)
	if client := ClientAddress(r); client.IsValid() {
		t.setText("client.address", client.String())
	}
	t.setText("user_agent.original", r.UserAgent())
	t.setText("user.name", state.userName())
	t.setText("pontoon.repository", state.route.name)
	switch state.route.handler {
	case metrics.HandlerManifest, metrics.HandlerBlob, metrics.HandlerReferrers, metrics.HandlerHistory:
		t.setText("pontoon.reference", state.route.reference)
	case metrics.HandlerMount:
		t.setText("rpc.method", strings.TrimPrefix(r.URL.Path, "/"))
	}
	if failure := state.failure.Load(); failure != nil {
		t.setText("pontoon.error.kind", failure.Kind.String())
	}
	switch {
	case res.abort:
		t.setError("aborted")
	case status >= http.StatusInternalServerError:
		t.setError(strconv.Itoa(status))
	}
	t.span.End()
}

// setText records a value that the client may have chosen. Invalid UTF-8 would fail the export of the whole batch of
// spans, so it is replaced.
func (t *requestTrace) setText(key, value string) {
	if value != "" {
		t.span.SetAttributes(attribute.String(key, strings.ToValidUTF8(units.Shorten(redact.Text(value), maxTracedBytes), "\uFFFD")))
	}
}

func (t *requestTrace) setError(errorType string) {
	t.span.SetAttributes(attribute.String("error.type", errorType))
	t.span.SetStatus(codes.Error, "")
}

// tracePhase records a phase that has just ended as a span. It skips the phases that the decorators of the metadata store
// and the layer store record in more detail.
func (state *requestState) tracePhase(ctx context.Context, phase string, took time.Duration) {
	var name string
	switch {
	case state.trace == nil:
		return
	case phase == PhaseAuth:
		name = "authorize"
	case phase == "upstream":
		name = "upstream"
	case phase == PhaseStore && state.route.handler == metrics.HandlerBlob:
		name = "blob.open" // The layer cache reads the store outside the request.
	default:
		return
	}
	_, span := state.trace.tracer.Start(ctx, name, trace.WithTimestamp(time.Now().Add(-took)))
	span.End()
}
