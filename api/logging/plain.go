package logging

import (
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/redact"
)

// plainFormatter is the fast path for records that contain only integers and strings that need no escaping or redaction.
// Nearly all records of a busy node qualify. The output is identical to that of slog's handlers, which take four times as
// long and format all other records.
type plainFormatter struct {
	json bool
	// fields holds the formatted attributes that are added to every line.
	fields []byte
}

// with returns a formatter that adds attrs to every line. It returns nil if an attribute does not qualify for the fast
// path.
func (p *plainFormatter) with(attrs []slog.Attr) *plainFormatter {
	if p == nil {
		return nil
	}
	fields := append([]byte(nil), p.fields...)
	for _, a := range attrs {
		var ok bool
		if fields, ok = p.appendAttr(fields, a); !ok {
			return nil
		}
	}
	return &plainFormatter{p.json, fields}
}

// appendLine appends the formatted record to b. It returns false if the record does not qualify for the fast path.
func (p *plainFormatter) appendLine(b []byte, r *slog.Record) (_ []byte, ok bool) {
	if p == nil || r.Time.IsZero() {
		return b, false
	}
	if p.json {
		b = r.Time.AppendFormat(append(b, `{"time":"`...), time.RFC3339Nano)
		b = append(append(append(b, `","level":"`...), r.Level.String()...), '"')
	} else {
		b = r.Time.AppendFormat(append(b, "time="...), "2006-01-02T15:04:05.000Z07:00")
		b = append(append(b, " level="...), r.Level.String()...)
	}
	if b, ok = p.appendAttr(b, slog.String(slog.MessageKey, r.Message)); !ok {
		return b, false
	}
	b = append(b, p.fields...)
	r.Attrs(func(a slog.Attr) bool {
		b, ok = p.appendAttr(b, a)
		return ok
	})
	if p.json {
		b = append(b, '}')
	}
	return append(b, '\n'), ok
}

func (p *plainFormatter) appendAttr(b []byte, a slog.Attr) (_ []byte, ok bool) {
	before, between := byte(' '), byte('=')
	if p.json {
		before, between = ',', ':'
	}
	if b, ok = p.appendText(append(b, before), a.Key); !ok || a.Key == "" || redact.Name(a.Key) {
		return b, false
	}
	b = append(b, between)
	switch a.Value.Kind() {
	case slog.KindInt64:
		return strconv.AppendInt(b, a.Value.Int64(), 10), true
	case slog.KindString:
		text := a.Value.String()
		b, ok = p.appendText(b, text)
		return b, ok && !redact.Finds(text)
	}
	return b, false
}

func (p *plainFormatter) appendText(b []byte, text string) (_ []byte, ok bool) {
	quoted := p.json || text == ""
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c > '=' && c <= '~' && c != '\\', c > '"' && c < '=', c == '!':
		case c == ' ' || c == '=':
			quoted = true
		case strings.HasPrefix(text[i:], "µ"): // occurs in durations
			i++
		default:
			return b, false
		}
	}
	if quoted {
		return append(append(append(b, '"'), text...), '"'), true
	}
	return append(b, text...), true
}
