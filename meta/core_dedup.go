package meta

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeOrigin       byte = 0x09 // name node -> OriginRow
	rangeOriginResult byte = 0x0a // name node, name boot, u64 seq -> Result, without its message
)

// originFeature declares the commands and key ranges of the deduplication of retried commands.
var originFeature = feature{
	commands: []commandSpec{command(version1, nodesOnly, withChange(origins.registerOrigin), beforeInit)},
	ranges: []keyRange{
		{rangeOrigin, "origin", restoreDrop},
		{rangeOriginResult, "origin result", restoreDrop},
	},
}

// closedBootsKept is the number of a node's earlier boots that are remembered, so that a delayed copy of a registration
// cannot reopen one.
const closedBootsKept = 16

// origins deduplicates retried commands (META-5). A command's origin is the node, the boot of that node, and a sequence
// number.
type origins struct{ tx *change }

func (r *rows) origin(node string) *metav1.OriginRow {
	row := &metav1.OriginRow{}
	if !r.read(nameKey(r.key[:0], rangeOrigin, node), row) {
		return nil
	}
	return row
}

// registerOrigin registers a boot of a node and closes the previous boot, whose commands in flight then have no effect
// (META-5).
func (t origins) registerOrigin(c *metav1.RegisterOrigin) (*metav1.Result, error) {
	if err := checkName(metav1.Noun_NOUN_ORIGIN, "origin: node id", c.GetNodeId()); err != nil {
		return nil, err
	}
	if err := checkName(metav1.Noun_NOUN_ORIGIN, "origin: boot id", c.GetBootId()); err != nil {
		return nil, err
	}
	row := &metav1.OriginRow{BootId: c.GetBootId(), Registered: t.tx.index}
	if old := t.tx.origin(c.GetNodeId()); old != nil {
		if old.GetBootId() == c.GetBootId() {
			return nil, nil
		}
		row.Closed = old.GetClosed()
		for _, boot := range row.Closed {
			if boot == c.GetBootId() {
				return nil, conflict(metav1.Noun_NOUN_ORIGIN, "origin: boot %s of node %s is closed", clip(boot), clip(c.GetNodeId()))
			}
		}
		row.Closed = append(row.Closed, old.GetBootId())
		if n := len(row.Closed); n > closedBootsKept {
			row.Closed = row.Closed[n-closedBootsKept:]
		}
		t.tx.deleteResults(resultPrefix(nil, c.GetNodeId(), old.GetBootId()), nil)
	}
	t.tx.put(nameKey(t.tx.key[:0], rangeOrigin, c.GetNodeId()), row)
	return nil, nil
}

// checkDuplicate checks a command's origin before the command runs (META-5). If the command must not run, it returns a
// rejection or the result of the first execution. Otherwise it returns nil.
func (t origins) checkDuplicate(c *metav1.Command) *metav1.Result {
	o := t.tx.env.GetOrigin()
	if o == nil || c.GetRegisterOrigin() != nil {
		return nil
	}
	reject := func(e *Error) *metav1.Result {
		return &metav1.Result{Refusal: e.Proto(), Index: t.tx.index}
	}
	if o.GetSequence() == 0 || o.GetLowestOutstanding() > o.GetSequence() || hasNUL(o.GetNodeId()) || hasNUL(o.GetBootId()) {
		return reject(invalid(metav1.Noun_NOUN_ORIGIN,
			"origin: got sequence %d and lowest outstanding %d, expected 1 <= lowest <= sequence",
			o.GetSequence(), o.GetLowestOutstanding()))
	}
	row := t.tx.origin(o.GetNodeId())
	if row == nil || row.GetBootId() != o.GetBootId() {
		return reject(conflict(metav1.Noun_NOUN_ORIGIN,
			"origin: boot %s of node %s is not registered", clip(o.GetBootId()), clip(o.GetNodeId())))
	}
	if o.GetSequence() < row.GetLowest() {
		return reject(conflict(metav1.Noun_NOUN_ORIGIN,
			"origin: sequence %d is stale, the lowest outstanding is %d", o.GetSequence(), row.GetLowest()))
	}
	first := &metav1.Result{}
	if t.tx.read(resultKey(t.tx.key[:0], o.GetNodeId(), o.GetBootId(), o.GetSequence()), first) {
		if r := first.GetRefusal(); r != nil {
			r.Message = "this command was rejected when it first arrived"
		}
		return first
	}
	return nil
}

// storeResult stores a command's result for retries, and deletes the results that the origin has acknowledged (META-5).
func (t origins) storeResult(c *metav1.Command, result *metav1.Result) {
	o := t.tx.env.GetOrigin()
	if o == nil || c.GetRegisterOrigin() != nil {
		return
	}
	row := t.tx.origin(o.GetNodeId())
	if row == nil {
		// The command removed its own node.
		return
	}
	if low := o.GetLowestOutstanding(); low > row.GetLowest() {
		t.tx.deleteResults(resultKey(nil, o.GetNodeId(), o.GetBootId(), row.GetLowest()),
			resultKey(nil, o.GetNodeId(), o.GetBootId(), low))
		row.Lowest = low
		t.tx.put(nameKey(t.tx.key[:0], rangeOrigin, o.GetNodeId()), row)
	}
	if lookupCommand(c).has(idempotent) {
		return
	}
	kept := proto.CloneOf(result)
	if r := kept.GetRefusal(); r != nil {
		// Messages and their details may change between releases, but the state must not (META-7).
		r.Message, r.Detail = "", nil
	}
	t.tx.put(resultKey(t.tx.key[:0], o.GetNodeId(), o.GetBootId(), o.GetSequence()), kept)
}

// deleteResults deletes the stored results in [low, high), or those with the prefix low if high is nil.
func (t *change) deleteResults(low, high []byte) {
	if high == nil {
		high = prefixEnd(low)
	}
	var keys [][]byte
	t.scanRange(low, high, func(k, _ []byte) bool {
		keys = append(keys, append([]byte(nil), k...))
		return true
	})
	for _, k := range keys {
		t.buf.del(k)
	}
}
