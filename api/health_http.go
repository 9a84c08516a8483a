package api

import (
	"encoding/json"
	"net/http"
	"net/http/pprof"
	"strings"
)

// pullsReadyPath is the readiness check for load balancers that route pulls.
const pullsReadyPath = "/readyz/pulls"

// publicHealth serves "/" and the health checks on the registry listener. The endpoints are unauthenticated, so
// they reveal only the status. OPTIONS is handled like GET, because HAProxy's health checks use it by default.
func publicHealth(h *Health) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodOptions {
			w.Header().Set("Allow", "GET, HEAD, OPTIONS")
		}
		switch ok, known := h.probe(r); {
		case !known:
			http.NotFound(w, r)
		case ok:
			writeText(w, http.StatusOK, "ok\n")
		default:
			writeText(w, http.StatusServiceUnavailable, "unavailable\n")
		}
	})
}

// probe evaluates the health endpoint that r requests. known is false for any other path.
func (h *Health) probe(r *http.Request) (ok, known bool) {
	switch r.URL.Path {
	case "/", "/livez":
		return true, true // any response proves liveness
	case "/readyz", "/healthz", "/debug/health":
		return h.Report(r.Context()).Ready, true
	case pullsReadyPath:
		return h.Report(r.Context()).Pulls, true
	case "/startupz":
		return h.Startup(r.Context()), true
	}
	return false, false
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(text))
}

// DebugHandler returns the handler for detailed health reports, metrics, node state and profiles. It has no
// authentication, so it must be served only to operators: on the debug listener or the admin socket.
func (s *Server) DebugHandler() http.Handler {
	h, mux := s.cfg.Health, http.NewServeMux()
	detailed := func(w http.ResponseWriter, r *http.Request) {
		rep := h.Report(r.Context())
		status := http.StatusOK
		if !rep.Ready {
			status = http.StatusServiceUnavailable
		}
		writeJSON(w, status, rep)
	}
	mux.HandleFunc("GET /{$}", publicHealth(h).ServeHTTP)
	mux.HandleFunc("GET /livez", publicHealth(h).ServeHTTP)
	mux.HandleFunc("GET /readyz", detailed)
	mux.HandleFunc("GET "+pullsReadyPath, publicHealth(h).ServeHTTP)
	mux.HandleFunc("GET /healthz", detailed)
	mux.HandleFunc("GET /debug/health", detailed)
	mux.HandleFunc("GET /startupz", func(w http.ResponseWriter, r *http.Request) {
		started, status := h.Startup(r.Context()), http.StatusOK
		if !started {
			status = http.StatusServiceUnavailable
		}
		writeJSON(w, status, map[string]bool{"started": started})
	})
	mux.HandleFunc("GET /debug/state", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, h.cfg.Node.DebugState())
	})
	for _, path := range s.cfg.metricsPaths() {
		mux.Handle("GET "+path, s.cfg.Metrics.Handler())
	}
	// Profiles are served at the same paths as in distribution.
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return mux
}

// metricsPaths returns the paths at which metrics are served. They include the default path unless metrics are disabled.
func (c Config) metricsPaths() []string {
	switch c.MetricsPath {
	case disabled:
		return nil
	case "", metricsPath:
		return []string{metricsPath}
	}
	return []string{metricsPath, c.MetricsPath}
}

// isReservedDebugPath reports whether the debug listener reserves path for something other than metrics.
func isReservedDebugPath(path string) bool {
	switch path {
	case "/", "/livez", "/readyz", pullsReadyPath, "/healthz", "/startupz", "/debug/health", "/debug/state", "/debug/vars":
		return true
	}
	return strings.HasPrefix(path, "/debug/pprof")
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	body, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		http.Error(w, "encode answer: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write(append(body, '\n'))
}
