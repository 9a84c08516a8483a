package audit

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/follow"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// cursor returns the position of the last event in the changes stream. The event consumer resumes there, so no event is
// written twice (AUDIT-1).
func (t *Trail) cursor() meta.EventCursor { return positionOf(decode(t.journals[changes].Last())) }

// writeChanges appends a batch of events to the changes stream and syncs it.
func (t *Trail) writeChanges(ctx context.Context, b follow.Batch) error {
	entries := make([]journal.Entry, 0, len(b.Events)+1)
	if m := b.Missed; m != nil {
		r := t.newNote(actionGap,
			"the changes after revision %d, up to %d of %s, were trimmed before this node saw them; other nodes may have them",
			m.After.Index, m.Through.Index, m.Until.UTC().Format(time.RFC3339))
		if m.After == (meta.EventCursor{}) {
			r = t.newNote(actionStart, "this node's changes begin after revision %d; older nodes and the backups may have those before",
				m.Through.Index)
		}
		r.Timestamp, r.Revision, r.Step = timestamppb.New(m.Until), m.Through.Index, uint64(m.Through.N)
		entries = append(entries, t.cfg.Format.entry(r))
	}
	for _, e := range b.Events {
		if e.GetAction() == metav1.Action_ACTION_RESTORE_CLUSTER && e.GetNodeId() == t.cfg.NodeID {
			if err := t.noteRestore(ctx); err != nil {
				return err
			}
		}
		entries = append(entries, t.cfg.Format.entry(recordOf(e)))
	}
	t.changesMu.Lock()
	defer t.changesMu.Unlock()
	if _, err := t.append(changes, entries...); err != nil {
		return err
	}
	return t.journals[changes].Sync()
}

// newNote returns a record about the audit log itself.
func (t *Trail) newNote(action, format string, args ...any) *Record {
	return &Record{Timestamp: timestamppb.Now(), Action: action, Outcome: accepted, User: noteUser, Method: "system", Node: t.cfg.NodeID,
		Reason: fmt.Sprintf(format, args...)}
}

// writeNote appends a note to the stream that it concerns, and syncs that stream.
func (t *Trail) writeNote(stream string, r *Record) error {
	if stream == changes {
		t.changesMu.Lock()
		defer t.changesMu.Unlock()
		at := t.cursor()
		r.Revision, r.Step = at.Index, uint64(at.N)
	}
	if _, err := t.append(stream, t.cfg.Format.entry(r)); err != nil {
		return err
	}
	return t.journals[stream].Sync()
}
