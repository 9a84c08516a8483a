package metrics

import (
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Values of the handler label, which groups requests by endpoint. They are distribution's names where it has the endpoint.
const (
	HandlerBase      = "base"
	HandlerCatalog   = "catalog"
	HandlerTags      = "tags"
	HandlerHistory   = "tag_history"
	HandlerManifest  = "manifest"
	HandlerReferrers = "referrers"
	HandlerBlob      = "blob"
	HandlerUpload    = "blob_upload"
	HandlerChunk     = "blob_upload_chunk"
	HandlerHealth    = "health"
	HandlerMount     = "mount" // the admin API
	HandlerToken     = "token"
	HandlerConsole   = "console"
	HandlerAgent     = "agent"
	HandlerHarborAPI = "harbor_api"
	HandlerOther     = "other"
)

func handlers() []string {
	return []string{HandlerBase, HandlerCatalog, HandlerTags, HandlerHistory, HandlerManifest, HandlerReferrers, HandlerBlob,
		HandlerUpload, HandlerChunk, HandlerHealth, HandlerMount, HandlerToken, HandlerConsole, HandlerAgent,
		HandlerHarborAPI, HandlerOther}
}

// HTTP holds the metrics of the HTTP server.
type HTTP struct {
	// Connections and DebugConnections count the open connections of the registry listener and the debug listener.
	Connections, DebugConnections prometheus.Gauge
	// HTTP2Connections counts the connections that hold an HTTP/2 slot.
	HTTP2Connections prometheus.Gauge
	// StalledClosed counts the stalled connections that were closed because there were too many of them.
	StalledClosed prometheus.Counter
	// Panics counts the requests whose handler panicked.
	Panics prometheus.Counter

	routes           map[[2]string]*Route // by handler and method label; not modified after construction
	slow, tlsReloads *prometheus.CounterVec
}

// Route holds the series for the requests with one handler and method. Most series are created on first use, so that a scrape
// omits unused routes, and are then cached, so that a request does not look them up by label.
type Route struct {
	inflight                            prometheus.Gauge
	duration, requestSize, responseSize func() prometheus.Observer
	received, sent, statusOK            func() prometheus.Counter
	status                              func(code int) prometheus.Counter
	pullLatency                         prometheus.Observer // nil unless the route is a GET of a manifest or blob
}

func newHTTP(r *Registry) *HTTP {
	connections := r.gauge("pontoon_http_connections", "Connections open on a listener (registry, debug).", "listener")
	return &HTTP{
		Connections:      connections.WithLabelValues("registry"),
		DebugConnections: connections.WithLabelValues("debug"),
		HTTP2Connections: r.gauge("pontoon_http2_connections",
			"Connections that hold a slot for HTTP/2 over TLS; clients without a slot get HTTP/1.1.").WithLabelValues(),
		StalledClosed: r.counter("pontoon_http_silent_cut_total",
			"Connections that were closed after a minute of silence, because too many connections were silent.").WithLabelValues(),
		Panics: r.counter("pontoon_http_panics_total", "Requests whose handler panicked. Each one is a bug.").WithLabelValues(),
		routes: newRoutes(r),
		slow: r.counter("pontoon_http_slow_requests_total",
			"Requests for which the node itself took longer than log.slowrequest.", "handler"),
		tlsReloads: r.counter("pontoon_tls_reloads_total", "Reads of changed certificate files, by result (ok, failed).", "result"),
	}
}

func newRoutes(r *Registry) map[[2]string]*Route {
	sizeBuckets := prometheus.ExponentialBuckets(1<<10, 2, 22) // 1 KiB to 2 GiB, as in distribution
	requests := r.counter("registry_http_requests_total", "Requests answered.", "handler", "method", "code")
	duration := r.histogram("registry_http_request_duration_seconds",
		"Time from a request's header to the end of its response.", transferBuckets(), "handler", "method")
	latency := r.histogram("pontoon_pull_latency_seconds",
		"Time until a successful GET of a manifest or blob starts its response, regardless of size.", transferBuckets(), "what")
	inflight := r.gauge("registry_http_in_flight_requests", "Requests being served.", "handler")
	requestSize := r.histogram("registry_http_request_size_bytes", "Bytes read of a request's body.", sizeBuckets, "handler")
	responseSize := r.histogram("registry_http_response_size_bytes", "Bytes written in a response body.", sizeBuckets, "handler")
	received := r.counter("pontoon_http_received_bytes_total", "Bytes of request bodies read.", "handler")
	sent := r.counter("pontoon_http_sent_bytes_total", "Bytes of response bodies written.", "handler")

	routes := map[[2]string]*Route{}
	for _, handler := range handlers() {
		requests.WithLabelValues(handler, "get", "200")
		for _, method := range []string{"get", "head", "put", "post", "patch", "delete", "options", otherLabel} {
			routes[[2]string{handler, method}] = &Route{
				inflight:     inflight.WithLabelValues(handler),
				duration:     lazySeries(duration.WithLabelValues, handler, method),
				requestSize:  lazySeries(requestSize.WithLabelValues, handler),
				responseSize: lazySeries(responseSize.WithLabelValues, handler),
				received:     lazySeries(received.WithLabelValues, handler),
				sent:         lazySeries(sent.WithLabelValues, handler),
				statusOK:     lazySeries(requests.WithLabelValues, handler, method, "200"),
				status:       func(code int) prometheus.Counter { return requests.WithLabelValues(handler, method, codeLabel(code)) },
			}
		}
	}
	routes[[2]string{HandlerManifest, "get"}].pullLatency = latency.WithLabelValues("manifests")
	routes[[2]string{HandlerBlob, "get"}].pullLatency = latency.WithLabelValues("blobs")
	return routes
}

func lazySeries[T any](lookup func(labels ...string) T, labels ...string) func() T {
	return sync.OnceValue(func() T { return lookup(labels...) })
}

// Begin counts a request as in flight and returns its route, on which the caller must call End. The handler must be one of
// the Handler constants.
func (m *HTTP) Begin(handler, method string) *Route {
	route := m.routes[[2]string{handler, methodLabel(method)}]
	route.inflight.Inc()
	return route
}

// Result describes a finished request.
type Result struct {
	Status int
	// Latency is the time until the response began, and Duration the time until it ended.
	Latency, Duration time.Duration
	// Received and Sent are the sizes of the request body and the response body in bytes.
	Received, Sent int64
}

// End counts a request that Begin has started.
func (r *Route) End(result Result) {
	r.inflight.Dec()
	if result.Status == http.StatusOK {
		r.statusOK().Inc()
	} else {
		r.status(result.Status).Inc()
	}
	r.duration().Observe(result.Duration.Seconds())
	r.requestSize().Observe(float64(result.Received))
	r.responseSize().Observe(float64(result.Sent))
	if result.Received > 0 {
		r.received().Add(float64(result.Received))
	}
	if result.Sent > 0 {
		r.sent().Add(float64(result.Sent))
	}
	// Errors do not count as pull latency, because some of them are delayed on purpose.
	if r.pullLatency != nil && result.Status < http.StatusBadRequest {
		r.pullLatency.Observe(result.Latency.Seconds())
	}
}

// SlowRequest counts a request that exceeded the slow request threshold. The handler must be one of the Handler constants.
func (m *HTTP) SlowRequest(handler string) { m.slow.WithLabelValues(handler).Inc() }

// TLSReloaded counts an attempt to load the TLS files. A non-nil err means that the attempt failed.
func (m *HTTP) TLSReloaded(err error) {
	result := "ok"
	if err != nil {
		result = "failed"
	}
	m.tlsReloads.WithLabelValues(result).Inc()
}

func codeLabel(code int) string {
	if code < 100 || code > 599 {
		return otherLabel
	}
	return strconv.Itoa(code)
}

// methodLabel returns the method in lower case. Unlike strings.ToLower, it does not allocate.
func methodLabel(method string) string {
	switch method {
	case http.MethodGet:
		return "get"
	case http.MethodHead:
		return "head"
	case http.MethodPut:
		return "put"
	case http.MethodPost:
		return "post"
	case http.MethodPatch:
		return "patch"
	case http.MethodDelete:
		return "delete"
	case http.MethodOptions:
		return "options"
	}
	return otherLabel
}
