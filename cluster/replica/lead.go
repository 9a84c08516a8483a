package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// pollInterval is how often the leader looks for new layers and log segments.
	pollInterval = 500 * time.Millisecond
	// heartbeatInterval is how often the marker is written while nothing changes. It tells readers that the replica is still
	// current, and tells the leader that it still owns the replica (REPLICA-4).
	heartbeatInterval = 30 * time.Second
	// maxProblemBytes limits each problem in the marker.
	maxProblemBytes = 1000
)

// retryDelay is the delay after a failed step.
var retryDelay = job.Backoff{Initial: time.Second, Max: 15 * time.Second}

// Lead is the leader's job. It returns nil when ctx is canceled.
func (r *Replica) Lead(ctx context.Context) error {
	var logged string
	for delay := time.Duration(0); pace.Sleep(ctx, delay); {
		began := time.Now()
		err := r.runTerm(ctx)
		if time.Since(began) > heartbeatInterval {
			delay, logged = 0, ""
		}
		if delay = retryDelay.Next(delay); err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			r.cfg.Log.WarnContext(ctx, "replication to the replica has stopped; retrying", "replica", r.cfg.Replica.Location, "error", err)
		}
	}
	return nil
}

// term is a period in which the leader holds the marker. It ends when a write of the marker fails.
type term struct {
	*Replica
	id      string
	system  *metav1.System
	backups backup.Copier

	mu sync.Mutex // guards the fields below
	// position and log are the progress of copying the backups.
	position backup.CopyPosition
	log      Moment
	held     HeldDeletion
	// problems holds the last error of each failing step.
	problems map[string]string
}

// checkStartable returns an error if the cluster's state does not allow replication.
func checkStartable(v *meta.View) error {
	system, err := v.System()
	if err != nil {
		return err
	}
	if system.GetVersion() < meta.ReplicaVersion {
		return errors.New("replication starts when the upgrade is finalized: see `pontoon cluster finalize`")
	}
	paused, err := v.Paused()
	if paused {
		return errors.New("the cluster was restored and is paused: replication starts after `pontoon cluster resume`")
	}
	return err
}

// runTerm claims the marker and runs the steps until the marker cannot be written.
func (r *Replica) runTerm(ctx context.Context) error {
	t := &term{Replica: r, problems: map[string]string{}}
	var row *metav1.Replica
	err := r.view(ctx, meta.Read{}, func(v *meta.View) (err error) {
		t.system, _ = v.System() // checkStartable returns the error.
		row, _ = v.Replica()
		return checkStartable(v)
	})
	if err != nil {
		return err
	}
	marker, version, err := r.claim(ctx, t.system, row == nil)
	if err != nil {
		return err
	}
	if t.id = marker.ID; row.GetId() != t.id {
		if err := propose(ctx, r.cfg.Ledger, setReplica(t.id)); err != nil {
			return fmt.Errorf("start replication: %w", err)
		}
		r.cfg.Log.InfoContext(ctx, "filling the replica", "replica", r.cfg.Replica.Location)
	}
	t.position, t.log, t.held = marker.Backups, marker.Log, marker.Held
	t.backups = backup.Copier{From: r.cfg.Primary.Archive, To: r.cfg.Replica.Archive, ClusterID: t.system.GetClusterId(), Incarnation: t.system.GetIncarnation()}

	ctx, cancel := context.WithCancel(ctx)
	copier := newLayerCopier(t)
	var steps sync.WaitGroup
	defer copier.workers.Wait()
	defer steps.Wait()
	defer cancel()
	steps.Go(func() { t.repeat(ctx, "copy layers", copier.dispatch) })
	steps.Go(func() { t.repeat(ctx, "record copied layers", copier.record) })
	steps.Go(func() { t.repeat(ctx, "copy backups", t.copyBackups) })
	steps.Go(func() { t.repeat(ctx, "compare and clean up", (&maintenance{term: t}).run) })
	return t.publish(ctx, marker, version)
}

// repeat calls step until ctx is canceled, and records its errors under the given name.
func (t *term) repeat(ctx context.Context, name string, step func(context.Context) error) {
	for delay := time.Duration(0); pace.Wait(ctx, max(delay, pollInterval)); {
		err := step(ctx)
		if ctx.Err() != nil {
			return
		}
		t.mu.Lock()
		_, wasFailing := t.problems[name]
		if err == nil {
			delete(t.problems, name)
			delay = 0
		} else {
			text := name + ": " + err.Error()
			t.problems[name] = strings.ToValidUTF8(text[:min(len(text), maxProblemBytes)], "")
			delay = retryDelay.Next(delay)
		}
		t.mu.Unlock()
		if err != nil && !wasFailing {
			t.cfg.Log.WarnContext(ctx, "a step of replication to the replica failed; retrying", "step", name, "error", err)
		}
	}
}

// note commits the job's progress.
func (t *term) note(ctx context.Context, note *metav1.NoteReplica) error {
	note.Id = t.id
	return propose(ctx, t.cfg.Ledger, &metav1.Command{Kind: &metav1.Command_NoteReplica{NoteReplica: note}})
}

// copyBackups copies the newest snapshot and the log.
func (t *term) copyBackups(ctx context.Context) error {
	archived := t.cfg.Archived()
	var rows []meta.BackupItem
	err := t.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		rows, err = v.Backups()
		return err
	})
	if err != nil {
		return err
	}
	t.mu.Lock()
	position := t.position
	t.mu.Unlock()
	position, err = t.backups.CopyNewest(ctx, rows, archived.Head, position)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.position = position; position.Index > 0 && position.Index >= archived.Head && archived.Through >= max(1, t.log.Index) {
		t.log = Moment{archived.Through, archived.Time}
	}
	return err
}

// publish writes the marker whenever the progress has changed, and as a heartbeat. It returns the first error.
func (t *term) publish(ctx context.Context, last Marker, version string) error {
	for pace.Wait(ctx, pollInterval) {
		next := last
		t.mu.Lock()
		next.Backups, next.Log, next.Held, next.Problems = t.position, t.log, t.held, slices.Sorted(maps.Values(t.problems))
		t.mu.Unlock()
		// The local state will do: it includes next.Log, and a copy leaves the queue only when it is done.
		err := t.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			next.Complete, err = t.completeMoment(v, next.Log, last.Complete)
			return err
		})
		if err != nil {
			return err
		}
		if time.Since(last.Written) < heartbeatInterval && !last.Written.After(time.Now()) && next.sameProgress(last) {
			continue
		}
		next.Written = time.Now()
		writeCtx, cancel := context.WithTimeout(ctx, callTimeout)
		version, err = next.Write(writeCtx, t.cfg.Replica.Objects, version)
		cancel()
		if err != nil {
			return err
		}
		last = next
	}
	return nil
}

// sameProgress reports whether two markers differ only in their times.
func (m Marker) sameProgress(o Marker) bool {
	return m.Backups == o.Backups && m.Log.Index == o.Log.Index && m.Complete.Index == o.Complete.Index && m.Held == o.Held &&
		len(m.Problems) == len(o.Problems)
}

// completeMoment returns the moment up to which both the log and the layers have been copied (REPLICA-1).
func (t *term) completeMoment(v *meta.View, log, previous Moment) (Moment, error) {
	row, err := v.Replica()
	if err == nil && row.GetId() != t.id {
		err = errors.New("another leader has replaced the replica")
	}
	if err != nil || row.GetCompared() == nil || log.Index < row.GetCompared().GetIndex() && previous.Index == 0 {
		return Moment{}, err
	}
	oldest, _, err := v.ReplicaCopies(nil, 1)
	switch {
	case err != nil:
		return Moment{}, err
	case len(oldest) == 0 || oldest[0].GetIndex() > log.Index:
		return log, nil
	case oldest[0].GetIndex() == 0: // An old layer is missing.
		return Moment{}, nil
	}
	return Moment{oldest[0].GetIndex() - 1, time.Unix(0, oldest[0].GetWallTime())}, nil
}
