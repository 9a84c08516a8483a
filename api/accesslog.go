package api

import (
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// maxLogged bounds what a client can put into one field of a log line, in bytes.
const maxLogged = 1024

// logRequest writes the access line, under distribution's field names, and the slow line. Health checks are logged at
// debug level only: balancers ask every second.
func (s *Server) logRequest(r *http.Request, res *response, total time.Duration) {
	x, ctx := res.x, r.Context()
	level := slog.LevelInfo
	if x.route.handler == metrics.HandlerHealth {
		level = slog.LevelDebug
	}
	if !s.cfg.AccessLogOff && s.cfg.Log.Enabled(ctx, level) {
		line := slog.NewRecord(time.Now(), level, "response completed", 0) // Logger.Log would look up who calls, which no line shows
		line.AddAttrs(append(requestAttrs(make([]slog.Attr, 0, 12), r, x),
			slog.Int("http.response.status", res.code()),
			slog.String("http.response.duration", total.String()),
			slog.Int64("http.response.written", res.written))...)
		_ = s.cfg.Log.Handler().Handle(ctx, line) // nowhere to say it
	}
	own := x.own(total)
	if s.cfg.SlowRequest > 0 && own >= s.cfg.SlowRequest {
		s.cfg.Metrics.HTTP.SlowRequest(x.route.handler)
		attrs := append(requestAttrs(nil, r, x),
			slog.Int("http.response.status", res.code()), slog.String("duration", total.String()), slog.String("own", own.String()))
		for _, p := range x.timing.snapshot() {
			attrs = append(attrs, slog.String("phase."+p.name, p.total.String()))
		}
		s.cfg.Log.LogAttrs(ctx, slog.LevelWarn, "slow request", attrs...)
	}
}

// requestAttrs appends what every line about a request has.
func requestAttrs(attrs []slog.Attr, r *http.Request, x *exchange) []slog.Attr {
	attrs = append(attrs,
		slog.String("http.request.id", x.id),
		slog.String("http.request.method", bounded(r.Method)),
		slog.String("http.request.uri", bounded(loggedURI(r))),
		slog.String("http.request.remoteaddr", r.RemoteAddr),
		slog.String("http.request.useragent", bounded(r.UserAgent())),
		slog.String("http.request.host", bounded(r.Host)))
	if x.route.name != "" {
		attrs = append(attrs, slog.String("vars.name", bounded(x.route.name)))
	}
	if x.route.reference != "" {
		attrs = append(attrs, slog.String("vars.reference", bounded(x.route.reference)))
	}
	if user := x.userName(); user != "" {
		attrs = append(attrs, slog.String("auth.user.name", user))
	}
	return attrs
}

// loggedURI is path and query only: an absolute request URI could carry a password before its host.
func loggedURI(r *http.Request) string {
	uri := r.URL.EscapedPath()
	if q := redact.Query(r.URL.RawQuery); q != "" {
		uri += "?" + q
	}
	return uri
}

func bounded(s string) string { return units.Shorten(s, maxLogged) }

// connLog takes net/http's own complaints. Handshakes that fail are what scanners and half-open health checks cause.
type connLog struct{ log *slog.Logger }

func (c connLog) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	switch {
	case strings.Contains(text, "TLS handshake error"), strings.Contains(text, "URL query contains semicolon"):
		c.log.Debug("connection refused", "cause", bounded(text))
	default:
		c.log.Warn("http server", "cause", bounded(text))
	}
	return len(line), nil
}
