package anomaly

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	actor = "system:anomaly"
	// overlap is how far each pass rereads the previous one, for nodes whose clocks are behind.
	overlap = 2 * time.Minute
	// missingPasses is the number of consecutive incomplete passes that raises an alert. A restart of a node takes fewer.
	missingPasses = 3
	// A long pass saves its progress after saveInterval, or when maxUnsaved profiles and alerts are waiting.
	saveInterval, maxUnsaved = 10 * time.Second, 400
	// maxBatchBytes and maxBatchItems limit the profiles and alerts in one command.
	maxBatchBytes, maxBatchItems = 512 << 10, 500
	// maxReasons limits the losses and unreadable parts that a pass collects. maxReported limits the losses that are remembered.
	maxReasons, maxReported = 256, 1024
)

// AuditLog reads the pulls of all nodes, oldest first.
type AuditLog interface {
	SearchPulls(ctx context.Context, since, until time.Time, send func(*adminv1.SearchAuditResponse) error) error
}

// Config configures anomaly detection. All fields are required.
type Config struct {
	Enabled bool
	// Interval is the time between two passes over the new records.
	Interval time.Duration
	Rules    Rules
	Ledger   meta.Ledger
	Audit    AuditLog
	Log      *slog.Logger
}

// Job is the leader job that raises alerts. It also reports the state of detection, and runs dry runs, on every node.
type Job struct {
	cfg Config
	// replaying is held by the running Replay, because each has its own detector (ANOMALY-4).
	replaying chan struct{}
}

// New returns a Job. It starts nothing.
func New(c Config) *Job { return &Job{cfg: c, replaying: make(chan struct{}, 1)} }

// Run evaluates new pulls until ctx is done. It waits until the cluster version supports alerts. After an error it may be
// called again, and continues from the saved state.
func (j *Job) Run(ctx context.Context) error {
	t, err := j.load(ctx)
	health.Schedule(ctx, time.Time{}, time.Time{})
	for meta.KindOf(err) == metav1.Kind_KIND_UNSUPPORTED && pace.Wait(ctx, j.cfg.Interval) {
		t, err = j.load(ctx)
	}
	for err == nil {
		err = t.pass(ctx)
		if err == nil && !t.rebuild && !pace.Wait(ctx, j.cfg.Interval) {
			break
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("detect unusual pulls: %w", err)
}

// term is the state of one Run call.
type term struct {
	*Config
	detector *detector
	revision uint64
	progress *metav1.AnomalyProgress
	// rebuild means that the next pass starts a window earlier, to count the repositories again.
	rebuild bool
	// rereading means that the next pass covers a period for which records were unreadable.
	rereading bool
	// incompletePasses counts the consecutive passes with unreadable records.
	incompletePasses int
	// overflowReported is the time of the last alert on full windows.
	overflowReported time.Time
}

func (j *Job) load(ctx context.Context) (*term, error) {
	t := &term{Config: &j.cfg, rebuild: true}
	return t, j.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		state, err := v.AnomalyState()
		if err != nil {
			return err
		}
		profiles, err := v.PullProfiles()
		t.revision, t.progress = state.GetRevision(), state.GetProgress()
		if t.progress == nil {
			t.progress = &metav1.AnomalyProgress{Started: time.Now().UnixNano()}
		}
		t.detector = newDetector(j.cfg.Rules, time.Unix(0, t.progress.GetStarted()), profiles)
		return err
	})
}

// reading is the time range of one pass, and the reasons why its records may be incomplete.
type reading struct {
	since, until    time.Time
	missing, losses []string
	// learning is true if the range is before the start of detection.
	learning bool
}

func (r *reading) collect(part *adminv1.SearchAuditResponse) {
	add := func(to, more []string) []string { return append(to, more[:min(len(more), maxReasons-len(to))]...) }
	r.missing, r.losses = add(r.missing, part.GetMissing()), add(r.losses, part.GetLosses())
}

func (t *term) nextReading() *reading {
	now := time.Now()
	cursor := cmp.Or(t.progress.GetCursor(), now.Add(-t.Rules.History).UnixNano())
	if cursor > now.UnixNano() { // The clock was set back. Windows that end in the future would not count new pulls.
		cursor, t.rebuild = now.UnixNano(), true
	}
	r := &reading{since: time.Unix(0, cursor).Add(-overlap), until: now}
	if t.rebuild {
		r.since, t.detector.windows = r.since.Add(-window), windows{}
	}
	r.learning = cursor < t.progress.GetStarted() && !t.detector.reportFrom.After(now)
	if r.learning {
		r.until = t.detector.reportFrom
	}
	return r
}

// pass evaluates the pulls after the cursor, and saves the result.
func (t *term) pass(ctx context.Context) error {
	r, saved := t.nextReading(), time.Now()
	health.Progress(ctx)
	err := t.Audit.SearchPulls(ctx, r.since, r.until, func(part *adminv1.SearchAuditResponse) error {
		health.Progress(ctx)
		r.collect(part)
		for _, record := range part.GetRecords() {
			t.detector.observe(record)
			t.progress.Cursor = max(t.progress.GetCursor(), record.GetTimestamp().AsTime().UnixNano())
		}
		if time.Since(saved) < saveInterval && len(t.detector.changed)+t.detector.unsavedAlerts < maxUnsaved {
			return nil
		}
		saved = time.Now()
		return t.save(ctx, r)
	})
	if err != nil {
		return err
	}
	t.progress.Cursor, t.rebuild = r.until.UnixNano(), false
	t.detector.expire(r.until.Add(-overlap))
	if err := t.save(ctx, r, t.checkCoverage(r)...); err != nil {
		return err
	}
	var problem error
	if len(r.missing) > 0 {
		problem = health.Advise(fmt.Errorf("some pulls are not being checked: cannot read %s", r.missing[0]),
			"start or remove the node, or fix the backup storage; the missed pulls are then checked")
	}
	health.Done(ctx, problem, time.Now().Add(t.Interval))
	return nil
}

// checkCoverage returns the alerts for pulls that a finished pass could not evaluate. If an earlier pass was incomplete and
// this one was not, it moves the cursor back (ANOMALY-3).
func (t *term) checkCoverage(r *reading) (alerts []*metav1.AnomalyAlert) {
	p, reread := t.progress, t.rereading
	if overflow := t.detector.windows.overflow; overflow != "" && time.Since(t.overflowReported) >= t.Rules.Cooldown {
		alerts, t.overflowReported = append(alerts, overflowAlert(overflow, r.since, r.until)), time.Now()
	}
	t.rereading, t.detector.windows.overflow = reread && r.learning, "" // the next pass reads the rest
	switch {
	case len(r.missing) > 0 && reread: // For example, a damaged file. Another attempt would fail again.
		if !r.learning {
			alerts = append(alerts, gapAlert(textMissing, r.missing, r.since, r.until))
		}
		p.IncompleteSince, r.missing = 0, nil
	case len(r.missing) > 0:
		t.incompletePasses++
		if t.incompletePasses >= missingPasses && len(r.missing) > int(p.GetReportedMissing()) {
			alerts = append(alerts, gapAlert(textMissing, r.missing, time.Unix(0, p.GetIncompleteSince()), r.until))
			p.ReportedMissing = uint32(len(r.missing))
		}
	case p.GetIncompleteSince() != 0:
		p.Cursor, p.IncompleteSince, p.ReportedMissing = p.GetIncompleteSince(), 0, 0
		t.rebuild, t.rereading, t.incompletePasses = true, true, 0
	}
	return alerts
}

const (
	textMissing = "Pulls are not being checked, because audit records cannot be read"
	textLost    = "Pulls may not have been checked, because audit records were lost"
)

func overflowAlert(identity string, since, now time.Time) *metav1.AnomalyAlert {
	a := gapAlert("Too many distinct repositories were pulled within an hour to count them all", []string{identity}, since, now)
	a.Evidence = auditCommand("--action", pullAction, "--since", formatTime(since), "--until", formatTime(now))
	return a
}

// takeNewLosses returns the losses of a reading that no pass has seen before.
func (t *term) takeNewLosses(r *reading) (losses []string) {
	p := t.progress
	for _, loss := range r.losses {
		h := fnv.New64a()
		_, _ = h.Write([]byte(loss)) // never fails
		if !slices.Contains(p.GetReportedLosses(), h.Sum64()) {
			losses, p.ReportedLosses = append(losses, loss), append(p.ReportedLosses, h.Sum64())
		}
	}
	p.ReportedLosses = p.ReportedLosses[max(0, len(p.ReportedLosses)-maxReported):]
	return losses
}

// save commits the changed profiles with their alerts, and then the progress with the alerts on gaps (ANOMALY-1, ANOMALY-2).
func (t *term) save(ctx context.Context, r *reading, gaps ...*metav1.AnomalyAlert) error {
	if losses := t.takeNewLosses(r); len(losses) > 0 && !r.learning {
		gaps = append(gaps, gapAlert(textLost, losses, r.since, r.until))
	}
	if len(r.missing) > 0 && t.progress.GetIncompleteSince() == 0 {
		t.progress.IncompleteSince = r.since.UnixNano()
	}
	batch, size := &metav1.RecordAnomalies{}, 0
	for _, u := range t.detector.takeUpdates() {
		if size >= maxBatchBytes || len(batch.Profiles)+len(batch.Alerts)+len(u.alerts) > maxBatchItems {
			if err := t.commit(ctx, batch); err != nil {
				return err
			}
			batch, size = &metav1.RecordAnomalies{}, 0
		}
		one := &metav1.RecordAnomalies{Profiles: []*metav1.PullProfile{u.profile}, Alerts: u.alerts}
		proto.Merge(batch, one) // a copy, because the detector continues to change the profile
		size += proto.Size(one)
	}
	batch.Progress, batch.Alerts = proto.CloneOf(t.progress), append(batch.Alerts, gaps...)
	return t.commit(ctx, batch)
}

func (t *term) commit(ctx context.Context, batch *metav1.RecordAnomalies) error {
	batch.Revision = t.revision
	slices.SortStableFunc(batch.Alerts, byTime)
	result, err := job.Propose(ctx, t.Ledger, actor, &metav1.Command{Kind: &metav1.Command_RecordAnomalies{RecordAnomalies: batch}})
	if err != nil {
		return err
	}
	t.revision = result.GetIndex()
	for _, a := range batch.GetAlerts() {
		t.Log.Warn("anomaly alert", "rule", a.GetRule(), "summary", a.GetSummary(), "evidence", a.GetEvidence())
	}
	return nil
}
