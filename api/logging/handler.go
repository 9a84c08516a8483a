package logging

import (
	"context"
	"io"
	"log/slog"
)

// queueHandler hands each record to the handler of its rank, whose lines the queue knows as such.
type queueHandler struct {
	queue *Queue
	ranks [logRanks]slog.Handler
	// plain is nil where every line needs care.
	plain *plainLines
}

// rankedLines are the lines of one rank.
type rankedLines struct {
	queue *Queue
	rank  int
}

func (l rankedLines) Write(line []byte) (int, error) { return l.queue.add(l.rank, line) }

func rankOf(level slog.Level) int {
	switch {
	case level < slog.LevelInfo:
		return rankDebug
	case level < slog.LevelWarn:
		return rankInfo
	case level < slog.LevelError:
		return rankWarn
	}
	return rankError
}

// logger makes a logger over the queue, in which the queue says when lines are missing.
func (q *Queue) logger(write func(io.Writer) slog.Handler, plain *plainLines, attrs []slog.Attr) *slog.Logger {
	h := &queueHandler{queue: q, plain: plain.with(attrs)}
	for rank := range h.ranks {
		h.ranks[rank] = write(rankedLines{q, rank}).WithAttrs(attrs)
	}
	log := slog.New(h)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tell = func(lines, errs uint64) {
		log.Warn("log lines were dropped: the output was not read in time", "lines", lines, "errors", errs)
	}
	return log
}

// Enabled is slog.Handler's.
func (h *queueHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.ranks[rankOf(level)].Enabled(ctx, level)
}

// Handle is slog.Handler's.
func (h *queueHandler) Handle(ctx context.Context, r slog.Record) error {
	if line, ok := h.plain.appendLine(make([]byte, 0, 1024), &r); ok {
		_, err := h.queue.add(rankOf(r.Level), line)
		return err
	}
	return h.ranks[rankOf(r.Level)].Handle(ctx, r)
}

// WithAttrs is slog.Handler's.
func (h *queueHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	changed := h.each(func(one slog.Handler) slog.Handler { return one.WithAttrs(attrs) })
	changed.plain = h.plain.with(attrs)
	return changed
}

// WithGroup is slog.Handler's.
func (h *queueHandler) WithGroup(name string) slog.Handler {
	return h.each(func(one slog.Handler) slog.Handler { return one.WithGroup(name) })
}

func (h *queueHandler) each(change func(slog.Handler) slog.Handler) *queueHandler {
	changed := &queueHandler{queue: h.queue}
	for rank, one := range h.ranks {
		changed.ranks[rank] = change(one)
	}
	return changed
}

// QueueOf returns the queue that log writes to, or nil if it does not write to a queue.
func QueueOf(log *slog.Logger) *Queue {
	if h, ok := log.Handler().(*queueHandler); ok {
		return h.queue
	}
	return nil
}
