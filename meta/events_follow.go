package meta

import (
	"bytes"
	"fmt"
	"math"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Followers reads what the state knows of those who follow its events. It is valid as long as its View.
type Followers struct{ v *View }

// Followers answers that part of the View.
func (v *View) Followers() Followers { return Followers{v} }

// Possible says whether the cluster's version has cursors.
func (f Followers) Possible() bool { return f.v.system.GetVersion() >= versionOfAccess }

// Cursor answers how far a follower has come; node is empty for a duty.
func (f Followers) Cursor(node, name string) (at EventCursor, found bool, err error) {
	row := &metav1.Cursor{}
	found = f.v.read(cursorKey(node, name), row)
	return placeOf(row), found, f.v.err
}

// Slowest answers the lowest cursor; without any, one beyond all events.
func (f Followers) Slowest() (EventCursor, error) {
	slowest := EventCursor{Index: math.MaxUint64}
	f.v.scan(oneRow(nil, rangeCursor), nil, func(k, value []byte) bool {
		if row := (&metav1.Cursor{}); f.v.decode(k, value, row) && placeOf(row).Compare(slowest) < 0 {
			slowest = placeOf(row)
		}
		return f.v.err == nil
	})
	return slowest, f.v.err
}

// Trimmed answers the place and the wall time of the last event that was trimmed; zero if none was since version 5.
func (f Followers) Trimmed() (last EventCursor, wallTime int64, err error) {
	row := &metav1.Cursor{}
	f.v.read(oneRow(nil, rangeTrimmed), row)
	return placeOf(row), row.GetWallTime(), f.v.err
}

func placeOf(c *metav1.Cursor) EventCursor { return EventCursor{c.GetIndex(), c.GetN()} }

func cursorKey(node, name string) []byte { return addName(nameKey(nil, rangeCursor, node), name) }

// moveCursor ignores a step back, which is a deposed leader's.
func (t *change) moveCursor(c *metav1.MoveCursor) (*metav1.Result, error) {
	if err := checkName(metav1.Noun_NOUN_CURSOR, "name of the event consumer", c.GetName()); err != nil {
		return nil, err
	}
	if node := c.GetNodeId(); node != "" && !t.has(nameKey(nil, rangeNode, node)) {
		return nil, unknown(metav1.Noun_NOUN_NODE, "node %s: is not in the address book", clip(node))
	}
	if c.GetIndex() >= t.index {
		return nil, invalid(metav1.Noun_NOUN_CURSOR, "cursor: got index %d, expected one below %d", c.GetIndex(), t.index)
	}
	key, old, next := cursorKey(c.GetNodeId(), c.GetName()), &metav1.Cursor{}, &metav1.Cursor{Index: c.GetIndex(), N: c.GetN()}
	if c.GetForget() {
		t.del(key)
	} else if !t.read(key, old) || placeOf(next).Compare(placeOf(old)) > 0 {
		t.put(key, next)
	}
	return nil, nil
}

func (t *change) forgetCursors(node string) {
	var keys [][]byte
	t.scan(nameKey(nil, rangeCursor, node), nil, func(k, _ []byte) bool {
		keys = append(keys, bytes.Clone(k))
		return true
	})
	for _, k := range keys {
		t.del(k)
	}
}

const (
	day = 24 * hour
	// The audit trail is kept for auditDefault unless a command says otherwise.
	auditDefault, auditMost = 180 * day, 3660 * day
	// auditNotice is how long a shorter retention waits: a mistake can be undone, and nobody wipes out what they just did.
	auditNotice = 7 * day
)

// AuditRetention answers what was set for the audit trail, and for how many nanoseconds it must be kept now.
func (f Followers) AuditRetention() (set *metav1.AuditRetention, inForce int64, err error) {
	set, inForce = f.v.auditRetention(f.v.ClusterTime())
	return set, inForce, f.v.err
}

func (r *rows) auditRetention(now int64) (row *metav1.AuditRetention, inForce int64) {
	row = &metav1.AuditRetention{}
	if !r.read(oneRow(nil, rangeAuditRetention), row) {
		row.Keep = auditDefault
	}
	if now < row.GetSet().GetClusterTime()+auditNotice {
		return row, max(row.GetKeep(), row.GetFormer())
	}
	return row, row.GetKeep()
}

func (t *change) keepAudit(c *metav1.KeepAudit) (*metav1.Result, error) {
	keep := c.GetKeep()
	if keep < day || keep > auditMost || keep%day != 0 {
		return nil, invalid(metav1.Noun_NOUN_SIZE, "retention of the audit log: got %d hours, expected 1 to %d whole days", keep/hour, auditMost/day)
	}
	if old, inForce := t.auditRetention(t.clock); keep != old.GetKeep() {
		t.put(oneRow(nil, rangeAuditRetention), &metav1.AuditRetention{Keep: keep, Former: inForce, Set: t.stamp()})
		t.event(&metav1.Event{Action: metav1.Action_ACTION_KEEP_AUDIT, Subject: fmt.Sprintf("from %d to %d days", old.GetKeep()/day, keep/day)})
	}
	return nil, nil
}
