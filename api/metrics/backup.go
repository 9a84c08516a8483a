package metrics

import (
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

type backupMetrics struct {
	errors *prometheus.CounterVec

	mu    sync.Mutex // guards stats
	stats backupStats
}

// backupStats holds the last values that the backup job reported. The job runs only on the leader, so other nodes have none.
type backupStats struct {
	verifiedKnown bool
	verified      time.Time

	lagKnown   bool
	lagEntries uint64
	lag        time.Duration
}

func backupSteps() []string { return []string{"full", "log", "retain"} }

func newBackupMetrics(r *Registry) *backupMetrics {
	m := &backupMetrics{errors: r.counter("pontoon_backup_errors_total",
		"Steps of backups that failed: full backups, the log, the removal of old ones.", "step")}
	for _, step := range backupSteps() {
		m.errors.WithLabelValues(step)
	}
	r.registry.MustRegister(NewCollector(m.load, reportBackup))
	return m
}

func (m *backupMetrics) load() backupStats {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stats
}

func (m *backupMetrics) update(change func(*backupStats)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.stats)
}

func reportBackup(out Samples, s backupStats) {
	age := time.Since(s.verified).Seconds()
	if s.verified.IsZero() {
		age = math.Inf(1)
	}
	out.If(s.verifiedKnown).Gauge("pontoon_backup_verified_age_seconds",
		"On the leader: seconds since the last full backup was complete and read back; +Inf without one.", age)
	out.If(s.lagKnown).Gauge("pontoon_backup_log_lag_entries",
		"On the leader: applied log entries that are not archived yet.", float64(s.lagEntries))
	out.If(s.lagKnown).Gauge("pontoon_backup_log_lag_seconds",
		"On the leader: how long the oldest of them has been waiting.", s.lag.Seconds())
}

// BackupVerified records when the last full snapshot was verified. The zero time means that there is no such snapshot.
func (r *Registry) BackupVerified(at time.Time) {
	r.backup.update(func(s *backupStats) { s.verifiedKnown, s.verified = true, at })
}

// BackupLag records the number of log entries that are not archived yet, and how long the oldest has been waiting.
func (r *Registry) BackupLag(entries uint64, waiting time.Duration) {
	r.backup.update(func(s *backupStats) { s.lagKnown, s.lagEntries, s.lag = true, entries, waiting })
}

// BackupFailed counts a failed backup step: full, log or retain.
func (r *Registry) BackupFailed(step string) {
	r.backup.errors.WithLabelValues(boundedLabel(backupSteps(), step)).Inc()
}

// BackupIdle removes the backup gauges from scrapes. It is called when this node stops being the leader.
func (r *Registry) BackupIdle() { r.backup.update(func(s *backupStats) { *s = backupStats{} }) }
