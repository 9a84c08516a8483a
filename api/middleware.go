package api

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/redact"
)

// ErrDeadline is the cause when a request that carries no layer and lists no tags took longer than Config.RequestTimeout.
var ErrDeadline = errors.New("request took longer than http.requesttimeout")

// ErrDraining is the cause when a request is cut because the server ends.
var ErrDraining = errors.New("server is shutting down")

// ServeHTTP is what every request of the registry listener passes.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.enter()
	defer s.requests.leave()
	x := newExchange(r)
	res := &response{inner: w, ctl: http.NewResponseController(w), x: x, idle: s.cfg.IdleBody, closing: &s.draining}
	ctx := &requestContext{Context: r.Context(), x: x}
	defer ctx.end()
	if x.route.mayLast() {
		res.silence = silence{of: s.silent, cut: func() { _ = res.ctl.SetWriteDeadline(past()) }}
	} else {
		res.idle, ctx.until = min(s.cfg.IdleBody, s.cfg.RequestTimeout), x.begin.Add(s.cfg.RequestTimeout)
	}
	r = s.fromClient(r.WithContext(ctx))
	s.boundBody(res, r)
	counted := s.cfg.Metrics.HTTP.Begin(x.route.handler, r.Method)
	s.setHeaders(w.Header(), x)

	defer func() {
		if p := recover(); p != nil {
			s.recovered(res, r, p)
		}
		res.finish()
		total := time.Since(x.begin)
		counted.End(metrics.Result{Status: res.code(), Latency: res.waited, Duration: total, Received: res.read(), Sent: res.written})
		s.cfg.Metrics.CountQuotaDenial(x.refusal.Load())
		s.logRequest(r, res, total)
		s.audit(r, res)
		s.tellPull(r, res)
		if res.cut {
			panic(http.ErrAbortHandler) // net/http cuts the connection without a word
		}
	}()
	s.route(x.route, r).ServeHTTP(res, r)
}

func (s *Server) boundBody(res *response, r *http.Request) {
	if r.Body == nil || r.Body == http.NoBody {
		return
	}
	res.body = &body{ReadCloser: r.Body, ctl: res.ctl, x: res.x, idle: res.idle}
	if res.x.route.mayLast() {
		res.body.silence = silence{of: s.silent, cut: func() { _ = res.ctl.SetReadDeadline(past()) }}
	} else {
		res.body.until = res.x.begin.Add(s.cfg.RequestTimeout)
	}
	r.Body = res.body
}

func (w *response) read() int64 {
	if w.body == nil {
		return 0
	}
	return w.body.read.Load()
}

func (s *Server) setHeaders(h http.Header, x *exchange) {
	for name, values := range s.headers {
		h[name] = values
	}
	h[requestIDHeader] = []string{x.id}
}

// route answers the handler of a path. http.ServeMux is not used because it
// answers "//" and ".." with redirects, where a registry must answer with an error.
func (s *Server) route(rt route, r *http.Request) http.Handler {
	path := r.URL.Path
	switch {
	case path == "/" && s.cfg.Mounts[consoleMount] != nil && typedByPerson(r):
		return http.RedirectHandler(consoleMount+"/", http.StatusFound)
	case rt.handler == metrics.HandlerHealth:
		return s.health
	case path == "/v2" || strings.HasPrefix(path, "/v2/"):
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
		return http.HandlerFunc(noConsole)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "nothing here; the registry is at /v2/", http.StatusNotFound)
	})
}

// recovered answers for a handler that panicked (API-3).
func (s *Server) recovered(res *response, r *http.Request, p any) {
	//nolint:errorlint // net/http compares the panic value itself
	if p == http.ErrAbortHandler {
		res.cut = true
		return
	}
	s.panicked(r, res.x, p)
	if res.status != 0 {
		res.cut = true
		return
	}
	h := res.Header()
	clear(h)
	s.setHeaders(h, res.x)
	h.Set("Content-Type", "application/json")
	h.Set("Docker-Distribution-Api-Version", "registry/2.0")
	h.Set("X-Content-Type-Options", "nosniff")
	res.WriteHeader(http.StatusInternalServerError)
	_, _ = fmt.Fprintf(res, `{"errors":[{"code":"UNKNOWN","message":"internal error; the registry log has the cause","detail":{"request":%q}}]}`+"\n", res.x.id)
}

// Panicked logs and counts a panic that a mount has recovered itself, in a request of this server. Call it from the deferred function.
func (s *Server) Panicked(r *http.Request, p any) { s.panicked(r, exchangeOf(r.Context()), p) }

func (s *Server) panicked(r *http.Request, x *exchange, p any) {
	s.cfg.Metrics.HTTP.Panics.Inc()
	s.cfg.Log.LogAttrs(r.Context(), slog.LevelError, "request panicked", append(requestAttrs(nil, r, x),
		slog.String("panic", withoutLogin(fmt.Sprint(p), r)), slog.String("stack", string(debug.Stack())))...)
}

// withoutLogin takes the request's own credentials out of what a panic says: a password has no shape that the logger would know.
func withoutLogin(text string, r *http.Request) string {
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
