package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// clockTolerance is the difference between the clocks of two leaders that does not count as an error.
const clockTolerance = int64(time.Minute)

// earliestWallTime returns the earliest possible wall time at a later cluster time, which never passes faster than real time.
func (m *Manifest) earliestWallTime(clusterTime int64) int64 {
	return m.WallTime + clusterTime - m.ClusterTime - clockTolerance
}

// mayBeLater reports whether an earlier snapshot shows that m, despite its wall time, may be from after the target.
func (m *Manifest) mayBeLater(ctx context.Context, archive blobs.Archive, earlier []Stored, target int64) bool {
	return slices.ContainsFunc(earlier, func(s Stored) bool {
		before, err := readStoredManifest(ctx, archive, s.Place)
		if err != nil || before.Incarnation != m.Incarnation || before.WallTime > target { // The restore does not need that snapshot.
			return false
		}
		return before.WallTime-clockTolerance > m.WallTime || before.earliestWallTime(m.ClusterTime) > target
	})
}

// checkClock returns an error if a target time is ambiguous, because the wall clock was set back across it.
func (l *loader) checkClock(log *Log) error {
	m, target := l.snapshot.Manifest(), l.to.WallTime
	// first is the latest state before the clock passed the target, and last is the last entry that is dated before the target.
	first := Position{Index: m.Index, WallTime: m.WallTime}
	last, highest, ambiguous := first, m.WallTime, false
	for e, err := range log.Entries(l.ctx, m.Index, 0) {
		var entry metav1.Entry
		if err != nil || proto.Unmarshal(e.Data, &entry) != nil {
			break // The replay reports damage before the target.
		}
		wall := entry.GetWallTime()
		highest = max(highest, wall)
		if wall > target && m.earliestWallTime(entry.GetClusterTime()) > target {
			break
		}
		if wall != 0 && wall <= target {
			last, ambiguous = Position{Index: e.Index, WallTime: wall}, highest-wall > clockTolerance
		}
		if last.WallTime == highest {
			first = last
		}
	}
	if !ambiguous {
		return nil
	}
	return fmt.Errorf("%s %w: the cluster's clock was set back, so that time can be anywhere from index %d (%s) to index %d (%s): "+
		"select an index instead", l.to, ErrUnreached, first.Index, formatTime(first.WallTime), last.Index, formatTime(last.WallTime))
}
