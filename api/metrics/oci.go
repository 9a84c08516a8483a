package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ociMetrics counts pulls and pushes.
type ociMetrics struct {
	pulls, pushes, blobBytes *prometheus.CounterVec
	pullSeries               map[[2]string]prometheus.Counter // caches the series of pulls by content kind and result
	lostBlobs, overQuota     prometheus.Counter
}

func contentKinds() []string { return []string{"manifests", "blobs"} }

func pullResults() []string {
	return []string{"ok", "denied", "unauthenticated", "not_found", "refused", "client_gone", "error"}
}

func newOCIMetrics(r *Registry) *ociMetrics {
	m := &ociMetrics{
		pulls: r.counter("registry_pulls_total",
			"GETs of manifests and blobs, by result. unauthenticated, denied, not_found and refused are client errors; "+
				"error is a registry failure.", "what", "result"),
		pushes:     r.counter("pontoon_pushes_total", "Manifests and blobs committed.", "what"),
		blobBytes:  r.counter("pontoon_blob_bytes_total", "Bytes of blobs that clients uploaded or downloaded.", "direction"),
		pullSeries: map[[2]string]prometheus.Counter{},
		lostBlobs: r.counter("pontoon_blobs_lost_total",
			"Blobs that this node found missing or damaged in the store and marked lost.").WithLabelValues(),
		overQuota: r.counter("pontoon_quota_refusals_total", "Push requests that a project's quota denied.").WithLabelValues(),
	}
	for _, kind := range contentKinds() {
		m.pushes.WithLabelValues(kind)
		for _, result := range pullResults() {
			m.pullSeries[[2]string{kind, result}] = m.pulls.WithLabelValues(kind, result)
		}
	}
	return m
}

// Pulled counts a GET request. The kind is "manifests" or "blobs". The result is ok, denied, unauthenticated, not_found, refused,
// client_gone or error.
func (r *Registry) Pulled(kind, result string) {
	if series := r.oci.pullSeries[[2]string{kind, result}]; series != nil {
		series.Inc()
		return
	}
	r.oci.pulls.WithLabelValues(boundedLabel(contentKinds(), kind), boundedLabel(pullResults(), result)).Inc()
}

// Pushed counts a committed manifest or blob. The kind is "manifests" or "blobs".
func (r *Registry) Pushed(kind string) {
	r.oci.pushes.WithLabelValues(boundedLabel(contentKinds(), kind)).Inc()
}

// Received counts blob bytes that a client has uploaded.
func (r *Registry) Received(bytes int64) {
	r.oci.blobBytes.WithLabelValues("received").Add(float64(max(bytes, 0)))
}

// Sent counts blob bytes that a client has downloaded.
func (r *Registry) Sent(bytes int64) {
	r.oci.blobBytes.WithLabelValues("sent").Add(float64(max(bytes, 0)))
}

// Lost counts a blob that was marked as lost because it is missing or damaged in the store (BLOB-7).
func (r *Registry) Lost() { r.oci.lostBlobs.Inc() }

// CountQuotaDenial counts a request if err reports that a project's quota denied it. err may be nil.
func (r *Registry) CountQuotaDenial(err *meta.Error) {
	if err != nil && err.Kind == metav1.Kind_KIND_QUOTA && err.Noun == metav1.Noun_NOUN_PROJECT {
		r.oci.overQuota.Inc()
	}
}
