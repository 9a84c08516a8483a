package meta

import (
	"slices"
	"strconv"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeCollection byte = 0x23 // (single row) -> Collection
	rangeCycle      byte = 0x24 // u64 index -> Cycle: the history
	rangeDeparted   byte = 0x26 // name repository, digest subject -> Departed
)

// gcFeature declares the commands, key ranges and events of garbage collection.
var gcFeature = feature{
	commands: []commandSpec{
		command(version3, adminOfAll, withContents(cycles.requestCycle)),
		command(version3, nodesOnly, withContents(cycles.beginCycle)),
		command(version3, nodesOnly, withContents(cycles.advanceCycle)),
		command(version3, nodesOnly, withContents(cycles.condemnBlobs)),
		command(version3, nodesOnly, withContents(cycles.forgetKeys)),
		command(version3, nodesOnly, (*txn).deleteUntagged, ignoresFreeze, endsAsCollected),
		command(version4, nodesOnly, withContents(cycles.linkManifests), idempotent),
	},
	ranges: []keyRange{
		{rangeCollection, "collection", restoreDrop},
		{rangeCycle, "cycle", restoreDrop},
		{rangeDeparted, "departed", restoreRewrite},
	},
	actions: actionNames{
		metav1.Action_ACTION_REQUEST_CYCLE: "gc.request",
		metav1.Action_ACTION_END_CYCLE:     "gc.end",
	},
}

// The progress of garbage collection is stored in one row, from which any leader can continue (CLUSTER-3):
//
//	              request                     begin, by request
//	(nothing) ────────────► requested ──────────────────────────► running ── advance, with an outcome ──► history
//	    └────────────────────── begin, by schedule ──────────────────▲ └┘ advance: a later phase, another cursor
//
// A cycle that is requested while another runs waits for it. The row only records progress: CondemnBlobs, DeleteUntagged
// and ForgetKeys each decide for themselves what may be deleted.

// Limits of garbage collection rows.
const (
	// cyclesKept limits the history of cycles.
	cyclesKept          = 100
	maxCursor           = 2 << 10
	maxCycleError       = 500
	maxEpochsPerRequest = 100
	// maxForgottenEpochs limits the epochs to delete over all requests.
	maxForgottenEpochs = 1000
)

// cycles implements the commands of garbage collection.
type cycles struct{ tx *contents }

// collection returns the garbage collection row, or an empty row if there is none.
func (r *rows) collection() *metav1.Collection {
	row := &metav1.Collection{}
	r.read(prefixKey(r.key[:0], rangeCollection), row)
	return row
}

func (t cycles) putCollection(row *metav1.Collection) { t.tx.put(prefixKey(nil, rangeCollection), row) }

// requestCycle requests a cycle. It is merged with a request that is already waiting.
func (t cycles) requestCycle(c *metav1.RequestCycle) (*metav1.Result, error) {
	row := t.tx.collection()
	request := row.GetRequested()
	if request == nil {
		request = &metav1.CycleRequest{First: t.tx.stamp()}
	}
	request.Last = t.tx.stamp()
	for _, epoch := range c.GetForgetEpochs() {
		if !isEpoch(epoch) || epoch == t.tx.system.GetEpoch() {
			return nil, invalid(metav1.Noun_NOUN_CYCLE,
				"epoch to delete: got %q, expected 1 to 32 lowercase letters and digits, and not this cluster's own", clip(epoch))
		}
		request.ForgetEpochs = append(request.ForgetEpochs, epoch)
	}
	slices.Sort(request.ForgetEpochs)
	request.ForgetEpochs = slices.Compact(request.ForgetEpochs)
	if n := len(request.GetForgetEpochs()); n > maxEpochsPerRequest {
		return nil, tooLarge(metav1.Noun_NOUN_CYCLE, "epochs to delete: got %d, at most %d are accepted", n, maxEpochsPerRequest)
	}
	row.Requested = request
	event := &metav1.Event{Action: metav1.Action_ACTION_REQUEST_CYCLE}
	if c.GetDeleteLeftovers() {
		event.Subject = "delete leftovers"
		row.LeftoversReleased = t.tx.stamp()
	}
	row.Forgotten = append(row.Forgotten, c.GetForgetEpochs()...)
	slices.Sort(row.Forgotten)
	row.Forgotten = slices.Compact(row.Forgotten)
	if n := len(row.Forgotten); n > maxForgottenEpochs {
		return nil, tooLarge(metav1.Noun_NOUN_CYCLE, "deleted epochs: got %d in total, at most %d are recorded", n, maxForgottenEpochs)
	}
	if t.tx.system.GetVersion() >= version12 {
		row.Expiring = append(row.Expiring, c.GetForgetEpochs()...)
		slices.Sort(row.Expiring)
		row.Expiring = slices.Compact(row.Expiring)
	}
	t.putCollection(row)
	t.tx.event(event)
	return nil, nil
}

// beginCycle starts a cycle. The log index is its ID.
func (t cycles) beginCycle(c *metav1.BeginCycle) (*metav1.Result, error) {
	row := t.tx.collection()
	if run := row.GetRunning(); run != nil {
		return nil, conflict(metav1.Noun_NOUN_CYCLE, "cycle: %d is already running", run.GetBegun().GetIndex())
	}
	if t.tx.has(indexKey(nil, rangeCycle, t.tx.index)) {
		return nil, conflict(metav1.Noun_NOUN_CYCLE, "cycle: another cycle began and ended at the same log index; try again")
	}
	run := &metav1.Cycle{
		Begun: t.tx.stamp(), Trigger: c.GetTrigger(), Untagged: c.GetUntagged(), Phase: metav1.CyclePhase_CYCLE_PHASE_UNTAGGED,
		Count: &metav1.CycleCount{}, Kept: &metav1.CycleKept{}, Revision: t.tx.index,
	}
	switch c.GetTrigger() {
	case metav1.CycleTrigger_CYCLE_TRIGGER_SCHEDULE:
	case metav1.CycleTrigger_CYCLE_TRIGGER_REQUEST:
		if row.GetRequested() == nil {
			return nil, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_CYCLE, "cycle: no cycle is requested")
		}
		run.Request, run.ForgetEpochs = row.GetRequested(), row.GetRequested().GetForgetEpochs()
		row.Requested = nil
	default:
		return nil, invalid(metav1.Noun_NOUN_CYCLE, "cycle: got trigger %d, expected schedule or request", c.GetTrigger())
	}
	row.Running = run
	t.putCollection(row)
	return nil, nil
}

// runningCycle returns the garbage collection row if the given cycle is running. Otherwise it returns KIND_CONFLICT,
// which means that the sender is a deposed leader.
func (t cycles) runningCycle(cycle uint64) (*metav1.Collection, error) {
	row := t.tx.collection()
	if run := row.GetRunning(); run == nil || run.GetBegun().GetIndex() != cycle {
		return nil, conflict(metav1.Noun_NOUN_CYCLE, "cycle %d: is not running", cycle)
	}
	return row, nil
}

// advanceCycle records the progress or the end of a cycle.
func (t cycles) advanceCycle(c *metav1.AdvanceCycle) (*metav1.Result, error) {
	row, err := t.runningCycle(c.GetCycle())
	if err != nil {
		return nil, err
	}
	run := row.GetRunning()
	if err := checkAdvance(run, c); err != nil {
		return nil, err
	}
	if p := c.GetPhase(); p != metav1.CyclePhase_CYCLE_PHASE_UNSPECIFIED {
		run.Phase = p
	}
	run.Revision = t.tx.index
	run.Cursor = c.GetCursor()
	addCount(run.GetCount(), c.GetCount())
	if k := c.GetKept(); k != nil {
		run.Kept = k
	}
	if s := c.GetTrouble(); s != "" {
		run.Trouble = s
	}
	if c.GetOutcome() != metav1.CycleOutcome_CYCLE_OUTCOME_UNSPECIFIED {
		run.Outcome, run.Ended, run.Cursor = c.GetOutcome(), t.tx.stamp(), nil
		t.archiveCycle(row, run)
		row.Running = nil
		if t.tx.system.GetVersion() >= version10 {
			row.LastEnded = t.tx.index
		}
	}
	t.putCollection(row)
	return nil, nil
}

func checkAdvance(run *metav1.Cycle, c *metav1.AdvanceCycle) error {
	if r := c.GetRevision(); r != 0 && r != run.GetRevision() {
		return conflict(metav1.Noun_NOUN_CYCLE,
			"cycle %d: changed concurrently: expected revision %d, it is %d", c.GetCycle(), r, run.GetRevision())
	}
	if p := c.GetPhase(); p != metav1.CyclePhase_CYCLE_PHASE_UNSPECIFIED &&
		(p < run.GetPhase() || p > metav1.CyclePhase_CYCLE_PHASE_ORPHANS) {
		return invalid(metav1.Noun_NOUN_CYCLE, "cycle %d: got phase %d, it is in %d, and %d is the last",
			c.GetCycle(), p, run.GetPhase(), metav1.CyclePhase_CYCLE_PHASE_ORPHANS)
	}
	if n := len(c.GetCursor()); n > maxCursor {
		return tooLarge(metav1.Noun_NOUN_CYCLE, "cycle %d: cursor: got %d bytes, at most %d are accepted", c.GetCycle(), n, maxCursor)
	}
	if n := len(c.GetTrouble()); n > maxCycleError {
		return tooLarge(metav1.Noun_NOUN_CYCLE, "cycle %d: trouble: got %d bytes, at most %d are accepted", c.GetCycle(), n, maxCycleError)
	}
	if o := c.GetOutcome(); o < 0 || o > metav1.CycleOutcome_CYCLE_OUTCOME_TROUBLED {
		return invalid(metav1.Noun_NOUN_CYCLE, "cycle %d: got outcome %d, expected done or troubled", c.GetCycle(), o)
	}
	n, k := c.GetCount(), c.GetKept()
	if min(n.GetMarked(), n.GetUntaggedManifests(), n.GetCondemnedBlobs(), n.GetCondemnedBytes(), n.GetDeletedKeys(), n.GetDeletedBytes(),
		n.GetOrphanKeys(), n.GetOrphanBytes(), n.GetAbortedMultiparts(), n.GetFailed(), n.GetLeftoverKeys(), n.GetLeftoverBytes(),
		k.GetKeys(), k.GetBytes(), k.GetForBackup(), k.GetForDelay(), k.GetForMark()) < 0 {
		return invalid(metav1.Noun_NOUN_CYCLE, "cycle %d: got a count below 0", c.GetCycle())
	}
	return nil
}

// countInCycle adds a command's work to the running cycle. Counting in the command itself makes the count exact even if
// the leader fails before it next records its progress.
func (t cycles) countInCycle(row *metav1.Collection, n *metav1.CycleCount) {
	addCount(row.GetRunning().GetCount(), n)
	t.putCollection(row)
}

func addCount(sum, n *metav1.CycleCount) {
	sum.Marked += n.GetMarked()
	sum.UntaggedManifests += n.GetUntaggedManifests()
	sum.CondemnedBlobs += n.GetCondemnedBlobs()
	sum.CondemnedBytes += n.GetCondemnedBytes()
	sum.DeletedKeys += n.GetDeletedKeys()
	sum.DeletedBytes += n.GetDeletedBytes()
	sum.OrphanKeys += n.GetOrphanKeys()
	sum.OrphanBytes += n.GetOrphanBytes()
	sum.AbortedMultiparts += n.GetAbortedMultiparts()
	sum.Failed += n.GetFailed()
	sum.LeftoverKeys += n.GetLeftoverKeys()
	sum.LeftoverBytes += n.GetLeftoverBytes()
}

// archiveCycle adds an ended cycle to the history and deletes the oldest one beyond cyclesKept.
func (t cycles) archiveCycle(row *metav1.Collection, run *metav1.Cycle) {
	id := run.GetBegun().GetIndex()
	t.tx.put(indexKey(nil, rangeCycle, id), run)
	row.Kept++
	prefix := prefixKey(nil, rangeCycle)
	if row.GetKept() > cyclesKept {
		t.tx.del(t.tx.first(prefix, prefixEnd(prefix)))
		row.Kept--
	}
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_END_CYCLE, Subject: strconv.FormatUint(id, 10)})
}

// Collection returns the requested and the running garbage collection cycle.
func (v *View) Collection() (*metav1.Collection, error) {
	row := v.collection()
	return row, v.err
}

// Cycles returns at most n completed garbage collection cycles, newest first.
func (v *View) Cycles(n int) ([]*metav1.Cycle, error) {
	all, _, err := list(&v.rows, prefixKey(nil, rangeCycle), nil, cyclesKept, func(rest, value []byte) (*metav1.Cycle, bool) {
		row := &metav1.Cycle{}
		return row, v.decode(rest, value, row)
	})
	slices.Reverse(all)
	return all[:min(len(all), max(n, 0))], err
}
