package replica

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// pollInterval is how often the leader looks for new layers and log segments.
	pollInterval = 500 * time.Millisecond
	// maxProblemBytes limits each problem in the marker.
	maxProblemBytes = 1000
	// retryCostFactor limits a long retry delay to a multiple of the time that the failed attempt took.
	retryCostFactor = 100
)

// retryDelay is the delay after a failed step. slowRetryDelay is for the steps that list or read a lot.
var (
	retryDelay     = job.Backoff{Initial: time.Second, Max: 15 * time.Second}
	slowRetryDelay = job.Backoff{Initial: time.Second, Max: 5 * time.Minute}
)

// Lead is the leader's job. It returns nil when ctx is canceled.
func (r *Replica) Lead(ctx context.Context) error {
	defer r.recordLeadError(nil)
	var logged string
	for delay := time.Duration(0); pace.Sleep(ctx, delay); {
		began := time.Now()
		err := explainFull(r.runTerm(ctx))
		if r.isStartable(ctx) {
			r.reportLead(ctx, err, time.Now().Add(retryDelay.Max))
		} else { // The status explains the wait.
			r.reportLead(ctx, nil, time.Time{})
		}
		if time.Since(began) > heartbeatInterval {
			delay, logged = 0, ""
		}
		delay = retryDelay.Next(delay)
		if err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			r.cfg.Log.WarnContext(ctx, "replication to the replica has stopped; retrying", "replica", r.cfg.Replica.Location, "error", err)
		}
	}
	return nil
}

// term is a period in which the leader holds the marker. It ends when the marker has changed, or cannot be written.
type term struct {
	*Replica
	id           string
	predecessors []owner.Ownership
	system       *metav1.System
	backups      backup.Copier
	target       targetChecker
	// swapped is true if the stores have ever exchanged their roles, and swapping is true while they do.
	swapped, swapping bool
	// filled is the index at the end of the term's first comparison, or 0. Until then, the store may be an older copy of the
	// replica, which lacks layers that have left the queue.
	filled atomic.Uint64
	// copiedBackup is the ID of the last backup that copySnapshots has copied. Only that step uses it.
	copiedBackup string
	// markersDeleted is when deleteOldMarkers last succeeded. Only that step uses it.
	markersDeleted time.Time

	mu sync.Mutex // guards the fields below
	// position and log are the progress of copying the backups. complete is the moment that the marker reports.
	position      backup.CopyPosition
	log, complete Moment
	held          HeldDeletion
	// problems holds the last error of each failing step.
	problems map[string]string
}

const outdatedPrefix = "the cluster is outdated and paused, because "

// checkStartable returns an error if the cluster's state does not allow replication.
func checkStartable(v *meta.View) error {
	system, err := v.System()
	if err != nil {
		return err
	}
	if cause, _ := v.Outdated(); cause != "" {
		return errors.New(outdatedPrefix + cause)
	}
	if system.GetVersion() < meta.ReplicaVersion {
		return errors.New("replication starts when the upgrade is finalized: see `pontoon cluster finalize`")
	}
	paused, err := v.Paused()
	if paused {
		return errors.New("the cluster was restored or recovered, and is paused: replication starts after `pontoon cluster resume`")
	}
	return err
}

// newTerm returns a term for the replica in the metadata. Its id is empty if there is none.
func (r *Replica) newTerm(ctx context.Context) (*term, error) {
	t := &term{Replica: r, problems: map[string]string{}}
	err := r.view(ctx, meta.Read{}, func(v *meta.View) (err error) {
		t.system, _ = v.System() // checkStartable returns the error.
		row, _ := v.Replica()
		roles, _ := v.StoreRoles()
		t.id, t.swapped, t.swapping = row.GetId(), roles.GetPrimary() != "", isSwapping(roles)
		return checkStartable(v)
	})
	t.backups = backup.Copier{
		From: reportingArchive{r.cfg.Primary.Archive}, To: reportingArchive{r.cfg.Replica.Archive},
		ClusterID: t.system.GetClusterId(), Incarnation: t.system.GetIncarnation(), Keys: r.cfg.BackupKeys,
	}
	return t, err
}

// newCommandTerm returns a term for one command of an operator, which may run on any node.
func (r *Replica) newCommandTerm(ctx context.Context) (*term, error) {
	t, err := r.newTerm(ctx)
	if err == nil && t.swapping {
		err = errors.New("a swap of the stores is in progress")
	}
	return t, err
}

// runTerm claims the marker and runs the steps until the marker cannot be written.
func (r *Replica) runTerm(ctx context.Context) error {
	t, err := r.newTerm(ctx)
	if err != nil {
		return err
	}
	marker, version, err := r.claim(ctx, t.system, t.id == "", false)
	if errors.Is(err, errIsPrimary) {
		err = errors.Join(err, r.undoCanceledSwap(ctx, owner.OwnershipOf(t.system)))
	}
	if err != nil {
		return r.freezeIfFailedOver(ctx, t.system, err)
	}
	if t.id != marker.ID {
		t.id = marker.ID
		if err := propose(ctx, r.cfg.Ledger, setReplica(t.id)); err != nil {
			return fmt.Errorf("start replication: %w", err)
		}
		r.cfg.Log.InfoContext(ctx, "comparing the replica with the metadata, and copying the layers that it lacks",
			"replica", r.cfg.Replica.Location)
	}
	r.recordMarker(marker, nil)
	t.predecessors, t.position, t.log, t.complete, t.held = marker.Predecessors, marker.Backups, marker.Log, marker.Complete, marker.Held

	ctx, cancel := context.WithCancel(ctx)
	copier := newLayerCopier(t, t.dequeue)
	var steps sync.WaitGroup
	defer copier.workers.Wait()
	defer steps.Wait()
	defer cancel()
	steps.Go(func() { t.repeat(ctx, "read the queue of layers", retryDelay, copier.dispatch) })
	steps.Go(func() { t.repeat(ctx, "record the replica's layers", retryDelay, copier.record) })
	return t.publish(ctx, marker, version, copier)
}

// startFencedSteps starts the steps that write backups or delete objects. stop waits for their end, and may be called repeatedly.
func (t *term) startFencedSteps(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var steps sync.WaitGroup
	steps.Go(func() { t.repeat(ctx, "copy the log to the replica", retryDelay, t.copyLog) })
	steps.Go(func() { t.repeat(ctx, "copy backups to the replica", slowRetryDelay, t.copySnapshots) })
	steps.Go(func() { t.repeat(ctx, "compare and clean up the replica", slowRetryDelay, (&maintenance{term: t}).run) })
	steps.Go(func() { t.repeat(ctx, "maintain versions and locks", slowRetryDelay, (&protector{term: t}).run) })
	steps.Go(func() { t.repeat(ctx, "delete old markers", slowRetryDelay, t.deleteOldMarkers) })
	return func() {
		cancel()
		steps.Wait()
	}
}

// errBackOff delays the next call of a step that has reported its error itself.
var errBackOff = errors.New("retry later")

// repeat calls step until ctx is canceled, and records its errors under the given name.
func (t *term) repeat(ctx context.Context, name string, backoff job.Backoff, step func(context.Context) error) {
	ctx = health.Part(ctx, name)
	repeatStep(ctx, backoff, step, func(err error) { t.report(ctx, name, err) })
}

// repeatStep calls step until ctx is canceled, and passes each result to report.
func repeatStep(ctx context.Context, backoff job.Backoff, step func(context.Context) error, report func(error)) {
	for delay := time.Duration(0); pace.Wait(ctx, max(delay, pollInterval)); {
		began := time.Now()
		health.Progress(ctx)
		err := step(ctx)
		delay = min(backoff.Next(delay), max(retryDelay.Max, retryCostFactor*time.Since(began)))
		if err == nil {
			delay = 0
		}
		if errors.Is(err, errBackOff) {
			err = nil
		}
		report(err)
	}
}

// report records the result of the named step for the marker, and for the step's part of the job in ctx.
func (t *term) report(ctx context.Context, name string, err error) {
	if ctx.Err() != nil {
		return
	}
	err = explainFull(err)
	health.Done(ctx, err, time.Time{})
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		delete(t.problems, name)
		return
	}
	if t.problems[name] == "" {
		t.cfg.Log.WarnContext(ctx, "a step of replication to the replica failed; retrying", "step", name, "error", err)
	}
	t.problems[name] = clipProblem(name + ": " + err.Error())
}

// clipProblem shortens a text to maxProblemBytes. It leaves no partial command, which could mean something else without its flags.
func clipProblem(text string) string {
	if len(text) <= maxProblemBytes {
		return strings.ToValidUTF8(text, "")
	}
	text = text[:maxProblemBytes]
	end := strings.LastIndexByte(text, '\n')
	if end < 0 {
		end = strings.LastIndex(text, "pontoon ")
	}
	if end > 0 {
		text = text[:end]
	}
	return strings.ToValidUTF8(text, "")
}

// note commits the job's progress.
func (t *term) note(ctx context.Context, note *metav1.NoteReplica) error {
	note.Id = t.id
	return propose(ctx, t.cfg.Ledger, &metav1.Command{Kind: &metav1.Command_NoteReplica{NoteReplica: note}})
}

// progress returns the position of the copied backups, and the moment that the marker reports as complete.
func (t *term) progress() (backup.CopyPosition, Moment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.position, t.complete
}

func (t *term) readBackups(ctx context.Context) (rows []meta.BackupItem, err error) {
	err = t.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		rows, err = v.Backups()
		return err
	})
	return rows, err
}

// copyLog copies the new segments of the log, and the snapshot on which they build.
func (t *term) copyLog(ctx context.Context) error {
	archived := t.cfg.Archived()
	rows, err := t.readBackups(ctx)
	if err != nil {
		return err
	}
	position, _ := t.progress()
	position, err = t.backups.CopyNewest(ctx, rows, archived.Head, position)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.position = position
	if position.Index > 0 && position.Index >= archived.Head && archived.Through >= max(1, t.log.Index) {
		t.log = Moment{archived.Through, archived.Time}
	}
	return err
}

// copySnapshots copies the snapshots whenever a backup has been completed. It leaves the first snapshot to copyLog.
func (t *term) copySnapshots(ctx context.Context) error {
	rows, err := t.readBackups(ctx)
	var last string
	for _, b := range rows {
		if b.GetPlace() == backup.PlaceArchive && b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE {
			last = b.ID
		}
	}
	if position, _ := t.progress(); err != nil || last == t.copiedBackup || position.Index == 0 {
		return err
	}
	if err := t.backups.CopySnapshots(ctx, rows); err != nil {
		return err
	}
	t.copiedBackup = last
	return nil
}
