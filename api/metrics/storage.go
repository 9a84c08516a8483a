package metrics

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// storageMetrics counts calls to the object store, and the work of the retry logic and circuit breaker in front of it (BLOB-5).
type storageMetrics struct {
	seconds              *prometheus.HistogramVec
	calls, errors, bytes *prometheus.CounterVec
	rejected, retries    *prometheus.CounterVec
	breakerOpen          *prometheus.GaugeVec
}

func newStorageMetrics(r *Registry) *storageMetrics {
	return &storageMetrics{
		seconds: r.histogram("registry_storage_action_seconds",
			"Duration of calls to the object store.", transferBuckets(), "driver", "action"),
		calls:  r.counter("registry_storage_action_total", "Calls to the object store.", "action"),
		errors: r.counter("pontoon_storage_errors_total", "Calls to the object store that failed.", "driver", "action"),
		bytes:  r.counter("pontoon_storage_bytes_total", "Bytes transferred to or from the object store.", "driver", "action"),
		rejected: r.counter("pontoon_storage_refused_total",
			"Calls that were not sent to the object store, because the circuit breaker is open or too many are in flight (busy).",
			"driver", "why"),
		retries: r.counter("pontoon_storage_repeated_total",
			"Retries against the object store: failed calls, and interrupted streams (read).", "driver", "action"),
		breakerOpen: r.gauge("pontoon_storage_breaker_open",
			"1 while the object store is unavailable and the circuit breaker is open; layer requests get 503.", "driver"),
	}
}

func driverLabel(driver string) string {
	return boundedLabel([]string{"s3", "azure", "gcs", "fs", "mem", "cache", "backup"}, driver)
}

// actionLabel returns the label for the action of a blobs.Call.
func actionLabel(action string) string {
	return boundedLabel([]string{"open", "read", "stat", "writer", "write", "save", "close", "abandon", "finish", "abort",
		"delete", "list", "listmultiparts", "presign"}, action)
}

// ObserveStorage records one call to a store. bytes is the amount of data that the call transferred, if any.
func (r *Registry) ObserveStorage(driver, action string, took time.Duration, bytes int64, err error) {
	m, driver, action := r.storage, driverLabel(driver), actionLabel(action)
	m.seconds.WithLabelValues(distributionDriver(driver), distributionAction(action)).Observe(took.Seconds())
	m.calls.WithLabelValues(action).Inc()
	if bytes > 0 {
		m.bytes.WithLabelValues(driver, action).Add(float64(bytes))
	}
	if err != nil {
		m.errors.WithLabelValues(driver, action).Inc()
	}
}

// StorageRefused counts a call that was rejected before it reached the store. The reason is "open" if the circuit breaker is
// open, or "busy" if too many calls are in flight.
func (r *Registry) StorageRefused(driver, reason string) {
	r.storage.rejected.WithLabelValues(driverLabel(driver), boundedLabel([]string{"open", "busy"}, reason)).Inc()
}

// StorageRepeated counts a retry. The action is "call" or "read" for layers, and "get" or "put" for backups.
func (r *Registry) StorageRepeated(driver, action string) {
	r.storage.retries.WithLabelValues(driverLabel(driver), boundedLabel([]string{"call", "read", "get", "put"}, action)).Inc()
}

// StorageOpened records whether a store's circuit breaker is open.
func (r *Registry) StorageOpened(driver string, open bool) {
	r.storage.breakerOpen.WithLabelValues(driverLabel(driver)).Set(Bool(open))
}

// StoreStats describes the object store as this node sees it.
type StoreStats struct {
	// Refusing is true if the store responds but rejects requests, for example because of credentials, permissions or a quota.
	// Other is true if this node is configured with a different store than the one that holds the cluster's layers.
	Refusing, Other bool
}

// WatchStore registers the gauges for problems with the object store. Each scrape calls source.
func (r *Registry) WatchStore(source func() StoreStats) error {
	return watch(r, source, func(out Samples, s StoreStats) {
		out.Gauge("pontoon_storage_refusing",
			"1 while the object store responds but rejects reads or writes of layers; `pontoon status` shows why.", Bool(s.Refusing))
		out.Gauge("pontoon_storage_other",
			"1 while this node is configured with a different store than the one that holds the cluster's layers.", Bool(s.Other))
	})
}

// distributionDriver returns the name that dashboards for distribution expect for a driver.
func distributionDriver(driver string) string {
	switch driver {
	case "s3":
		return "s3aws"
	case "fs":
		return "filesystem"
	case "mem":
		return "inmemory"
	}
	return driver
}

// distributionAction returns the name that dashboards for distribution expect for an action, which is the name of the equivalent
// method of its storage drivers. An action without an equivalent is capitalized in the same way.
func distributionAction(action string) string {
	switch action {
	case "open":
		return "Reader"
	case "read":
		return "GetContent"
	case "write":
		return "PutContent"
	case "finish": // an upload becomes a layer
		return "Move"
	case "presign":
		return "RedirectURL"
	case "listmultiparts":
		return "ListMultiparts"
	case otherLabel:
		return otherLabel
	}
	return strings.ToUpper(action[:1]) + action[1:]
}
