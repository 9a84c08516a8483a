package meta

import (
	"bytes"
	"fmt"
	"math"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Followers reads the positions of event consumers. It is valid until its View is closed.
type Followers struct{ v *View }

// Followers returns the event consumers of the view.
func (v *View) Followers() Followers { return Followers{v} }

// Possible reports whether the cluster version supports event consumers.
func (f Followers) Possible() bool { return f.v.system.GetVersion() >= version5 }

// Cursor returns the position of a consumer. node is empty for a leader job.
func (f Followers) Cursor(node, name string) (at EventCursor, found bool, err error) {
	row := &metav1.Cursor{}
	found = f.v.read(cursorKey(node, name), row)
	return positionOf(row), found, f.v.err
}

// Slowest returns the lowest position of any consumer, or a position after all events if there are no consumers.
func (f Followers) Slowest() (EventCursor, error) {
	slowest := EventCursor{Index: math.MaxUint64}
	f.v.scan(prefixKey(nil, rangeCursor), nil, func(k, value []byte) bool {
		if row := (&metav1.Cursor{}); f.v.decode(k, value, row) && positionOf(row).Compare(slowest) < 0 {
			slowest = positionOf(row)
		}
		return f.v.err == nil
	})
	return slowest, f.v.err
}

// Trimmed returns the position and wall time of the last trimmed event. They are zero if no event was trimmed since
// version 5.
func (f Followers) Trimmed() (last EventCursor, wallTime int64, err error) {
	row := &metav1.Cursor{}
	f.v.read(prefixKey(nil, rangeTrimmed), row)
	return positionOf(row), row.GetWallTime(), f.v.err
}

func positionOf(c *metav1.Cursor) EventCursor { return EventCursor{c.GetIndex(), c.GetN()} }

func cursorKey(node, name string) []byte { return addName(nameKey(nil, rangeCursor, node), name) }

// moveCursor advances or deletes a consumer's cursor. It ignores a move backward, which comes from a deposed leader.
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
	} else if !t.read(key, old) || positionOf(next).Compare(positionOf(old)) > 0 {
		t.put(key, next)
	}
	return nil, nil
}

func (t *change) deleteCursors(node string) {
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
	// The default and the maximum retention of the audit log.
	defaultAuditRetention, maxAuditRetention = 180 * day, 3660 * day
	// auditShortenDelay is how long a shorter retention takes to come into force, so that a mistake can be undone and
	// nobody can erase their recent actions.
	auditShortenDelay = 7 * day
)

// AuditRetention returns the configured retention of the audit log, and the retention in force now, in nanoseconds.
func (f Followers) AuditRetention() (set *metav1.AuditRetention, inForce int64, err error) {
	set, inForce = f.v.auditRetention(f.v.ClusterTime())
	return set, inForce, f.v.err
}

func (r *rows) auditRetention(now int64) (row *metav1.AuditRetention, inForce int64) {
	row = &metav1.AuditRetention{}
	if !r.read(prefixKey(nil, rangeAuditRetention), row) {
		row.Keep = defaultAuditRetention
	}
	if now < row.GetSet().GetClusterTime()+auditShortenDelay {
		return row, max(row.GetKeep(), row.GetFormer())
	}
	return row, row.GetKeep()
}

func (t *change) keepAudit(c *metav1.KeepAudit) (*metav1.Result, error) {
	keep := c.GetKeep()
	if keep < day || keep > maxAuditRetention || keep%day != 0 {
		return nil, invalid(metav1.Noun_NOUN_SIZE,
			"retention of the audit log: got %d hours, expected 1 to %d whole days", keep/hour, maxAuditRetention/day)
	}
	if old, inForce := t.auditRetention(t.clock); keep != old.GetKeep() {
		t.put(prefixKey(nil, rangeAuditRetention), &metav1.AuditRetention{Keep: keep, Former: inForce, Set: t.stamp()})
		subject := fmt.Sprintf("from %d to %d days", old.GetKeep()/day, keep/day)
		t.event(&metav1.Event{Action: metav1.Action_ACTION_KEEP_AUDIT, Subject: subject})
	}
	return nil, nil
}
