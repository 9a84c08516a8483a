package logging

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/redact"
)

// Config says how a node logs; keys are distribution's (log.level, log.formatter, log.fields).
type Config struct {
	// Level is error, warn, info or debug. Default info.
	Level string
	// Formatter is text, json or logstash, which is json here. Default text.
	Formatter string
	// Fields stand on every line. At most 32.
	Fields map[string]string
}

// New makes the node's logger. Values of attributes whose key is that of a secret, and secrets that have a shape,
// are not written (API-5), whoever logs them. It is safe for concurrent use if w takes whole lines (files do). A Queue
// is told the level of each line.
func New(w io.Writer, c Config) (*slog.Logger, error) {
	level, err := logLevel(c.Level)
	if err != nil {
		return nil, err
	}
	if len(c.Fields) > 32 {
		return nil, fmt.Errorf("log.fields: %d fields, at most 32", len(c.Fields))
	}
	opts := &slog.HandlerOptions{Level: level, ReplaceAttr: redactAttr}
	var write func(io.Writer) slog.Handler
	var plain plainLines
	switch c.Formatter {
	case "", "text":
		write = func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, opts) }
	case "json", "logstash":
		plain.json = true
		write = func(w io.Writer) slog.Handler { return slog.NewJSONHandler(w, opts) }
	default:
		return nil, fmt.Errorf("log.formatter %q: expected text, json or logstash", c.Formatter)
	}
	attrs := make([]slog.Attr, 0, len(c.Fields))
	for _, k := range slices.Sorted(maps.Keys(c.Fields)) {
		attrs = append(attrs, slog.String(k, c.Fields[k]))
	}
	if q, ok := w.(*Queue); ok {
		return q.logger(write, &plain, attrs), nil
	}
	return slog.New(write(w).WithAttrs(attrs)), nil
}

func logLevel(name string) (slog.Level, error) {
	switch strings.ToLower(name) {
	case "debug":
		return slog.LevelDebug, nil
	case "", "info":
		return slog.LevelInfo, nil
	case "warn", "warning":
		return slog.LevelWarn, nil
	case "error":
		return slog.LevelError, nil
	}
	return 0, fmt.Errorf("log.level %q: expected error, warn, info or debug", name)
}

// redactAttr sees the message and every attribute of every line.
func redactAttr(_ []string, a slog.Attr) slog.Attr {
	if redact.Name(a.Key) {
		return slog.String(a.Key, redact.Mark)
	}
	if kind := a.Value.Kind(); kind == slog.KindString || kind == slog.KindAny && a.Key != slog.LevelKey {
		if text := a.Value.String(); redact.Finds(text) {
			return slog.String(a.Key, redact.Text(text))
		}
	}
	return a
}
