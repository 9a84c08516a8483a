package logging

import (
	"context"
	"io"
	"log/slog"
)

// queueHandler is a slog.Handler that writes to a Queue. It has one inner handler per priority, so that the queue knows
// the priority of each line.
type queueHandler struct {
	queue    *Queue
	handlers [numPriorities]slog.Handler
	// plain is nil if no record of this handler can use the fast path.
	plain *plainFormatter
}

// priorityWriter adds lines to a queue with a fixed priority.
type priorityWriter struct {
	queue    *Queue
	priority int
}

func (l priorityWriter) Write(line []byte) (int, error) { return l.queue.add(l.priority, line) }

func priorityOf(level slog.Level) int {
	switch {
	case level < slog.LevelInfo:
		return priorityDebug
	case level < slog.LevelWarn:
		return priorityInfo
	case level < slog.LevelError:
		return priorityWarn
	}
	return priorityError
}

// newLogger returns a logger that writes to the queue. The queue also uses this logger to report dropped lines.
func (q *Queue) newLogger(newHandler func(io.Writer) slog.Handler, plain *plainFormatter, attrs []slog.Attr) *slog.Logger {
	h := &queueHandler{queue: q, plain: plain.with(attrs)}
	for priority := range h.handlers {
		h.handlers[priority] = newHandler(priorityWriter{q, priority}).WithAttrs(attrs)
	}
	log := slog.New(h)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.reportDropped = func(lines, errs uint64) {
		log.Warn("log lines were dropped: the output was not read in time", "lines", lines, "errors", errs)
	}
	return log
}

// Enabled implements slog.Handler.
func (h *queueHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.handlers[priorityOf(level)].Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (h *queueHandler) Handle(ctx context.Context, r slog.Record) error {
	if line, ok := h.plain.appendLine(make([]byte, 0, 1024), &r); ok {
		_, err := h.queue.add(priorityOf(r.Level), line)
		return err
	}
	return h.handlers[priorityOf(r.Level)].Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h *queueHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	derived := h.derive(func(inner slog.Handler) slog.Handler { return inner.WithAttrs(attrs) })
	derived.plain = h.plain.with(attrs)
	return derived
}

// WithGroup implements slog.Handler.
func (h *queueHandler) WithGroup(name string) slog.Handler {
	return h.derive(func(inner slog.Handler) slog.Handler { return inner.WithGroup(name) })
}

func (h *queueHandler) derive(transform func(slog.Handler) slog.Handler) *queueHandler {
	derived := &queueHandler{queue: h.queue}
	for priority, inner := range h.handlers {
		derived.handlers[priority] = transform(inner)
	}
	return derived
}

// QueueOf returns the queue that log writes to, or nil if it does not write to a queue.
func QueueOf(log *slog.Logger) *Queue {
	handler := log.Handler()
	if h, ok := handler.(traceHandler); ok {
		handler = h.Handler
	}
	if h, ok := handler.(*queueHandler); ok {
		return h.queue
	}
	return nil
}
