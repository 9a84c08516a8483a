package mirror

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A round in which at least failureThreshold tasks get errors from the remote, and nothing is copied, is followed by a
// backoff.
const failureThreshold = 8

type taskKey struct{ repository, reference string }

func keyOf(t *metav1.MirrorTask) taskKey { return taskKey{t.GetRepository(), t.GetReference()} }

// attempt is one execution of a task in a round.
type attempt struct {
	task *metav1.MirrorTask
	// event is the position of the last event that requested the task, if any.
	event meta.EventCursor
	inRun bool
	count *metav1.MirrorCount
	err   error
	// skipped means that the task was not tried, because another task failed. finished means that err is nil or specific
	// to this task.
	skipped, finished bool
}

// round is the work that a worker commits with one command.
type round struct {
	row      *metav1.Mirror
	progress *metav1.MirrorProgress
	feed     eventFeed
	attempts []*attempt
	byKey    map[taskKey]*attempt
	setbacks map[taskKey]*metav1.Setback
	// startsRun means that the run is new. moreSetbacks means that the run has further setbacks to retry.
	startsRun, moreSetbacks bool
	page                    runPage

	mu sync.Mutex // guards the fields below while tasks execute
	// outage is the error that stops the whole mirror. full is the error with which the target reported that it is out of
	// space.
	outage, full error
}

// add returns the attempt for a task, and creates it if the round has none for that tag yet. An existing attempt keeps
// its task.
func (r *round) add(t *metav1.MirrorTask) *attempt {
	if r.byKey[keyOf(t)] == nil {
		if previous := r.setbacks[keyOf(t)]; previous != nil { // a run's listing may still contain a tag whose deletion is waiting for a retry
			t = previous.GetTask()
		}
		r.attempts = append(r.attempts, &attempt{task: t})
		r.byKey[keyOf(t)] = r.attempts[len(r.attempts)-1]
	}
	return r.byKey[keyOf(t)]
}

// runRound executes a round and stores its result. It returns errors of the metadata store; errors of tasks are stored.
func (w *worker) runRound(ctx context.Context, r *round) error {
	if r.startsRun { // store the run first: its start time decides which setbacks it has tried, and the status must show it
		return w.startRun(ctx, r)
	}
	if len(r.attempts) > 0 || r.progress.GetRunning() != nil || r.progress.GetFailing() != 0 {
		r.outage = w.prepare(ctx, r)
	}
	// Copy images first, because an attachment is copied only if the target has its image.
	w.executeTasks(ctx, r, func(reference string) bool { return !isAttachment(reference) })
	w.executeTasks(ctx, r, isAttachment)
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if meta.NounOf(r.outage) == metav1.Noun_NOUN_MIRROR { // the mirror is halted, which the status derives from the state
		return r.outage
	}
	c := &metav1.AdvanceMirror{Name: r.row.GetName(), Revision: r.row.GetRevision(), Progress: r.progress}
	if r.outage != nil {
		w.suspendRound(r)
		if proto.Equal(r.progress, r.row.GetProgress()) {
			return nil
		}
		return w.m.advance(ctx, c)
	}
	w.completeRound(r, c)
	clear(w.finished)
	if err := w.m.advance(ctx, c); err != nil {
		return err
	}
	w.cursor, w.unreported, w.reportedAt = r.feed.cursor, 0, time.Now()
	return nil
}

func isAttachment(reference string) bool {
	return strings.Contains(reference, ":") || meta.SubjectOfTag(reference) != ""
}

func cursorOf(at meta.EventCursor) *metav1.Cursor { return &metav1.Cursor{Index: at.Index, N: at.N} }

// startRun stores a new run, and moves the cursor past any trimmed events that the run replaces (MIRROR-4).
func (w *worker) startRun(ctx context.Context, r *round) error {
	c := &metav1.AdvanceMirror{Name: r.row.GetName(), Revision: r.row.GetRevision(), Progress: r.progress}
	if r.feed.trimmed {
		c.Cursor = cursorOf(r.feed.trimmedThrough)
		w.m.cfg.Log.Warn("events were trimmed before a mirror read them: it compares all tags and deletes none", "mirror", c.GetName())
	}
	w.backoffUntil = time.Time{}
	clear(w.finished)
	return w.m.advance(ctx, c)
}

// prepare obtains the client and adds the next page of the run to the round. After an outage, it first pings the remote.
func (w *worker) prepare(ctx context.Context, r *round) error {
	if err := w.m.cfg.ReadOnly; err != nil && r.row.GetRule().GetPull() {
		return err
	}
	client, err := w.m.cfg.Remote(ctx, r.row.GetRule().GetRemote())
	if err != nil {
		return err
	}
	if w.pair == nil || w.pair.base != client {
		w.pair = newPair(localSide{m: w.m, row: w.row}, client)
	}
	if r.progress.GetFailing() != 0 {
		err = w.pair.remote.client.Ping(ctx)
	}
	if run := r.progress.GetRunning(); run != nil && err == nil {
		r.page, err = w.listing.next(ctx, w.pair, run)
	}
	for _, task := range r.page.tasks {
		r.add(task).inRun = true
	}
	return err
}

// executeTasks executes the selected tasks concurrently. It starts no more once the remote is down or the target is full.
func (w *worker) executeTasks(ctx context.Context, r *round, selected func(reference string) bool) {
	var g errgroup.Group
	g.SetLimit(concurrency)
	for _, a := range r.attempts {
		if !selected(a.task.GetReference()) {
			continue
		}
		if previous := w.finished[keyOf(a.task)]; previous != nil && previous.event == a.event {
			a.count, a.err, a.finished = previous.count, previous.err, true
			continue
		}
		g.Go(func() error {
			r.mu.Lock()
			a.err = cmp.Or(r.outage, r.full)
			r.mu.Unlock()
			if a.skipped = a.err != nil; a.skipped {
				return nil
			}
			var outage error
			if a.count, a.err = w.pair.execute(ctx, a.task); a.err != nil {
				outage = w.pair.checkOutage(ctx, a.err)
			}
			// An error from the remote is more likely caused by the outage than by the task.
			a.finished = outage == nil && !isRemoteError(a.err)
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.outage = cmp.Or(r.outage, outage); isTargetFull(a.err) {
				r.full = a.err
			}
			return nil
		})
	}
	_ = g.Wait() // errors are stored in the attempts
}

// suspendRound ends a round that an outage has interrupted. The cursor and the run do not advance (MIRROR-1).
func (w *worker) suspendRound(r *round) {
	for _, a := range r.attempts {
		if a.finished {
			w.finished[keyOf(a.task)] = a
		} else {
			w.addCounts(r, a, &metav1.MirrorCount{Bytes: a.count.GetBytes()})
		}
	}
	w.m.failures.Add(1)
	w.recordFailure(r, r.outage)
	w.backOff(outageBackoff)
	if errors.Is(r.outage, remote.ErrLimited) {
		w.backoffUntil = time.Now().Add(max(remote.RetryAfter(r.outage), time.Until(w.backoffUntil)))
	}
}

func (w *worker) recordFailure(r *round, cause error) {
	if r.progress.Failure = errorText(cause); r.progress.GetFailing() == 0 {
		r.progress.Failing = time.Now().UnixNano()
		w.m.cfg.Log.Warn("a mirror failed; retrying", "mirror", r.row.GetName(), "error", cause)
	}
}

// completeRound fills in the command for a round in which every task has succeeded or becomes a setback (MIRROR-2).
func (w *worker) completeRound(r *round, c *metav1.AdvanceMirror) {
	now, p, remoteFailures, copied := time.Now(), r.progress, 0, false
	for _, a := range r.attempts {
		previous := r.setbacks[keyOf(a.task)]
		a.count = cmp.Or(a.count, &metav1.MirrorCount{})
		switch {
		case a.err != nil:
			a.count.Failed++
			c.Setbacks = append(c.Setbacks, w.newSetback(a, previous, now))
			if isRemoteError(a.err) {
				remoteFailures++
			}
		case a.task.GetReference() == "": // the repository's tags can be listed again, so a run is needed
			p.Owed = now.UnixNano()
			fallthrough
		case previous != nil:
			c.Done = append(c.Done, a.task)
		}
		copied = copied || a.count.GetCopied() > 0
		w.addCounts(r, a, a.count)
	}
	if copied || remoteFailures < failureThreshold && r.full == nil && len(r.setbacks) == 0 {
		w.backoffs = 0
	}
	switch {
	case r.full != nil:
		w.recordFailure(r, r.full)
		w.backOff(fullBackoff)
	case remoteFailures >= failureThreshold && !copied:
		w.backOff(outageBackoff)
		fallthrough
	default:
		p.Failure, p.Failing = "", 0
	}
	if run := p.GetRunning(); run != nil {
		if run.Repository, run.Tag = r.page.repository, r.page.tag; r.page.end && !r.moreSetbacks {
			run.Repository, run.Tag, run.Ended = "", "", now.UnixNano()
			p.Running, p.Last, w.listing = nil, run, runListing{}
		}
	}
	if r.row.GetRule().GetEvents() {
		c.Cursor = cursorOf(r.feed.cursor)
	}
}

func (w *worker) newSetback(a *attempt, previous *metav1.Setback, now time.Time) *metav1.Setback {
	s := &metav1.Setback{
		Task: a.task, Reason: errorText(a.err), Since: cmp.Or(previous.GetSince(), now.UnixNano()), Tries: previous.GetTries(), Tried: now.UnixNano(), Next: now.UnixNano(),
	}
	if a.skipped { // due at once, so that it is retried before the task that found no space
		s.Reason = "not attempted, because the target had no space for another tag"
		return s
	}
	s.Next, s.Tries = now.Add(backoffFor(a.err).Delay(int(s.GetTries()))).UnixNano(), s.GetTries()+1
	w.m.failures.Add(1)
	if previous.GetTries() == 0 {
		w.m.cfg.Log.Warn("a mirror skipped a tag and will retry it later",
			"mirror", w.row.GetName(), "repository", a.task.GetRepository(), "reference", a.task.GetReference(), "error", a.err)
	}
	return s
}

func (w *worker) addCounts(r *round, a *attempt, n *metav1.MirrorCount) {
	p := r.progress
	p.Count = sum(p.GetCount(), n)
	if a.inRun {
		p.Running.Count = sum(p.GetRunning().GetCount(), n)
	}
	if changed := n.GetCopied() + n.GetDeleted(); changed > 0 {
		p.Changed = time.Now().UnixNano()
		w.m.copied.Add(uint64(changed))
	}
}

func sum(a, b *metav1.MirrorCount) *metav1.MirrorCount {
	return &metav1.MirrorCount{
		Same: a.GetSame() + b.GetSame(), Copied: a.GetCopied() + b.GetCopied(), Deleted: a.GetDeleted() + b.GetDeleted(),
		Kept: a.GetKept() + b.GetKept(), Failed: a.GetFailed() + b.GetFailed(), Bytes: a.GetBytes() + b.GetBytes(),
	}
}
