package metrics

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// gcMetrics counts garbage collection work. The node that finishes a cycle counts all of the cycle's work, including the work
// of earlier leaders, so the sum over all nodes is correct.
type gcMetrics struct {
	cycles, keys, bytes                  *prometheus.CounterVec
	condemned, untagged, aborted, failed prometheus.Counter
	phase, marked                        prometheus.Gauge
}

func cycleOutcomes() []string { return []string{"done", "troubled"} }

func newGCMetrics(r *Registry) *gcMetrics {
	m := &gcMetrics{
		cycles: r.counter("registry_gc_cycles_total", "Garbage collection cycles that this node finished, by outcome.", "outcome"),
		keys: r.counter("registry_gc_deleted_keys_total",
			"Keys deleted from the object store: condemned (marked for deletion), or orphans that are not in the metadata.", "what"),
		bytes: r.counter("registry_gc_deleted_bytes_total", "Bytes freed in the store.", "what"),
		condemned: r.counter("registry_gc_condemned_blobs_total",
			"Blobs that were marked for deletion because nothing references them.").WithLabelValues(),
		untagged: r.counter("registry_gc_untagged_manifests_total", "Untagged manifests deleted (gc.untagged).").WithLabelValues(),
		aborted:  r.counter("registry_gc_aborted_uploads_total", "Abandoned multipart uploads that were aborted.").WithLabelValues(),
		failed:   r.counter("registry_gc_failed_keys_total", "Keys and uploads that the object store failed to delete.").WithLabelValues(),
		phase: r.gauge("registry_gc_phase",
			"Garbage collection phase on this node: 0 none, 1 untagged, 2 mark, 3 sweep, 4 orphans.").WithLabelValues(),
		marked: r.gauge("registry_gc_last_marked_blobs", "Blobs checked by the last cycle that this node finished.").WithLabelValues(),
	}
	for _, outcome := range cycleOutcomes() {
		m.cycles.WithLabelValues(outcome)
	}
	m.countDeleted(nil) // creates the series
	return m
}

func (m *gcMetrics) countDeleted(n *metav1.CycleCount) {
	m.keys.WithLabelValues("condemned").Add(float64(max(n.GetDeletedKeys(), 0)))
	m.bytes.WithLabelValues("condemned").Add(float64(max(n.GetDeletedBytes(), 0)))
	m.keys.WithLabelValues("orphan").Add(float64(max(n.GetOrphanKeys(), 0)))
	m.bytes.WithLabelValues("orphan").Add(float64(max(n.GetOrphanBytes(), 0)))
}

// Collecting records the garbage collection phase that runs on this node. The unspecified phase means that none is running.
func (r *Registry) Collecting(phase metav1.CyclePhase) { r.gc.phase.Set(float64(phase)) }

// Collected counts a garbage collection cycle that this node has finished.
func (r *Registry) Collected(cycle *metav1.Cycle) {
	m, n := r.gc, cycle.GetCount()
	outcome := strings.ToLower(strings.TrimPrefix(cycle.GetOutcome().String(), "CYCLE_OUTCOME_"))
	m.cycles.WithLabelValues(boundedLabel(cycleOutcomes(), outcome)).Inc()
	m.countDeleted(n)
	m.condemned.Add(float64(max(n.GetCondemnedBlobs(), 0)))
	m.untagged.Add(float64(max(n.GetUntaggedManifests(), 0)))
	m.aborted.Add(float64(max(n.GetAbortedMultiparts(), 0)))
	m.failed.Add(float64(max(n.GetFailed(), 0)))
	m.marked.Set(float64(n.GetMarked()))
}

// GCStats describes the state of garbage collection. All nodes report the same values, except that they read them at different
// times.
type GCStats struct {
	// Looked is true if this node has read the store's ownership marker. MarkHeld is true if the marker allows this cluster to
	// delete from the store (GC-9).
	Looked, MarkHeld bool
	// SweptThrough is the log index up to which, according to the marker, keys marked for deletion may have been deleted.
	SweptThrough uint64
	// Cycles is true if the cycle history could be read from the metadata.
	Cycles bool
	// Kept counts the keys that are marked for deletion and not deleted yet, as of the last cycle.
	Kept *metav1.CycleKept
	// LastEnded is the time at which the last cycle ended, or zero if no cycle has ended.
	LastEnded time.Time
	// Findings counts the bucket settings that conflict with the registry. Grave counts those that can lose layers or uploads.
	Findings, Grave int
}

// WatchCollection registers the scrape-time metrics of garbage collection. Each scrape calls source.
func (r *Registry) WatchCollection(source func() GCStats) error {
	return watch(r, source, func(out Samples, s GCStats) {
		out.Gauge("registry_gc_bucket_findings",
			"Bucket settings that conflict with the registry; see `pontoon gc status`.", float64(s.Findings))
		out.Gauge("registry_gc_bucket_findings_grave",
			"Bucket settings that can cause the loss of layers, uploads or backups.", float64(s.Grave))
		out.If(s.Looked).Gauge("registry_gc_mark_held",
			"1 while this cluster holds the store's ownership marker. At 0, nothing is deleted.", Bool(s.MarkHeld))
		out.If(s.Looked).Gauge("registry_gc_swept_through_index",
			"Log index up to which keys marked for deletion may have been deleted, according to the ownership marker.",
			float64(s.SweptThrough))
		out.If(!s.LastEnded.IsZero()).Gauge("registry_gc_last_cycle_age_seconds",
			"Seconds since the last cycle ended.", max(0, time.Since(s.LastEnded).Seconds()))
		kept := out.If(s.Cycles)
		kept.Gauge("registry_gc_reclaimable_bytes",
			"Bytes that are marked for deletion and not deleted yet, as of the last cycle.", float64(s.Kept.GetBytes()))
		kept.Gauge("registry_gc_kept_keys",
			"Keys that are marked for deletion and not deleted yet, as of the last cycle.", float64(s.Kept.GetKeys()))
		kept.Gauge("registry_gc_kept_for_backup_keys",
			"Keys marked for deletion that a backup may still need.", float64(s.Kept.GetForBackup()))
		kept.Gauge("registry_gc_kept_for_delay_keys",
			"Keys marked for deletion whose gc.delay has not passed.", float64(s.Kept.GetForDelay()))
		kept.Gauge("registry_gc_kept_for_mark_keys",
			"Keys marked for deletion that are kept because this cluster does not own the store.", float64(s.Kept.GetForMark()))
		kept.Gauge("registry_gc_kept_for_epoch_keys",
			"Keys marked for deletion that another cluster wrote, and whose epoch was not released for deletion.",
			float64(s.Kept.GetForEpoch()))
	})
}
