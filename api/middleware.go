package api

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/redact"
)

// ErrDeadline is the cancellation cause of a request that exceeds Config.RequestTimeout. Long-running requests, such as
// layer transfers and tag lists, are exempt from that timeout.
var ErrDeadline = errors.New("request took longer than http.requesttimeout")

// ErrDraining is the cancellation cause of a request that is aborted because the server shuts down.
var ErrDraining = errors.New("server is shutting down")

// ServeHTTP handles a request of the registry listener. It applies timeouts, calls the handler for the path, recovers
// from panics, and then records metrics, logs, audit records, pull events and the span.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.add()
	defer s.requests.done()
	state := newRequestState(r)
	res := &response{inner: w, ctl: http.NewResponseController(w), state: state, idleTimeout: s.cfg.IdleBody, draining: &s.draining}
	ctx := &requestContext{Context: s.startSpan(r, state), state: state}
	defer ctx.finish()
	if state.route.isLongRunning() {
		res.wait = clientWait{tracker: s.stalls, abort: func() { _ = res.ctl.SetWriteDeadline(expiredDeadline()) }}
	} else {
		res.idleTimeout, ctx.deadline = min(s.cfg.IdleBody, s.cfg.RequestTimeout), state.begin.Add(s.cfg.RequestTimeout)
	}
	r = s.withForwardedClient(r.WithContext(ctx))
	s.wrapBody(res, r)
	routeMetrics := s.cfg.Metrics.HTTP.Begin(state.route.handler, r.Method)
	s.setHeaders(w.Header(), state)

	defer func() {
		if p := recover(); p != nil {
			s.handlePanic(res, r, p)
		}
		res.finish()
		total := time.Since(state.begin)
		routeMetrics.End(metrics.Result{
			Status:   res.code(),
			Latency:  res.latency,
			Duration: total,
			Received: res.bytesRead(),
			Sent:     res.written,
		})
		s.cfg.Metrics.CountQuotaDenial(state.failure.Load())
		s.logRequest(r, res, total)
		s.audit(r, res)
		s.notifyPull(r, res)
		state.trace.end(r, res)
		if res.abort {
			panic(http.ErrAbortHandler) // makes net/http abort the response without logging
		}
	}()
	s.handlerFor(state.route, r).ServeHTTP(res, r)
}

func (s *Server) wrapBody(res *response, r *http.Request) {
	if r.Body == nil || r.Body == http.NoBody {
		return
	}
	res.body = &requestBody{ReadCloser: r.Body, ctl: res.ctl, state: res.state, idleTimeout: res.idleTimeout}
	if res.state.route.isLongRunning() {
		res.body.wait = clientWait{tracker: s.stalls, abort: func() { _ = res.ctl.SetReadDeadline(expiredDeadline()) }}
	} else {
		res.body.deadline = res.state.begin.Add(s.cfg.RequestTimeout)
	}
	r.Body = res.body
}

func (w *response) bytesRead() int64 {
	if w.body == nil {
		return 0
	}
	return w.body.bytesRead.Load()
}

func (s *Server) setHeaders(h http.Header, state *requestState) {
	for name, values := range s.headers {
		h[name] = values
	}
	h[requestIDHeader] = []string{state.id}
}

// handlerFor returns the handler for a request. It does not use http.ServeMux, which redirects paths that contain "//" or
// "..", where a registry must respond with an error.
func (s *Server) handlerFor(rt route, r *http.Request) http.Handler {
	path := r.URL.Path
	switch {
	case path == "/" && s.cfg.Mounts[consoleMount] != nil && isBrowserNavigation(r):
		return http.RedirectHandler(consoleMount+"/", http.StatusFound)
	case rt.handler == metrics.HandlerHealth:
		return s.health
	case path == "/v2" || strings.HasPrefix(path, "/v2/") || path == auth.SearchPath:
		return s.cfg.Handler
	}
	var best string
	for prefix := range s.cfg.Mounts {
		if strings.HasPrefix(path, prefix) && len(prefix) > len(best) {
			best = prefix
		}
	}
	if best != "" {
		return s.cfg.Mounts[best]
	}
	if rt.handler == metrics.HandlerConsole {
		return http.HandlerFunc(serveConsoleDisabled)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "nothing here; the registry is at /v2/", http.StatusNotFound)
	})
}

// handlePanic responds with 500 after a handler has panicked, or aborts the response if it has already begun (API-3).
func (s *Server) handlePanic(res *response, r *http.Request, p any) {
	//nolint:errorlint // net/http compares the panic value itself
	if p == http.ErrAbortHandler {
		res.abort = true
		return
	}
	s.logPanic(r, res.state, p)
	if res.status != 0 {
		res.abort = true
		return
	}
	h := res.Header()
	clear(h)
	s.setHeaders(h, res.state)
	h.Set("Content-Type", "application/json")
	h.Set("Docker-Distribution-Api-Version", "registry/2.0")
	h.Set("X-Content-Type-Options", "nosniff")
	res.WriteHeader(http.StatusInternalServerError)
	const body = `{"errors":[{"code":"UNKNOWN","message":"internal error; the registry log has the cause","detail":{"request":%q}}]}` + "\n"
	_, _ = fmt.Fprintf(res, body, res.state.id)
}

// Panicked logs and counts a panic that a mounted handler has recovered itself. r must be a request of this server. Call
// Panicked from the deferred function, so that the logged stack includes the origin of the panic.
func (s *Server) Panicked(r *http.Request, p any) { s.logPanic(r, requestStateOf(r.Context()), p) }

func (s *Server) logPanic(r *http.Request, state *requestState, p any) {
	s.cfg.Metrics.HTTP.Panics.Inc()
	s.cfg.Log.LogAttrs(r.Context(), slog.LevelError, "request panicked", append(requestAttrs(nil, r, state),
		slog.String("panic", redactCredentials(fmt.Sprint(p), r)), slog.String("stack", string(debug.Stack())))...)
}

// redactCredentials removes the request's credentials from a panic message. The logger cannot do that, because a password
// has no recognizable format.
func redactCredentials(text string, r *http.Request) string {
	_, encoded, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	_, password, _ := r.BasicAuth()
	for _, secret := range []string{encoded, password, r.PostForm.Get("password")} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, redact.Mark)
		}
	}
	return text
}

func (w *response) code() int {
	if w.status == 0 {
		return http.StatusOK
	}
	return w.status
}
