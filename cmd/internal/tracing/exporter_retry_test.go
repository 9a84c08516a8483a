package tracing

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	otlp "go.opentelemetry.io/proto/otlp/collector/trace/v1"
)

// https://opentelemetry.io/docs/specs/otlp/#partial-success-1
func TestPartialSuccessCountsTheAcceptedSpans(t *testing.T) {
	for _, protocol := range []string{protocolHTTP, protocolGRPC} {
		t.Run(protocol, func(t *testing.T) {
			url, env := startTLSReceiver(t, &otlp.ExportTraceServiceResponse{PartialSuccess: &otlp.ExportTracePartialSuccess{RejectedSpans: 1}})
			tr, log := open(t, url, append(env, "OTEL_EXPORTER_OTLP_PROTOCOL="+protocol, "OTEL_BSP_SCHEDULE_DELAY=1000000")...)
			for range 4 {
				_, span := tr.Tracer().Start(context.Background(), "request")
				span.End()
			}
			export(t, tr)
			if got := tr.exporter.exported.Load(); got != 4 || strings.Contains(log.String(), "cannot be exported") {
				t.Errorf("%d of 5 spans were exported, want 4:\n%s", got, log)
			}
		})
	}
}

// https://opentelemetry.io/docs/specs/otlp/#all-other-responses
func TestBatchIsSentAgainAfterAFailedConnection(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if requests.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		}
	}))
	t.Cleanup(server.Close)
	tr, log := open(t, server.URL)
	export(t, tr)
	if tr.exporter.exported.Load() != 1 {
		t.Errorf("the span was dropped:\n%s", log)
	}
}
