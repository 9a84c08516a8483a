package tracing

import (
	"context"
	"errors"
	"io"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Store returns a layer store that traces the calls that requests make on s. If tracing is off, it returns s.
func (t *Tracing) Store(s blobs.Store) blobs.Store {
	if t == nil {
		return s
	}
	return tracedStore{s, t}
}

type tracedStore struct {
	blobs.Store
	t *Tracing
}

// Open implements blobs.Store. Its span ends when the store has responded. The stream is returned unchanged, which
// preserves sendfile.
func (s tracedStore) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	ctx, span := s.t.startChild(ctx, "store.open")
	r, err := s.Store.Open(ctx, key, offset, length)
	endSpan(span, err)
	return r, err
}

// Stat implements blobs.Store.
func (s tracedStore) Stat(ctx context.Context, key string) (int64, error) {
	ctx, span := s.t.startChild(ctx, "store.stat")
	size, err := s.Store.Stat(ctx, key)
	endSpan(span, err)
	return size, err
}

// Writer implements blobs.Store. Its span lasts until the writer is closed or abandoned.
func (s tracedStore) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	ctx, span := s.t.startChild(ctx, "store.write")
	w, err := s.Store.Writer(ctx, a)
	if err != nil || !span.IsRecording() {
		endSpan(span, err)
		return w, err
	}
	return &tracedWriter{Writer: w, span: span}, nil
}

// Finish implements blobs.Store.
func (s tracedStore) Finish(ctx context.Context, attempt blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	ctx, span := s.t.startChild(ctx, "store.finish")
	finished, err := s.Store.Finish(ctx, attempt, p)
	endSpan(span, err)
	return finished, err
}

// Presign implements blobs.Store.
func (s tracedStore) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	ctx, span := s.t.startChild(ctx, "store.presign")
	url, err := s.Store.Presign(ctx, key, lifetime)
	if errors.Is(err, blobs.ErrUnsupported) { // The caller streams the layer instead.
		span.End()
	} else {
		endSpan(span, err)
	}
	return url, err
}

type tracedWriter struct {
	blobs.Writer
	span trace.Span
	// err is the last error of Write or Save.
	err error
}

// Write implements io.Writer.
func (w *tracedWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	if err != nil {
		w.err = err
	}
	return n, err
}

// Save implements blobs.Writer.
func (w *tracedWriter) Save(ctx context.Context) (blobs.Progress, error) {
	p, err := w.Writer.Save(ctx)
	if err != nil {
		w.err = err
	}
	return p, err
}

// Close implements blobs.Writer. The event separates the transfer from the wait for the store to confirm it.
func (w *tracedWriter) Close(ctx context.Context) (blobs.Progress, error) {
	w.span.AddEvent("closing")
	p, err := w.Writer.Close(ctx)
	w.span.SetAttributes(attribute.Int64("pontoon.upload.size", p.Size))
	endSpan(w.span, err)
	return p, err
}

// Abandon implements blobs.Writer.
func (w *tracedWriter) Abandon() {
	w.Writer.Abandon()
	endSpan(w.span, w.err)
}
