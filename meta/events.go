package meta

import (
	"cmp"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeEvent          byte = 0x21 // u64 index, u32 n -> Event
	rangeCursor         byte = 0x35 // name node or none, name follower -> Cursor
	rangeTrimmed        byte = 0x36 // (single row) -> Cursor
	rangeAuditRetention byte = 0x37 // (single row) -> AuditRetention
)

// eventFeature declares the commands, key ranges and events of events and their consumers.
var eventFeature = feature{
	commands: []commandSpec{
		command(versionOfStart, nodesOnly, (*txn).trimEvents, idempotent),
		command(versionOfAccess, nodesOnly, (*txn).moveCursor),
		command(versionOfAccess, adminOfAll, (*txn).keepAudit),
	},
	ranges: []keyRange{
		{rangeEvent, "event", restoreRewrite},
		{rangeCursor, "cursor", restoreRewrite}, // the cursors of the old nodes are dropped
		{rangeTrimmed, "trimmed", restoreKeep},
		{rangeAuditRetention, "audit retention", restoreNewest},
	},
	actions: actionNames{metav1.Action_ACTION_KEEP_AUDIT: "audit.keep"},
}

// maxStep bounds the rows that one command of a duty may change, so that others do not wait long behind it.
const maxStep = 1000

// event writes one line of the audit log and the change feed; e says what
// happened, the envelope who asked.
func (t *change) event(e *metav1.Event) {
	e.ClusterTime, e.WallTime = t.clock, t.wall
	e.Actor, e.Method = t.env.GetActor().GetName(), t.env.GetActor().GetMethod()
	e.ClientAddress, e.RequestId, e.NodeId = t.env.GetClientAddress(), t.env.GetRequestId(), t.env.GetNodeId()
	e.Subject = cmp.Or(e.GetSubject(), t.purpose())
	if t.rights.Subject() != "" {
		e.Credential, e.Rule = cmp.Or(t.env.GetActor().GetSecret(), t.env.GetActor().GetTrust()), t.granting(e)
	}
	t.describe(e)
	t.put(placeKey(t.key[:0], rangeEvent, t.index, t.events), e)
	t.events++
}

// granting names the actor's rule that allows what an event says; none for what anybody may do to their own.
func (t *change) granting(e *metav1.Event) string {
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

// trimEvents forgets the oldest events, a bounded number at a time.
func (t *change) trimEvents(c *metav1.TrimEvents) (*metav1.Result, error) {
	n, err := step(c.GetLimit())
	if err != nil {
		return nil, err
	}
	low, high := oneRow(nil, rangeEvent), indexKey(nil, rangeEvent, c.GetBefore())
	var keys [][]byte
	more := false
	t.walk(low, high, func(k, _ []byte) bool {
		if more = len(keys) >= n; !more {
			keys = append(keys, append([]byte(nil), k...))
		}
		return !more
	})
	if last := (&metav1.Event{}); len(keys) > 0 && t.system.GetVersion() >= versionOfAccess && t.read(keys[len(keys)-1], last) {
		index, n := cutPlace(keys[len(keys)-1][1:])
		t.put(oneRow(nil, rangeTrimmed), &metav1.Cursor{Index: index, N: n, WallTime: last.GetWallTime()})
	}
	for _, k := range keys {
		t.del(k)
	}
	return counted(int64(len(keys)), more), nil
}

// step checks the limit of a bounded command.
func step(limit int32) (int, error) {
	if limit < 1 || limit > maxStep {
		return 0, invalid(metav1.Noun_NOUN_SIZE, "limit: got %d, expected 1 to %d", limit, maxStep)
	}
	return int(limit), nil
}

// bounded checks a list that a command carries.
func bounded(field string, n int) error {
	if n > maxStep {
		return tooLarge(metav1.Noun_NOUN_SIZE, "%s: got %d, at most %d are accepted", field, n, maxStep)
	}
	return nil
}

// EventCursor is an event's place in the log.
type EventCursor struct {
	Index uint64
	N     uint32
}

// Compare orders places as the log does.
func (c EventCursor) Compare(other EventCursor) int {
	return cmp.Or(cmp.Compare(c.Index, other.Index), cmp.Compare(c.N, other.N))
}

// EventItem is an event with its place.
type EventItem struct {
	EventCursor
	*metav1.Event
}

// Events lists events above (index, n), oldest first; the zero cursor is before the first.
func (v *View) Events(after EventCursor, n int) (rows []EventItem, more bool, err error) {
	var low []byte
	if after != (EventCursor{}) {
		low = placeKey(nil, rangeEvent, after.Index, after.N)
	}
	return list(&v.rows, oneRow(v.key[:0], rangeEvent), low, n, func(rest, value []byte) (EventItem, bool) {
		it := EventItem{Event: &metav1.Event{}}
		it.Index, it.N = cutPlace(rest)
		return it, v.decode(rest, value, it.Event)
	})
}
