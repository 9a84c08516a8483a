package audit

import (
	"bytes"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/journal"
)

// Only the few lines that contain one of these strings are decoded in the search for notes and losses.
var noteMark, removalMark = []byte(noteUser), []byte(actionRemoveNode)

// decodeNoteOrRemoval decodes a line that may be a note or the removal of a node. It returns nil for other lines.
func decodeNoteOrRemoval(stream string, line []byte) *Record {
	if (bytes.Contains(line, noteMark) || (stream == changes && bytes.Contains(line, removalMark))) && journal.Intact(line) {
		return decode(line)
	}
	return nil
}

// mayRecordLoss reports whether describeLoss can return a text for a record.
func mayRecordLoss(r *Record) bool {
	return r.GetAction() == actionGap || r.GetAction() == actionDrop || r.GetAction() == actionRemoveNode
}

// describeLoss describes the records that are permanently lost according to record. It returns "" if none are, or if the
// loss was already reported.
func (r *Reading) describeLoss(record *Record) string {
	at, nodeID := record.GetTimestamp().AsTime(), record.GetSubject()
	switch action := record.GetAction(); {
	case action == actionGap, action == actionDrop:
		return at.Format(time.RFC3339) + ": " + record.GetReason()
	case action != actionRemoveNode, r.byID == nil, r.partial, r.removalChecked[nodeID]:
		return ""
	}
	r.removalChecked[nodeID] = true
	lost := "its records of pulls and denied requests are not in the backups"
	if s := r.byID[nodeID]; s != nil {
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
	return fmt.Sprintf("%s: node %.8s was removed, and %s", at.Format(time.RFC3339), nodeID, lost)
}
