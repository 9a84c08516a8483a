package mirror

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A cursor that has only skipped events is stored after reportAfter events, or after reportInterval if there were fewer.
// Trimming of the event log waits for the stored cursor, but needs no more frequent updates. A skipped deletion is stored
// at once, because an updated rule starts at the stored cursor and could replicate it.
const reportAfter, reportInterval = 1000, time.Hour

// progress is the part of a queue that is stored, including the changes since the last commit.
type progress struct {
	state    *metav1.MirrorProgress
	setbacks map[taskKey]*metav1.Setback
	// uncommitted holds the keys whose setback was added, changed or removed.
	uncommitted map[taskKey]bool
	// changed means that a task has ended. owedChanged means that state.Owed overrides the stored value, which the state
	// machine also changes.
	changed, owedChanged bool
	committedAt          time.Time
}

// readSetbacks reloads the setbacks, because the state machine limits their number and a user can clear them.
func (q *queue) readSetbacks(v *meta.View, row *metav1.Mirror) error {
	all, err := v.Mirrors().Setbacks(row.GetName())
	if err != nil {
		return err
	}
	previous := q.setbacks
	q.setbacks = make(map[taskKey]*metav1.Setback, len(all))
	for _, s := range all {
		q.setbacks[keyOf(s.GetTask())] = s
	}
	for key := range q.uncommitted {
		q.setbacks[key] = previous[key]
		if previous[key] == nil {
			delete(q.setbacks, key)
		}
	}
	for key, e := range q.entries {
		if e.isReady(laneRetries) && q.setbacks[key] == nil {
			e.wanted = nil
			delete(q.entries, key)
		}
	}
	if !q.owedChanged {
		q.state.Owed = row.GetProgress().GetOwed()
	}
	q.forgetQuotas()
	return nil
}

// requestDueRetries queues the setbacks that are due, the longest due first.
func (q *queue) requestDueRetries(now time.Time) {
	var due []*metav1.Setback
	for key, s := range q.setbacks {
		if s.GetNext() <= now.UnixNano() && q.entries[key] == nil {
			due = append(due, s)
		}
	}
	slices.SortFunc(due, func(a, b *metav1.Setback) int {
		return cmp.Or(cmp.Compare(a.GetNext(), b.GetNext()), cmp.Compare(a.GetTries(), b.GetTries()))
	})
	for _, s := range due {
		q.request(demand{task: s.GetTask(), lane: laneRetries})
	}
}

func (q *queue) recordSuccess(a *attempt, n *metav1.MirrorCount) {
	q.outage.backoffs = 0
	if a.key.reference == "" { // the repository's tags can be listed again, so a run is needed
		q.state.Owed, q.owedChanged = time.Now().UnixNano(), true
	}
	if q.setbacks[a.key] != nil {
		delete(q.setbacks, a.key)
		q.uncommitted[a.key] = true
	}
	if !q.quotas.succeeded(a, n) {
		return
	}
	for key, s := range q.setbacks {
		if q.entries[key] == nil && q.projectOf(key) == a.project {
			q.request(demand{task: s.GetTask(), lane: laneRetries})
		}
	}
}

// recordFailure turns a task into a setback (MIRROR-2).
func (q *queue) recordFailure(a *attempt, err error) {
	now, previous := time.Now(), q.setbacks[a.key]
	s := &metav1.Setback{
		Task:   a.task,
		Reason: errorText(err),
		Since:  cmp.Or(previous.GetSince(), now.UnixNano()),
		Tries:  previous.GetTries(),
		Tried:  now.UnixNano(),
	}
	q.setbacks[a.key], q.uncommitted[a.key] = s, true
	if errors.Is(err, errProjectFull) {
		s.Next = q.quotas.nextProbe(a.project).UnixNano()
		return
	}
	if isTargetFull(err) {
		q.quotas.failed(a.project, err)
	}
	s.Next = now.UnixNano()
	if !a.signed {
		s.Next += int64(backoffFor(err).Delay(int(s.GetTries())))
	}
	q.m.failures.Add(1)
	s.Tries++
	if s.GetTries() == 1 {
		q.m.cfg.Log.Warn("a replication rule skipped a tag and will retry it later",
			"mirror", q.row.GetName(), "repository", a.key.repository, "reference", a.key.reference, "error", err)
	}
}

func (q *queue) addCounts(a *attempt, n *metav1.MirrorCount) {
	q.state.Count = sum(q.state.GetCount(), n)
	if a.run != nil && a.run == q.run {
		q.state.Running.Count = sum(q.state.GetRunning().GetCount(), n)
	}
	if changed := n.GetCopied() + n.GetDeleted(); changed > 0 {
		q.state.Changed = time.Now().UnixNano()
		q.m.copied.Add(uint64(changed))
	}
}

func sum(a, b *metav1.MirrorCount) *metav1.MirrorCount {
	return &metav1.MirrorCount{
		Same: a.GetSame() + b.GetSame(), Copied: a.GetCopied() + b.GetCopied(), Deleted: a.GetDeleted() + b.GetDeleted(),
		Kept: a.GetKept() + b.GetKept(), Failed: a.GetFailed() + b.GetFailed(), Bytes: a.GetBytes() + b.GetBytes(),
	}
}

// commit stores the progress if it has changed. The cursor and the run stop before the first task that has neither
// succeeded nor become a setback (MIRROR-1).
func (q *queue) commit(ctx context.Context) error {
	q.updateFailure()
	q.updateRunPosition()
	skipped := q.row.GetRule().GetEvents() &&
		(q.feed.read >= reportAfter || (q.feed.read > 0 && time.Since(q.committedAt) >= reportInterval))
	if !q.changed && !skipped && !q.feed.skippedDeletion && proto.Equal(q.state, cmp.Or(q.row.GetProgress(), &metav1.MirrorProgress{})) {
		return nil
	}
	c := &metav1.AdvanceMirror{Name: q.row.GetName(), Revision: q.row.GetRevision(), Progress: proto.CloneOf(q.state)}
	if q.row.GetRule().GetEvents() {
		at := q.feed.cursor
		for _, e := range q.entries {
			for d := range e.demands {
				if d.event && d.cursor.Compare(at) < 0 {
					at = d.cursor
				}
			}
		}
		c.Cursor = &metav1.Cursor{Index: at.Index, N: at.N}
	}
	for key := range q.uncommitted {
		if s := q.setbacks[key]; s != nil {
			c.Setbacks = append(c.Setbacks, s)
		} else {
			c.Done = append(c.Done, &metav1.MirrorTask{Repository: key.repository, Reference: key.reference})
		}
	}
	switch err := q.m.advance(ctx, c); {
	case meta.NounOf(err) == metav1.Noun_NOUN_MIRROR: // a user has changed the mirror, which the next read shows
		return nil
	case err != nil:
		return err
	}
	clear(q.uncommitted)
	q.changed, q.owedChanged, q.committedAt = false, false, time.Now()
	q.feed.read, q.feed.skippedDeletion = 0, false
	return nil
}
