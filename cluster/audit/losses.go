package audit

import (
	"bytes"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/journal"
)

// Few lines have one of these, and only those are decoded by who looks for notes and losses.
var noteMark, removalMark = []byte(noteUser), []byte(actionRemoveNode)

// aboutTheTrail decodes a line that is a note or may tell of a loss; nil for others.
func aboutTheTrail(stream string, line []byte) *Record {
	if (bytes.Contains(line, noteMark) || stream == changes && bytes.Contains(line, removalMark)) && journal.Intact(line) {
		return decode(line)
	}
	return nil
}

// lossOf says which records are lost for good according to one; empty if none are, or if that was said already.
func (r *Reading) lossOf(record *Record) string {
	at, gone := record.GetTimestamp().AsTime(), record.GetSubject()
	switch action := record.GetAction(); {
	case action == actionGap, action == actionDrop:
		return at.Format(time.RFC3339) + ": " + record.GetReason()
	case action != actionRemoveNode, r.byID == nil, r.partial, r.mourned[gone]:
		return ""
	}
	r.mourned[gone] = true
	lost := "its records of pulls and denied requests are not in the backups"
	if s := r.byID[gone]; s != nil {
		var until time.Time
		for _, p := range s.parts {
			if p.To.After(until) {
				until = p.To
			}
		}
		if !until.Before(at) {
			return ""
		}
		lost = "the backups have its audit log until " + until.Format(time.RFC3339)
	}
	return fmt.Sprintf("%s: node %.8s was removed, and %s", at.Format(time.RFC3339), gone, lost)
}
