package logging

import (
	"strings"
	"testing"

	"go.opentelemetry.io/otel/trace"
)

func TestLinesCarryTheTraceID(t *testing.T) {
	var out logBuffer
	queue := OpenQueue(&out)
	log, err := New(queue, Config{})
	if err != nil {
		t.Fatal(err)
	}
	log = WithTraceIDs(log).With("node", "a")
	span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}, TraceFlags: trace.FlagsSampled})
	log.InfoContext(trace.ContextWithSpanContext(t.Context(), span), "inside")
	log.InfoContext(t.Context(), "outside")
	queue.Close()
	for _, want := range []string{"msg=inside node=a trace_id=01000000000000000000000000000000 span_id=0200000000000000 trace_flags=01\n", "msg=outside node=a\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, out.String())
		}
	}
	if QueueOf(log) != queue {
		t.Error("the queue is hidden from its health check and its metrics")
	}
}
