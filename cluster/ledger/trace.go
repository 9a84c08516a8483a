package ledger

import (
	"cmp"
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Commands of different requests share one RPC and one log entry. Each call therefore has its own span, and the RPC
// carries one trace context for each command. Trace contexts are never written to the log. A nil span means that the
// command is not traced.
const (
	// spanForward lasts from queueing a command on a follower to the leader's response.
	spanForward = "raft.forward"
	// spanCommit lasts from queueing a command on the leader until it is replicated and the leader has applied it.
	spanCommit = "raft.commit"
	// spanApply is the wait until the proposing node has applied a committed command.
	spanApply = "raft.apply"
)

const traceparentKey = "traceparent"

// startSpan starts a child of the span in ctx. It returns nil unless that span is being recorded.
func (c *Config) startSpan(ctx context.Context, name string, kind trace.SpanKind) trace.Span {
	if c.Tracer == nil || !trace.SpanFromContext(ctx).IsRecording() {
		return nil
	}
	_, span := c.Tracer.Start(ctx, name, trace.WithSpanKind(kind))
	return span
}

// continueTrace starts the leader's span for a forwarded command. It returns nil if traceparent is not valid.
func (c *Config) continueTrace(traceparent string) trace.Span {
	if c.Tracer == nil || traceparent == "" {
		return nil
	}
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{traceparentKey: traceparent})
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return nil
	}
	_, span := c.Tracer.Start(ctx, spanCommit, trace.WithSpanKind(trace.SpanKindServer))
	return span
}

// traceparents returns the W3C trace context of each call, or nil if no call is traced.
func traceparents(calls []*call) (parents []string) {
	for i, c := range calls {
		if c.span == nil {
			continue
		}
		if parents == nil {
			parents = make([]string, len(calls))
		}
		carrier := propagation.MapCarrier{}
		propagation.TraceContext{}.Inject(trace.ContextWithSpan(context.Background(), c.span), carrier)
		parents[i] = carrier[traceparentKey]
	}
	return parents
}

// traceDequeued records that the calls have left their queue as one batch.
func traceDequeued(calls []*call) {
	for _, c := range calls {
		if c.span != nil {
			c.span.AddEvent("dequeued")
			c.span.SetAttributes(attribute.Int("pontoon.raft.batch_size", len(calls)))
		}
	}
}

// endSpan ends span, which may be nil. It records only the kind of an error, because a message may quote the request.
func endSpan(span trace.Span, o outcome) {
	if span == nil {
		return
	}
	if o.err != nil {
		kind := cmp.Or(meta.KindOf(o.err), metav1.Kind_KIND_OUTCOME_UNKNOWN) // an error without a kind ended a wait
		span.SetAttributes(attribute.String("error.type", kind.String()))
		span.SetStatus(codes.Error, "")
	} else if o.result != nil {
		span.SetAttributes(attribute.Int64("pontoon.raft.index", int64(o.result.GetIndex())))
	}
	span.End()
}
