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

// maxLoggedBytes is the maximum length of a client-supplied value in a log line.
const maxLoggedBytes = 1024

// logRequest writes the access log line, with distribution's field names, and a warning if the request was slow. Health
// checks are logged at debug level because load balancers send them every second, and so are the successful requests of agents.
func (s *Server) logRequest(r *http.Request, res *response, total time.Duration) {
	state, ctx := res.state, r.Context()
	level := slog.LevelInfo
	agentSucceeded := state.route.handler == metrics.HandlerAgent && res.code() < http.StatusBadRequest
	if state.route.handler == metrics.HandlerHealth || agentSucceeded {
		level = slog.LevelDebug
	}
	if !s.cfg.AccessLogOff && s.cfg.Log.Enabled(ctx, level) {
		line := slog.NewRecord(time.Now(), level, "response completed", 0) // Logger.Log would look up the caller, which is not logged
		line.AddAttrs(append(requestAttrs(make([]slog.Attr, 0, 12), r, state),
			slog.Int("http.response.status", res.code()),
			slog.String("http.response.duration", total.String()),
			slog.Int64("http.response.written", res.written))...)
		_ = s.cfg.Log.Handler().Handle(ctx, line) // a logging error cannot be logged
	}
	serverTime := state.serverTime(total)
	if s.cfg.SlowRequest > 0 && serverTime >= s.cfg.SlowRequest && state.route.handler != metrics.HandlerAgent { // agents use long polls
		s.cfg.Metrics.HTTP.SlowRequest(state.route.handler)
		attrs := append(requestAttrs(nil, r, state),
			slog.Int("http.response.status", res.code()), slog.String("duration", total.String()), slog.String("own", serverTime.String()))
		for _, p := range state.timing.snapshot() {
			attrs = append(attrs, slog.String("phase."+p.name, p.total.String()))
		}
		s.cfg.Log.LogAttrs(ctx, slog.LevelWarn, "slow request", attrs...)
	}
}

// requestAttrs appends the attributes that all log lines about a request share.
func requestAttrs(attrs []slog.Attr, r *http.Request, state *requestState) []slog.Attr {
	attrs = append(attrs,
		slog.String("http.request.id", state.id),
		slog.String("http.request.method", truncateForLog(r.Method)),
		slog.String("http.request.uri", truncateForLog(loggedURI(r))),
		slog.String("http.request.remoteaddr", r.RemoteAddr),
		slog.String("http.request.useragent", truncateForLog(r.UserAgent())),
		slog.String("http.request.host", truncateForLog(r.Host)))
	if state.route.name != "" {
		attrs = append(attrs, slog.String("vars.name", truncateForLog(state.route.name)))
	}
	if state.route.reference != "" {
		attrs = append(attrs, slog.String("vars.reference", truncateForLog(state.route.reference)))
	}
	if user := state.userName(); user != "" {
		attrs = append(attrs, slog.String("auth.user.name", user))
	}
	return attrs
}

// loggedURI returns the path and the redacted query. It omits the rest because an absolute request URI may contain a
// password.
func loggedURI(r *http.Request) string {
	uri := r.URL.EscapedPath()
	if q := redact.Query(r.URL.RawQuery); q != "" {
		uri += "?" + q
	}
	return uri
}

func truncateForLog(s string) string { return units.Shorten(s, maxLoggedBytes) }

// serverErrorLog forwards net/http's error log to the node's logger. It logs failed handshakes at debug level, because
// port scanners and TCP health checks cause them all the time.
type serverErrorLog struct{ log *slog.Logger }

func (l serverErrorLog) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	switch {
	case strings.Contains(text, "TLS handshake error"), strings.Contains(text, "URL query contains semicolon"):
		l.log.Debug("connection refused", "cause", truncateForLog(text))
	default:
		l.log.Warn("http server", "cause", truncateForLog(text))
	}
	return len(line), nil
}
