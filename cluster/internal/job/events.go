package job

import (
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// Gap is a range of events that were trimmed from the log before a consumer read them.
type Gap struct {
	// The range starts after After and includes Through.
	After, Through meta.EventCursor
	// Until is the time of the last trimmed event.
	Until time.Time
}

// SkipTrimmed advances cursor past the events that have been trimmed. It returns the skipped range, or nil if there is none.
func SkipTrimmed(v *meta.View, cursor *meta.EventCursor) (*Gap, error) {
	trimmed, until, err := v.Followers().Trimmed()
	if err != nil || trimmed.Compare(*cursor) <= 0 {
		return nil, err
	}
	gap := &Gap{After: *cursor, Through: trimmed, Until: time.Unix(0, until)}
	*cursor = trimmed
	return gap, nil
}

// ReadEvents passes the events after cursor to accept in log order, and advances cursor past each event that is accepted. It
// stops at the first event that accept rejects, or after maxPages pages of pageSize events, and reports whether events remain.
func ReadEvents(v *meta.View, cursor *meta.EventCursor, pageSize, maxPages int, accept func(meta.EventItem) bool) (more bool, err error) {
	for range maxPages {
		var events []meta.EventItem
		events, more, err = v.Events(*cursor, pageSize)
		for _, e := range events {
			if !accept(e) {
				return true, nil
			}
			*cursor = e.EventCursor
		}
		if err != nil || !more {
			return false, err
		}
	}
	return true, nil
}
