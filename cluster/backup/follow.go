package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
)

// Follow applies the log between two positions of a Copier to a state that is at from.Index, with the checks of Load. If
// from.Segment is set, it lists only later segments. A missing or damaged segment is ErrGap, and the state then has the entries
// before it. After ErrAltered, the state must be discarded. After other errors, the call may be repeated.
func (l *Log) Follow(ctx context.Context, state *meta.State, from, to CopyPosition) error {
	applied, _ := state.Applied() // It is below from.Index if the last entries were internal to Raft.
	applied = max(applied, from.Index)
	if applied >= to.Index {
		return nil
	}
	tail := *l
	tail.after = from.Segment
	segments, err := tail.Segments(ctx)
	if err != nil {
		return err
	}
	var missingEnd error
	folder := logFolder(l.clusterID, l.incarnation)
	if !slices.ContainsFunc(segments, func(s Listed) bool { return s.Last >= to.Index }) {
		missingEnd = fileError(folder, ErrGap, "the last segments up to index %d are missing", to.Index)
	}
	replay := &loader{ctx: ctx, state: state, to: Target{Index: to.Index}}
	if err = replay.replayFrom(&tail, applied); replay.unreadable && IsLost(err) && !errors.Is(err, ErrGap) {
		return fileError(folder, ErrGap, "%v", err)
	}
	return cmp.Or(err, missingEnd)
}

// IsLost reports whether err means that a part of a backup is missing or damaged. After other errors, such as an outage or a
// missing key, the backup may still be complete.
func IsLost(err error) bool {
	kinds := []error{ErrGap, ErrMissing, ErrTruncated, ErrAltered, ErrOtherCluster, ErrNoSnapshot, blobs.ErrCorrupt}
	return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}
