package audit

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/follow"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
)

// cursor is the place of the last change that was written (AUDIT-1).
func (t *Trail) cursor() meta.EventCursor { return placeOf(decode(t.folder[changes].Last())) }

// follow writes the changes of a batch.
func (t *Trail) follow(_ context.Context, b follow.Batch) error {
	entries := make([]journal.Entry, 0, len(b.Events)+1)
	if m := b.Missed; m != nil {
		r := t.note(actionGap, "the changes after revision %d, up to %d of %s, were trimmed before this node saw them; other nodes may have them",
			m.After.Index, m.Through.Index, m.Until.UTC().Format(time.RFC3339))
		if m.After == (meta.EventCursor{}) {
			r = t.note(actionStart, "this node's changes begin after revision %d; older nodes and the backups may have those before", m.Through.Index)
		}
		r.Timestamp, r.Revision, r.Step = timestamppb.New(m.Until), m.Through.Index, uint64(m.Through.N)
		entries = append(entries, t.cfg.Format.entry(r))
	}
	for _, e := range b.Events {
		entries = append(entries, t.cfg.Format.entry(recordOf(e)))
	}
	t.changing.Lock()
	defer t.changing.Unlock()
	if _, err := t.append(changes, entries...); err != nil {
		return err
	}
	return t.folder[changes].Sync()
}

// note is a record of the trail about itself.
func (t *Trail) note(action, format string, args ...any) *Record {
	return &Record{Timestamp: timestamppb.Now(), Action: action, Outcome: accepted, User: noteUser, Method: "system", Node: t.cfg.NodeID,
		Reason: fmt.Sprintf(format, args...)}
}

// writeNote makes a note durable in the stream that it is about.
func (t *Trail) writeNote(stream string, r *Record) error {
	if stream == changes {
		t.changing.Lock()
		defer t.changing.Unlock()
		at := t.cursor()
		r.Revision, r.Step = at.Index, uint64(at.N)
	}
	if _, err := t.append(stream, t.cfg.Format.entry(r)); err != nil {
		return err
	}
	return t.folder[stream].Sync()
}
