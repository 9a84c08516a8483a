package metrics

import (
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Registry holds the metrics of one node. It is independent of Prometheus's global registry. Each Watch method may be called
// once; a second call returns an error.
type Registry struct {
	// HTTP holds the metrics of the HTTP server.
	HTTP *HTTP

	registry *prometheus.Registry
	backup   *backupMetrics
	gc       *gcMetrics
	login    *loginMetrics
	oci      *ociMetrics
	raft     *raftMetrics
	storage  *storageMetrics
}

// New returns a Registry with the Go runtime metrics, the process metrics and the event metrics. Series that dashboards query
// exist from the start, with the value zero.
func New() *Registry {
	r := &Registry{registry: prometheus.NewRegistry()}
	r.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	r.HTTP, r.oci, r.login = newHTTP(r), newOCIMetrics(r), newLoginMetrics(r)
	r.raft, r.storage, r.backup, r.gc = newRaftMetrics(r), newStorageMetrics(r), newBackupMetrics(r), newGCMetrics(r)
	return r
}

// Registerer returns the registerer with which features add their own collectors.
func (r *Registry) Registerer() prometheus.Registerer { return r.registry }

// Handler returns the HTTP handler for scrapes. It serves at most four scrapes at a time, each for at most 10 seconds.
func (r *Registry) Handler() http.Handler {
	return promhttp.HandlerFor(r.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4, Timeout: 10 * time.Second})
}

func (r *Registry) counter(name, help string, labels ...string) *prometheus.CounterVec {
	v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	r.registry.MustRegister(v)
	return v
}

func (r *Registry) gauge(name, help string, labels ...string) *prometheus.GaugeVec {
	v := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	r.registry.MustRegister(v)
	return v
}

func (r *Registry) histogram(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	v := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, labels)
	r.registry.MustRegister(v)
	return v
}

// transferBuckets returns histogram buckets, in seconds, for operations that may transfer a layer.
func transferBuckets() []float64 {
	return []float64{.001, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300}
}

// maxProjects is the maximum number of projects that have their own series in one metric (API-8).
const maxProjects = 500

// otherLabel replaces a label value that is not in the label's fixed list (API-8).
const otherLabel = "other"

// boundedLabel returns value if it is in allowed, and otherLabel if not.
func boundedLabel(allowed []string, value string) string {
	if slices.Contains(allowed, value) {
		return value
	}
	return otherLabel
}
