package logging

import (
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// Config configures a logger. The fields correspond to distribution's settings log.level, log.formatter and log.fields.
type Config struct {
	// Level is error, warn, info or debug. The default is info.
	Level string
	// Formatter is text, json or logstash, which is a synonym for json. The default is text.
	Formatter string
	// Fields are added to every line. There may be at most 32.
	Fields map[string]string
}

// New returns a logger that writes to w. The logger redacts attributes whose key names a secret, and secrets with a
// recognizable format (API-5). If w is a [Queue], the logger passes it the level of each line. The logger is safe for
// concurrent use if w writes each line atomically, as files do.
func New(w io.Writer, c Config) (*slog.Logger, error) {
	level, err := parseLevel(c.Level)
	if err != nil {
		return nil, err
	}
	if len(c.Fields) > 32 {
		return nil, field.Errorf("log.fields", "%d fields, at most 32", len(c.Fields))
	}
	opts := &slog.HandlerOptions{Level: level, ReplaceAttr: redactAttr}
	var newHandler func(io.Writer) slog.Handler
	var plain plainFormatter
	switch c.Formatter {
	case "", "text":
		newHandler = func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, opts) }
	case "json", "logstash":
		plain.json = true
		newHandler = func(w io.Writer) slog.Handler { return slog.NewJSONHandler(w, opts) }
	default:
		return nil, field.Sentencef("log.formatter", "%q: expected text, json or logstash", c.Formatter)
	}
	attrs := make([]slog.Attr, 0, len(c.Fields))
	for _, k := range slices.Sorted(maps.Keys(c.Fields)) {
		attrs = append(attrs, slog.String(k, c.Fields[k]))
	}
	if q, ok := w.(*Queue); ok {
		return q.newLogger(newHandler, &plain, attrs), nil
	}
	return slog.New(newHandler(w).WithAttrs(attrs)), nil
}

func parseLevel(name string) (slog.Level, error) {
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
	return 0, field.Sentencef("log.level", "%q: expected error, warn, info or debug", name)
}

// redactAttr is the ReplaceAttr function. slog calls it for the message and for every attribute.
func redactAttr(_ []string, a slog.Attr) slog.Attr {
	if redact.Name(a.Key) {
		return slog.String(a.Key, redact.Mark)
	}
	if kind := a.Value.Kind(); kind == slog.KindString || (kind == slog.KindAny && a.Key != slog.LevelKey) {
		if text := a.Value.String(); redact.Finds(text) {
			return slog.String(a.Key, redact.Text(text))
		}
	}
	return a
}
