package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
)

// Follow applies the log between two positions of a Copier to a state that is at from.Index, with the checks of Load. If
// from.Segment is set, it lists only later segments. After ErrAltered, the state must be discarded. After other errors, the
// call may be repeated.
func (l *Log) Follow(ctx context.Context, state *meta.State, from, to CopyPosition) error {
	applied, _ := state.Applied() // It is below from.Index if the last entries were internal to Raft.
	if applied = max(applied, from.Index); applied >= to.Index {
		return nil
	}
	tail := *l
	tail.after = from.Segment
	segments, err := tail.Segments(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(segments, func(s Listed) bool { return s.Last >= to.Index }) {
		return fmt.Errorf("index %d %w: the last log segments are missing", to.Index, ErrUnreached)
	}
	return (&loader{ctx: ctx, state: state, to: Target{Index: to.Index}}).replayFrom(&tail, applied)
}
