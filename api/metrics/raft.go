package metrics

import (
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// raftMetrics counts proposals, linearizable reads and state comparisons.
type raftMetrics struct {
	proposals, diverged            *prometheus.CounterVec
	proposalSeconds, entryCommands prometheus.Observer
	readBatch, readSeconds         prometheus.Observer
	readErrors                     prometheus.Counter
}

func newRaftMetrics(r *Registry) *raftMetrics {
	secondsBuckets := []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}
	batchBuckets := prometheus.ExponentialBuckets(1, 2, 12)
	m := &raftMetrics{
		proposals: r.counter("pontoon_proposals_total", "Completed commands that this node proposed, by kind of error, or ok.", "result"),
		diverged: r.counter("pontoon_state_diverged_total",
			"State comparisons that found voters with different states; odd means that this node differs from the majority.", "odd"),
		proposalSeconds: r.histogram("pontoon_proposal_seconds",
			"Time from proposing a command to its result on this node.", secondsBuckets).WithLabelValues(),
		entryCommands: r.histogram("pontoon_log_entry_commands",
			"Commands in one log entry, on the leader.", batchBuckets).WithLabelValues(),
		readBatch: r.histogram("pontoon_read_index_batch_size",
			"Reads that shared one round of the read index.", batchBuckets).WithLabelValues(),
		readSeconds: r.histogram("pontoon_read_index_seconds", "Time of one round of the read index.", secondsBuckets).WithLabelValues(),
		readErrors:  r.counter("pontoon_read_index_errors_total", "Rounds of the read index that failed.").WithLabelValues(),
	}
	m.proposals.WithLabelValues("ok")
	m.diverged.WithLabelValues("true")
	m.diverged.WithLabelValues("false")
	return m
}

// Proposed counts a completed proposal. The kind is that of the proposal's error, or unspecified if the proposal succeeded.
func (r *Registry) Proposed(kind metav1.Kind, took time.Duration) {
	r.raft.proposals.WithLabelValues(errorKindLabel(kind)).Inc()
	r.raft.proposalSeconds.Observe(took.Seconds())
}

// errorKindLabel converts KIND_OUTCOME_UNKNOWN to outcome_unknown, for example. A kind from a later release becomes "other".
func errorKindLabel(kind metav1.Kind) string {
	name, known := metav1.Kind_name[int32(kind)]
	switch {
	case kind == metav1.Kind_KIND_UNSPECIFIED:
		return "ok"
	case !known:
		return otherLabel
	}
	return strings.ToLower(strings.TrimPrefix(name, "KIND_"))
}

// Committed records the number of commands in a log entry that the leader has applied.
func (r *Registry) Committed(commands int) { r.raft.entryCommands.Observe(float64(commands)) }

// ReadRound records one round of the read index protocol and the number of reads that shared it.
func (r *Registry) ReadRound(reads int, took time.Duration, err error) {
	r.raft.readBatch.Observe(float64(reads))
	r.raft.readSeconds.Observe(took.Seconds())
	if err != nil {
		r.raft.readErrors.Inc()
	}
}

// Diverged counts a comparison of state hashes that found a difference. own is true if this node differs from the majority.
func (r *Registry) Diverged(differsFromMajority bool) {
	r.raft.diverged.WithLabelValues(strconv.FormatBool(differsFromMajority)).Inc()
}

// WatchElections registers the counter of elections that this node has won. Each scrape calls source for the count by cause.
func (r *Registry) WatchElections(source func() iter.Seq2[string, uint64]) error {
	return watch(r, func() map[string]uint64 { return maps.Collect(source()) }, func(out Samples, won map[string]uint64) {
		for _, cause := range Each(out, slices.Collect(maps.Keys(won))) {
			out.With("cause", cause).Counter("pontoon_elections_won_total",
				"Elections that this node has won since its start, by cause: start, silence, late, handover.", float64(won[cause]))
		}
	})
}
