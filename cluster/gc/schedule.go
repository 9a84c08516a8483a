package gc

import (
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// minClusterVersion is the first command version that supports garbage collection cycles (META-7).
const minClusterVersion = 3

// gcState is the state of garbage collection in the metadata.
type gcState struct {
	version    uint32
	collection *metav1.Collection
	// last is the most recently finished cycle, or nil if there is none.
	last *metav1.Cycle
	// clock is the cluster time, in nanoseconds.
	clock int64
	// linking is true while manifests stored before command version 4 still lack links.
	linking bool
}

func stateFromView(v *meta.View) (s gcState, err error) {
	system, err := v.System()
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return s, nil // The cluster is not initialized yet.
	}
	if err != nil {
		return s, err
	}
	if s.collection, err = v.Collection(); err != nil {
		return s, err
	}
	history, err := v.Cycles(1)
	if err != nil {
		return s, err
	}
	if len(history) > 0 {
		s.last = history[0]
	}
	s.version, s.clock = system.GetVersion(), v.ClusterTime()
	_, s.linking, err = v.Linking()
	return s, err
}

// dueTrigger returns the reason to start a cycle now, or UNSPECIFIED if there is none. It uses only replicated state and
// the clock, so a new leader neither skips nor repeats a cycle. A cluster that has never run a cycle starts one
// immediately.
func (c *Collector) dueTrigger(s gcState) metav1.CycleTrigger {
	switch {
	case s.collection.GetRequested() != nil:
		return metav1.CycleTrigger_CYCLE_TRIGGER_REQUEST
	case c.schedule == nil:
		return metav1.CycleTrigger_CYCLE_TRIGGER_UNSPECIFIED
	case s.last == nil || !c.schedule.Next(s.lastEnd(c.cfg.Now())).After(c.cfg.Now()):
		return metav1.CycleTrigger_CYCLE_TRIGGER_SCHEDULE
	}
	return metav1.CycleTrigger_CYCLE_TRIGGER_UNSPECIFIED
}

// lastEnd returns the end of the last cycle on the clock that now was read from. The recorded wall time may be far in the
// future after a clock jump, which would postpone cycles for years. Cluster time does not jump, but it stops while the
// cluster is down. lastEnd therefore uses the earlier of the two; after a jump, one cycle may start too early.
func (s gcState) lastEnd(now time.Time) time.Time {
	stamp := s.last.GetEnded()
	byWall := time.Unix(0, stamp.GetWallTime())
	byCluster := now.Add(-time.Duration(s.clock - stamp.GetClusterTime()))
	if byCluster.Before(byWall) {
		return byCluster
	}
	return byWall
}
