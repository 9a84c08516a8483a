package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

var errMarkerChanged = errors.New("the replica's ownership marker was changed by another node or cluster, or the replica was rolled back")

// publish writes the marker whenever the progress has changed, and as a heartbeat. It runs the fenced steps while the marker is confirmed
// (REPLICA-4). It outlasts a short outage of the replica, and a longer one until the running copies end, because they may be saturating
// the link. The store's timeouts end a copy that makes no progress. It returns any other error.
func (t *term) publish(ctx context.Context, last Marker, version string, copier *layerCopier) error {
	stopSteps := t.startFencedSteps(ctx)
	defer func() { stopSteps() }()
	p := publisher{term: t, last: last, version: version, changed: time.Now(), confirmed: time.Now(), checked: time.Now()}
	for delay := time.Duration(0); pace.Wait(ctx, max(delay, pollInterval)); {
		next, err := t.nextMarker(ctx, p.last, time.Since(p.changed))
		if err != nil {
			return err
		}
		callCtx, cancel := context.WithTimeout(ctx, callTimeout)
		err = p.update(callCtx, next)
		outage := errors.Is(err, blobs.ErrUnavailable) || callCtx.Err() != nil
		cancel()
		switch {
		case err == nil:
			delay = 0
			if copier.paused.Swap(false) {
				stopSteps = t.startFencedSteps(ctx)
			}
			t.reportLead(ctx, nil, time.Now().Add(pollInterval))
		case outage && time.Since(p.confirmed) < 2*heartbeatInterval:
			delay = 2 * time.Second
			health.Done(ctx, err, time.Now().Add(delay))
		case outage && len(copier.slots) > 0:
			copier.paused.Store(true)
			stopSteps()
			delay = 2 * time.Second
			t.reportLead(ctx, err, time.Now().Add(delay))
		default:
			return err
		}
	}
	return nil
}

// publisher is the state of publish.
type publisher struct {
	*term
	// last is the marker in the replica, and version is its version.
	last    Marker
	version string
	// pending is the marker of a failed write, which the replica may have stored, or may still store.
	pending *Marker
	// changed is when the progress last changed, confirmed is when the marker was last written or found unchanged, and checked is
	// when the replica was last found not to be a primary store.
	changed, confirmed, checked time.Time
	// writable is true once the term has written the marker. Only that ends the error of the previous term.
	writable bool
}

// update writes next if the progress has changed or a heartbeat is due. Otherwise it reads the marker every heartbeatInterval.
func (p *publisher) update(ctx context.Context, next Marker) error {
	differs := !next.sameProgress(p.last)
	changed := differs && !p.differsOnlyByTicks(next)
	if changed {
		p.changed, next.Idle = time.Now(), 0
	}
	// Older nodes need each tick in the marker to report the replica as current. Idle is 0 while they may run.
	writeIsDue := changed || (differs && p.last.Idle == 0) || time.Since(p.last.Written).Abs() >= heartbeatInterval+p.last.Idle
	writeIsDue = writeIsDue || !p.writable || p.pending != nil
	suspect := p.markerSuspect.Swap(false)
	if !writeIsDue && !suspect && time.Since(p.confirmed) < heartbeatInterval {
		return nil
	}
	if time.Since(p.checked) >= heartbeatInterval {
		if err := p.checkNotPrimary(ctx); err != nil {
			return err
		}
		p.checked = time.Now()
	}
	if p.pending != nil {
		return p.finishWrite(ctx)
	}
	if writeIsDue {
		next.Written, next.Owner.Turn = time.Now(), rand.Text()
		return p.write(ctx, next)
	}
	_, version, err := ReadMarker(ctx, p.cfg.Replica.Objects)
	if err != nil {
		return err
	}
	if version != p.version {
		return errMarkerChanged
	}
	p.confirmed = time.Now()
	return nil
}

// differsOnlyByTicks reports whether clock ticks are the only progress since the last write. An idle cluster has one about every 45 s.
func (p *publisher) differsOnlyByTicks(next Marker) bool {
	if next.Complete.Index < p.last.Complete.Index || next.Backups.Snapshot != p.last.Backups.Snapshot {
		return false
	}
	next.Backups, next.Log, next.Complete = p.last.Backups, p.last.Log, p.last.Complete
	return next.sameProgress(p.last) && p.onlyTicksAfter(p.last.Complete)
}

// finishWrite accepts the pending marker if the replica has it, and otherwise writes it again.
func (p *publisher) finishWrite(ctx context.Context) error {
	began := time.Now()
	found, version, err := ReadMarker(ctx, p.cfg.Replica.Objects)
	switch {
	case err != nil:
		return err
	case version == p.version:
		err = p.write(ctx, *p.pending)
		if errors.Is(err, blobs.ErrChanged) { // The first attempt may have arrived since the read.
			return errors.Join(err, blobs.ErrUnavailable)
		}
		return err
	case found.Owner.Turn == p.pending.Owner.Turn:
		p.recordWrite(*p.pending, version, began)
		return nil
	}
	return errMarkerChanged
}

func (p *publisher) write(ctx context.Context, next Marker) error {
	began := time.Now()
	p.pending = &next
	version, err := next.put(ctx, p.cfg.Replica.Objects, p.version)
	if err == nil {
		p.recordWrite(next, version, began)
	}
	return err
}

func (p *publisher) recordWrite(next Marker, version string, confirmed time.Time) {
	p.last, p.version, p.confirmed, p.writable = next, version, confirmed, true
	p.pending = nil
	p.recordMarker(next, nil)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.complete = next.Complete
}

// idleTime returns Marker.Idle for a cluster whose progress has been unchanged for the given time. The interval between
// heartbeats therefore doubles, up to its limit.
func (t *term) idleTime(v *meta.View, unchanged time.Duration) time.Duration {
	if system, err := v.System(); err != nil || system.GetVersion() < versionOfIdleMarker {
		return 0
	}
	interval := min(unchanged, maxHeartbeatInterval, t.cfg.StandbyMaxAge/2).Truncate(time.Second)
	return max(0, interval-heartbeatInterval)
}

// nextMarker returns last with the current progress. unchanged is the time since the progress last changed.
func (t *term) nextMarker(ctx context.Context, last Marker, unchanged time.Duration) (Marker, error) {
	next := last
	if t.cfg.SecretID != nil {
		next.Secret = t.cfg.SecretID()
	}
	t.mu.Lock()
	next.Backups, next.Log, next.Held, next.Problems = t.position, t.log, t.held, slices.Sorted(maps.Values(t.problems))
	t.mu.Unlock()
	// The local state is sufficient: it includes next.Log, and a copy leaves the queue only when it is done.
	err := t.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		next.Idle = t.idleTime(v, unchanged)
		next.Complete, err = t.completeMoment(v, next)
		return err
	})
	return next, err
}

// sameProgress reports whether two markers differ only in their times.
func (m Marker) sameProgress(o Marker) bool {
	return m.Backups == o.Backups && m.Log.Index == o.Log.Index && m.Complete.Index == o.Complete.Index && m.Held == o.Held &&
		m.Secret == o.Secret && len(m.Problems) == len(o.Problems)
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
	next, filled := m.Log, t.filled.Load()
	switch {
	case row.GetId() != t.id:
		return Moment{}, errors.New("another leader has replaced the replica")
	case len(oldest) > 0 && oldest[0].GetIndex() == 0: // An old layer is missing.
		return Moment{}, nil
	case len(oldest) > 0 && oldest[0].GetIndex() <= next.Index:
		next = Moment{oldest[0].GetIndex() - 1, time.Unix(0, oldest[0].GetWallTime())}
	}
	// An earlier state is not in the copied backups, or may need a layer that was deleted before it could be copied.
	if filled == 0 || next.Index < max(filled, m.Backups.Base, protected, m.Complete.Index) {
		return m.Complete, nil
	}
	return next, nil
}
