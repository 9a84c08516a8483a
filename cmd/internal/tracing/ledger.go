package tracing

import (
	"context"

	"go.opentelemetry.io/otel/attribute"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Ledger returns a metadata store that traces the reads and proposals of l. If tracing is off, it returns l.
func (t *Tracing) Ledger(l meta.Ledger) meta.Ledger {
	if t == nil {
		return l
	}
	return tracedLedger{l, t}
}

type tracedLedger struct {
	inner meta.Ledger
	t     *Tracing
}

// View implements meta.Ledger. Its span is the wait for a current state, and ends before fn is called.
func (l tracedLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	if read.Local { // A local read does not wait.
		return l.inner.View(ctx, read, fn)
	}
	ctx, span := l.t.startChild(ctx, "metadata.read")
	if !span.IsRecording() {
		return l.inner.View(ctx, read, fn)
	}
	err := l.inner.View(ctx, read, func(v *meta.View) error {
		span.SetAttributes(attribute.Int64("pontoon.raft.index", int64(v.Index())), attribute.Bool("pontoon.read.stale", v.Stale()))
		span.End()
		return fn(v)
	})
	if span.IsRecording() { // fn was not called
		endSpan(span, err)
	}
	return err
}

// Propose implements meta.Ledger.
func (l tracedLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	ctx, span := l.t.startChild(ctx, "metadata.propose")
	if span.IsRecording() {
		m := c.ProtoReflect()
		if kind := m.WhichOneof(m.Descriptor().Oneofs().ByName("kind")); kind != nil {
			span.SetAttributes(attribute.String("pontoon.command", string(kind.Name())))
		}
	}
	result, err := l.inner.Propose(ctx, c)
	endSpan(span, err)
	return result, err
}
