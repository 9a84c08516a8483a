package meta

import (
	"cmp"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeEvent          byte = 0x21 // u64 index, u32 n -> Event
	rangeCursor         byte = 0x35 // name node or none, name consumer -> Cursor
	rangeTrimmed        byte = 0x36 // (single row) -> Cursor
	rangeAuditRetention byte = 0x37 // (single row) -> AuditRetention
)

// eventFeature declares the commands, key ranges and events of events and their consumers.
var eventFeature = feature{
	commands: []commandSpec{
		command(version1, nodesOnly, (*txn).trimEvents, idempotent),
		command(version5, nodesOnly, (*txn).moveCursor),
		command(version5, adminOfAll, (*txn).keepAudit),
	},
	ranges: []keyRange{
		{rangeEvent, "event", restoreRewrite},
		{rangeCursor, "cursor", restoreRewrite}, // the cursors of the old nodes are dropped
		{rangeTrimmed, "trimmed", restoreKeep},
		{rangeAuditRetention, "audit retention", restoreNewest},
	},
	actions: actionNames{metav1.Action_ACTION_KEEP_AUDIT: "audit.keep"},
}

// maxStep limits the rows that one command of a leader job may change, so that it does not delay other commands for long.
// It also limits the lists in a command, and several scans.
const maxStep = 1000

// event appends e to the event log, which feeds the audit log and event consumers. It fills in the time and, from the
// envelope, the actor.
func (t *change) event(e *metav1.Event) {
	e.ClusterTime, e.WallTime = t.clock, t.wall
	e.Actor, e.Method = t.env.GetActor().GetName(), t.env.GetActor().GetMethod()
	e.ClientAddress, e.RequestId, e.NodeId = t.env.GetClientAddress(), t.env.GetRequestId(), t.env.GetNodeId()
	e.Subject = cmp.Or(e.GetSubject(), t.eventSubject())
	if t.rights.Subject() != "" {
		e.Credential, e.Rule = cmp.Or(t.env.GetActor().GetSecret(), t.env.GetActor().GetTrust()), t.grantingRule(e)
	}
	if t.system.GetVersion() >= version10 {
		e.Workload = t.env.GetActor().GetWorkload()
	}
	t.addContentDetails(e)
	t.put(positionKey(t.key[:0], rangeEvent, t.index, t.events), e)
	t.events++
	t.noteRevocation(isRevocation(e.GetAction()))
}

// grantingRule returns the name of the access rule that allows the actor to cause an event. It is empty for actions that
// any user may perform on their own objects.
func (t *change) grantingRule(e *metav1.Event) string {
	access := policy.Access{Repository: cmp.Or(e.GetRepository(), policy.Everything), Verb: policy.Administer}
	switch e.GetAction() {
	case metav1.Action_ACTION_PUSH_MANIFEST, metav1.Action_ACTION_PUT_TAG, metav1.Action_ACTION_PUSH_BLOB, metav1.Action_ACTION_MOUNT_BLOB,
		metav1.Action_ACTION_CREATE_REPOSITORY:
		access.Verb = policy.Push
	case metav1.Action_ACTION_DELETE_MANIFEST, metav1.Action_ACTION_DELETE_TAG, metav1.Action_ACTION_DELETE_BLOB:
		access.Verb = policy.Delete
	case metav1.Action_ACTION_PIN, metav1.Action_ACTION_UNPIN:
		access.Verb = policy.Pin
	}
	rule, _ := t.rights.Grant(access, e.GetTag())
	return rule
}

// trimEvents deletes a limited number of the oldest events.
func (t *change) trimEvents(c *metav1.TrimEvents) (*metav1.Result, error) {
	n, err := checkLimit(c.GetLimit())
	if err != nil {
		return nil, err
	}
	low, high := prefixKey(nil, rangeEvent), indexKey(nil, rangeEvent, c.GetBefore())
	var keys [][]byte
	more := false
	t.scanRange(low, high, func(k, _ []byte) bool {
		more = len(keys) >= n
		if !more {
			keys = append(keys, append([]byte(nil), k...))
		}
		return !more
	})
	if last := (&metav1.Event{}); len(keys) > 0 && t.system.GetVersion() >= version5 && t.read(keys[len(keys)-1], last) {
		index, n := cutPosition(keys[len(keys)-1][1:])
		t.put(prefixKey(nil, rangeTrimmed), &metav1.Cursor{Index: index, N: n, WallTime: last.GetWallTime()})
	}
	for _, k := range keys {
		t.del(k)
	}
	return countResult(int64(len(keys)), more), nil
}

// checkLimit validates the row limit of a command.
func checkLimit(limit int32) (int, error) {
	if limit < 1 || limit > maxStep {
		return 0, invalid(metav1.Noun_NOUN_SIZE, "limit: got %d, expected 1 to %d", limit, maxStep)
	}
	return int(limit), nil
}

// checkLength rejects a list in a command that has more than maxStep elements.
func checkLength(field string, n int) error {
	if n > maxStep {
		return tooLarge(metav1.Noun_NOUN_SIZE, "%s: got %d, at most %d are accepted", field, n, maxStep)
	}
	return nil
}

// EventCursor is the position of an event: its log index and its number within that entry.
type EventCursor struct {
	Index uint64
	N     uint32
}

// Compare orders positions as they occur in the log.
func (c EventCursor) Compare(other EventCursor) int {
	return cmp.Or(cmp.Compare(c.Index, other.Index), cmp.Compare(c.N, other.N))
}

// EventItem is an event with its position.
type EventItem struct {
	EventCursor
	*metav1.Event
}

// Events lists at most n events after a position, oldest first. The zero cursor is before the first event.
func (v *View) Events(after EventCursor, n int) (rows []EventItem, more bool, err error) {
	var low []byte
	if after != (EventCursor{}) {
		low = positionKey(nil, rangeEvent, after.Index, after.N)
	}
	return list(&v.rows, prefixKey(v.key[:0], rangeEvent), low, n, func(rest, value []byte) (EventItem, bool) {
		it := EventItem{Event: &metav1.Event{}}
		it.Index, it.N = cutPosition(rest)
		return it, v.decode(rest, value, it.Event)
	})
}
