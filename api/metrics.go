package api

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Metrics counts, in a registry of its own. Its methods satisfy the small interfaces that other packages
// declare; all are safe for concurrent use. Values outside a label's list are counted as "other" (API-8).
type Metrics struct {
	registry *prometheus.Registry

	// routes are the series of requests, by handler and label of the method. The map never changes.
	routes   map[[2]string]*routeSeries
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	inflight *prometheus.GaugeVec
	// manifestWait and blobWait are how long pulls waited for their answer to begin.
	manifestWait, blobWait prometheus.Observer
	// requestSize and responseSize are of bodies.
	requestSize  *prometheus.HistogramVec
	responseSize *prometheus.HistogramVec
	received     *prometheus.CounterVec
	sent         *prometheus.CounterVec
	panics       prometheus.Counter
	slow         *prometheus.CounterVec
	conns        prometheus.Gauge
	// debugConns are the connections of the debug listener.
	debugConns prometheus.Gauge
	// http2Conns hold a place for HTTP/2; silentCut are clients that were cut for others.
	http2Conns prometheus.Gauge
	silentCut  prometheus.Counter

	storage       *prometheus.HistogramVec
	storageTotal  *prometheus.CounterVec
	storageErrors *prometheus.CounterVec
	storageBytes  *prometheus.CounterVec
	// storageRefused, storageRepeated and storageOpen are what shields the store (BLOB-5).
	storageRefused  *prometheus.CounterVec
	storageRepeated *prometheus.CounterVec
	storageOpen     *prometheus.GaugeVec
	overQuota       prometheus.Counter
	lostBlobs       prometheus.Counter
	pulls           map[[2]string]prometheus.Counter
	otherPulls      *prometheus.CounterVec
	pushes          *prometheus.CounterVec
	logins          *prometheus.CounterVec

	layerBytes *prometheus.CounterVec

	proposals       *prometheus.CounterVec
	proposalSeconds prometheus.Observer
	entryCommands   prometheus.Observer
	readBatch       prometheus.Observer
	readSeconds     prometheus.Observer
	diverged        *prometheus.CounterVec
	readErrors      prometheus.Counter
	reloads         *prometheus.CounterVec

	backups    backups
	collection collectionMetrics
}

// NewMetrics answers metrics with every series that a dashboard may ask for, at zero.
func NewMetrics() *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry()}
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.registerHTTP()
	m.findRoutes()
	m.registerStorage()
	m.registerCluster()
	m.registerBackups()
	m.registerCollection()
	for _, h := range handlers() {
		m.requests.WithLabelValues(h, "get", "200")
	}
	for _, what := range things() {
		m.pushes.WithLabelValues(what)
	}
	for _, result := range loginResults() {
		m.logins.WithLabelValues(result)
	}
	return m
}

// fast are the buckets of what should take milliseconds, in seconds; slow those of moving layers.
func fast() []float64 {
	return []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}
}

func slow() []float64 {
	return []float64{.001, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300}
}

// sizes are distribution's buckets of bodies, in bytes: 1 KiB to 2 GiB.
func sizes() []float64 { return prometheus.ExponentialBuckets(kib, 2, 22) }

func (m *Metrics) counter(name, help string, labels ...string) *prometheus.CounterVec {
	v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	m.registry.MustRegister(v)
	return v
}

func (m *Metrics) histogram(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	v := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, labels)
	m.registry.MustRegister(v)
	return v
}

func (m *Metrics) gauge(name, help string, labels ...string) *prometheus.GaugeVec {
	v := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	m.registry.MustRegister(v)
	return v
}

func (m *Metrics) registerHTTP() {
	m.requests = m.counter("registry_http_requests_total", "Requests answered.", "handler", "method", "code")
	m.seconds = m.histogram("registry_http_request_duration_seconds", "Time from a request's header to the end of its response.", slow(), "handler", "method")
	wait := m.histogram("pontoon_pull_latency_seconds", "Time until a successful GET of a manifest or blob starts its response, regardless of size.", slow(), "what")
	m.manifestWait, m.blobWait = wait.WithLabelValues("manifests"), wait.WithLabelValues("blobs")
	m.inflight = m.gauge("registry_http_in_flight_requests", "Requests being served.", "handler")
	m.requestSize = m.histogram("registry_http_request_size_bytes", "Bytes read of a request's body.", sizes(), "handler")
	m.responseSize = m.histogram("registry_http_response_size_bytes", "Bytes written in a response body.", sizes(), "handler")
	m.received = m.counter("pontoon_http_received_bytes_total", "Bytes of request bodies read.", "handler")
	m.sent = m.counter("pontoon_http_sent_bytes_total", "Bytes of response bodies written.", "handler")
	m.slow = m.counter("pontoon_http_slow_requests_total", "Requests for which the node itself took longer than log.slowrequest.", "handler")
	m.panics = m.counter("pontoon_http_panics_total", "Requests whose handler panicked. Each one is a bug.").WithLabelValues()
	conns := m.gauge("pontoon_http_connections", "Connections open on a listener (registry, debug).", "listener")
	m.conns, m.debugConns = conns.WithLabelValues("registry"), conns.WithLabelValues("debug")
	m.http2Conns = m.gauge("pontoon_http2_connections", "Connections that hold a slot for HTTP/2 over TLS; clients without a slot get HTTP/1.1.").WithLabelValues()
	m.silentCut = m.counter("pontoon_http_silent_cut_total", "Connections that were closed after a minute of silence, because too many connections were silent.").WithLabelValues()
	m.logins = m.counter("pontoon_logins_total", "Logins checked, by result: ok, failed, braked (throttled) or busy.", "result")
	m.reloads = m.counter("pontoon_tls_reloads_total", "Reads of changed certificate files, by result (ok, failed).", "result")
}

// Registerer is for further collectors of cmd.
func (m *Metrics) Registerer() prometheus.Registerer { return m.registry }

// Handler answers a scrape in the Prometheus or OpenMetrics format.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4, Timeout: 10 * time.Second})
}
