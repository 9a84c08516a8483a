package tracing

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// startChild starts a child of the span in ctx. Outside a sampled request, it returns a span that does nothing.
func (t *Tracing) startChild(ctx context.Context, name string) (context.Context, trace.Span) {
	if !trace.SpanFromContext(ctx).IsRecording() {
		return ctx, noop.Span{}
	}
	return t.tracer.Start(ctx, name)
}

// endSpan ends a span, and records the type of err but never its message.
func endSpan(span trace.Span, err error) {
	if err != nil {
		span.SetAttributes(attribute.String("error.type", errorType(err)))
		span.SetStatus(codes.Error, "")
	}
	span.End()
}

// knownErrors are the errors whose fixed text serves as an error type.
var knownErrors = []error{
	context.Canceled, context.DeadlineExceeded, blobs.ErrNotFound, blobs.ErrCorrupt, blobs.ErrNoRoom, blobs.ErrTooLarge,
	blobs.ErrTakeover, blobs.ErrRefused, blobs.ErrUnavailable,
}

func errorType(err error) string {
	if kind := meta.KindOf(err); kind != metav1.Kind_KIND_UNSPECIFIED {
		return kind.String()
	}
	for _, known := range knownErrors {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	return "_OTHER"
}
