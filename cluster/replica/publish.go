package replica

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
)

// publish writes the marker whenever the progress has changed, and as a heartbeat. It outlasts a short outage of the replica,
// so that the copies of large layers are not canceled. It returns any other error.
func (t *term) publish(ctx context.Context, last Marker, version string) error {
	checked := time.Now()
	for delay := time.Duration(0); pace.Wait(ctx, max(delay, pollInterval)); {
		next, err := t.nextMarker(ctx, last)
		if err != nil {
			return err
		}
		if time.Since(last.Written).Abs() < heartbeatInterval && next.sameProgress(last) {
			continue
		}
		next.Written = time.Now()
		writeCtx, cancel := context.WithTimeout(ctx, callTimeout)
		if time.Since(checked) >= heartbeatInterval {
			if err = t.checkNotPrimary(writeCtx); err == nil {
				checked = time.Now()
			}
		}
		var written string
		if err == nil {
			written, err = next.Write(writeCtx, t.cfg.Replica.Objects, version)
		}
		outage := errors.Is(err, blobs.ErrUnavailable) || writeCtx.Err() != nil
		cancel()
		switch {
		case err == nil:
			last, version, delay = next, written, 0
			t.recordMarker(next, nil)
			t.mu.Lock()
			t.complete = next.Complete
			t.mu.Unlock()
		case outage && time.Since(last.Written) < 2*heartbeatInterval:
			delay = 2 * time.Second
		default:
			return err
		}
	}
	return nil
}

// nextMarker returns last with the current progress.
func (t *term) nextMarker(ctx context.Context, last Marker) (Marker, error) {
	next := last
	if t.cfg.SecretID != nil {
		next.Secret = t.cfg.SecretID()
	}
	t.mu.Lock()
	next.Backups, next.Log, next.Held, next.Problems = t.position, t.log, t.held, slices.Sorted(maps.Values(t.problems))
	t.mu.Unlock()
	// The local state is sufficient: it includes next.Log, and a copy leaves the queue only when it is done.
	err := t.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		next.Complete, err = t.completeMoment(v, next)
		return err
	})
	return next, err
}

// sameProgress reports whether two markers differ only in their times.
func (m Marker) sameProgress(o Marker) bool {
	return m.Backups == o.Backups && m.Log.Index == o.Log.Index && m.Complete.Index == o.Complete.Index && m.Held == o.Held &&
		len(m.Problems) == len(o.Problems)
}

// completeMoment returns the moment up to which both the log and the layers have been copied (REPLICA-1). m has the current
// progress of the backups, and the previous result.
func (t *term) completeMoment(v *meta.View, m Marker) (Moment, error) {
	row, rowErr := v.Replica()
	oldest, _, queueErr := v.ReplicaCopies(nil, 1)
	protected, _, backupErr := v.OldestRestorable()
	if err := errors.Join(rowErr, queueErr, backupErr); err != nil {
		return Moment{}, err
	}
	if t.filled == 0 {
		t.filled = row.GetCompared().GetIndex()
	}
	next := m.Log
	switch {
	case row.GetId() != t.id:
		return Moment{}, errors.New("another leader has replaced the replica")
	case len(oldest) > 0 && oldest[0].GetIndex() == 0: // An old layer is missing.
		return Moment{}, nil
	case len(oldest) > 0 && oldest[0].GetIndex() <= next.Index:
		next = Moment{oldest[0].GetIndex() - 1, time.Unix(0, oldest[0].GetWallTime())}
	}
	// An earlier state is not in the copied backups, or may need a layer that was deleted before it could be copied.
	if t.filled == 0 || next.Index < max(t.filled, m.Backups.Base, protected, m.Complete.Index) {
		return m.Complete, nil
	}
	return next, nil
}
