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

// storm is from how many failures on, with nothing copied, a round is followed by a pause.
const storm = 8

type key struct{ repository, reference string }

func keyOf(t *metav1.MirrorTask) key { return key{t.GetRepository(), t.GetReference()} }

// attempt is a task in a round.
type attempt struct {
	task *metav1.MirrorTask
	// event is the last that asks for it, if any does.
	event meta.EventCursor
	inRun bool
	count *metav1.MirrorCount
	err   error
	// skipped says that it was not tried, because of the error of another; ended that err is nil or its own.
	skipped, ended bool
}

// round is what a worker does between two commands.
type round struct {
	row      *metav1.Mirror
	progress *metav1.MirrorProgress
	feed     feed
	jobs     []*attempt
	byKey    map[key]*attempt
	setbacks map[key]*metav1.Setback
	// begins says that the run is new, unfinished that it has further setbacks to try.
	begins, unfinished bool
	step               step

	mu sync.Mutex // guards what follows while jobs run
	// outage is why the remote takes nothing, full why the target has no room.
	outage, full error
}

// add answers the job of a task. One that the round has already keeps its task.
func (r *round) add(t *metav1.MirrorTask) *attempt {
	if r.byKey[keyOf(t)] == nil {
		if was := r.setbacks[keyOf(t)]; was != nil { // the list of a run may still have a tag whose deletion waits
			t = was.GetTask()
		}
		r.jobs = append(r.jobs, &attempt{task: t})
		r.byKey[keyOf(t)] = r.jobs[len(r.jobs)-1]
	}
	return r.byKey[keyOf(t)]
}

// play does a round, and records it. The error is the ledger's.
func (w *worker) play(ctx context.Context, r *round) error {
	if r.begins { // recorded first: its time decides which setbacks it has tried, and a status is to show it
		return w.begin(ctx, r)
	}
	if len(r.jobs) > 0 || r.progress.GetRunning() != nil || r.progress.GetFailing() != 0 {
		r.outage = w.prepare(ctx, r)
	}
	// Images first: an attachment travels only if the target has its image.
	w.work(ctx, r, func(reference string) bool { return !attaches(reference) })
	w.work(ctx, r, attaches)
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if meta.NounOf(r.outage) == metav1.Noun_NOUN_MIRROR { // it is halted, which the status reads from the state
		return r.outage
	}
	c := &metav1.AdvanceMirror{Name: r.row.GetName(), Revision: r.row.GetRevision(), Progress: r.progress}
	if r.outage != nil {
		w.hold(r)
		if proto.Equal(r.progress, r.row.GetProgress()) {
			return nil
		}
		return w.m.advance(ctx, c)
	}
	w.settle(r, c)
	clear(w.held)
	if err := w.m.advance(ctx, c); err != nil {
		return err
	}
	w.at, w.passed, w.told = r.feed.at, 0, time.Now()
	return nil
}

func attaches(reference string) bool {
	return strings.Contains(reference, ":") || meta.SubjectOfTag(reference) != ""
}

func cursorOf(at meta.EventCursor) *metav1.Cursor { return &metav1.Cursor{Index: at.Index, N: at.N} }

// begin records a new run, and moves the cursor past the trimmed events that it stands for (MIRROR-4).
func (w *worker) begin(ctx context.Context, r *round) error {
	c := &metav1.AdvanceMirror{Name: r.row.GetName(), Revision: r.row.GetRevision(), Progress: r.progress}
	if r.feed.trimmed {
		c.Cursor = cursorOf(r.feed.gone)
		w.m.cfg.Log.Warn("events were trimmed before a mirror read them: it compares all tags and deletes none", "mirror", c.GetName())
	}
	w.rest = time.Time{}
	clear(w.held)
	return w.m.advance(ctx, c)
}

// prepare gets the client, and adds a page of the run. After an outage it asks first whether that is over.
func (w *worker) prepare(ctx context.Context, r *round) error {
	if err := w.m.cfg.ReadOnly; err != nil && r.row.GetRule().GetPull() {
		return err
	}
	client, err := w.m.cfg.Remote(ctx, r.row.GetRule().GetRemote())
	if err != nil {
		return err
	}
	if w.pair == nil || w.pair.base != client {
		w.pair = newPair(here{m: w.m, row: w.row}, client)
	}
	if r.progress.GetFailing() != 0 {
		err = w.pair.there.client.Ping(ctx)
	}
	if run := r.progress.GetRunning(); run != nil && err == nil {
		r.step, err = w.walk.next(ctx, w.pair, run)
	}
	for _, task := range r.step.tasks {
		r.add(task).inRun = true
	}
	return err
}

// work does some of the jobs, and begins none after the remote has turned out to be down or full.
func (w *worker) work(ctx context.Context, r *round, chosen func(reference string) bool) {
	var g errgroup.Group
	g.SetLimit(atOnce)
	for _, j := range r.jobs {
		if !chosen(j.task.GetReference()) {
			continue
		}
		if was := w.held[keyOf(j.task)]; was != nil && was.event == j.event {
			j.count, j.err, j.ended = was.count, was.err, true
			continue
		}
		g.Go(func() error {
			r.mu.Lock()
			j.err = cmp.Or(r.outage, r.full)
			r.mu.Unlock()
			if j.skipped = j.err != nil; j.skipped {
				return nil
			}
			var outage error
			if j.count, j.err = w.pair.carry(ctx, j.task); j.err != nil {
				outage = w.pair.outage(ctx, j.err)
			}
			// A failure that may pass is more likely a part of the outage than the task's own.
			j.ended = outage == nil && !ofRemote(j.err)
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.outage = cmp.Or(r.outage, outage); noRoom(j.err) {
				r.full = j.err
			}
			return nil
		})
	}
	_ = g.Wait() // each job has its error
}

// hold ends a round that an outage has cut. Cursor and run stay (MIRROR-1).
func (w *worker) hold(r *round) {
	for _, j := range r.jobs {
		if j.ended {
			w.held[keyOf(j.task)] = j
		} else {
			w.count(r, j, &metav1.MirrorCount{Bytes: j.count.GetBytes()})
		}
	}
	w.m.failures.Add(1)
	w.fail(r, r.outage)
	w.strike(outageWait)
	if errors.Is(r.outage, remote.ErrLimited) {
		w.rest = time.Now().Add(max(remote.RetryAfter(r.outage), time.Until(w.rest)))
	}
}

func (w *worker) fail(r *round, why error) {
	if r.progress.Failure = words(why); r.progress.GetFailing() == 0 {
		r.progress.Failing = time.Now().UnixNano()
		w.m.cfg.Log.Warn("a mirror failed; retrying", "mirror", r.row.GetName(), "error", why)
	}
}

// settle ends a round in which each job was done or has become a setback (MIRROR-2).
func (w *worker) settle(r *round, c *metav1.AdvanceMirror) {
	now, p, failed, copied := time.Now(), r.progress, 0, false
	for _, j := range r.jobs {
		was := r.setbacks[keyOf(j.task)]
		j.count = cmp.Or(j.count, &metav1.MirrorCount{})
		switch {
		case j.err != nil:
			j.count.Failed++
			c.Setbacks = append(c.Setbacks, w.setback(j, was, now))
			if ofRemote(j.err) {
				failed++
			}
		case j.task.GetReference() == "": // its tags can be listed again
			p.Owed = now.UnixNano()
			fallthrough
		case was != nil:
			c.Done = append(c.Done, j.task)
		}
		copied = copied || j.count.GetCopied() > 0
		w.count(r, j, j.count)
	}
	if copied || failed < storm && r.full == nil && len(r.setbacks) == 0 {
		w.strikes = 0
	}
	switch {
	case r.full != nil:
		w.fail(r, r.full)
		w.strike(fullWait)
	case failed >= storm && !copied:
		w.strike(outageWait)
		fallthrough
	default:
		p.Failure, p.Failing = "", 0
	}
	if run := p.GetRunning(); run != nil {
		if run.Repository, run.Tag = r.step.repository, r.step.tag; r.step.end && !r.unfinished {
			run.Repository, run.Tag, run.Ended = "", "", now.UnixNano()
			p.Running, p.Last, w.walk = nil, run, walk{}
		}
	}
	if r.row.GetRule().GetEvents() {
		c.Cursor = cursorOf(r.feed.at)
	}
}

func (w *worker) setback(j *attempt, was *metav1.Setback, now time.Time) *metav1.Setback {
	s := &metav1.Setback{
		Task: j.task, Reason: words(j.err), Since: cmp.Or(was.GetSince(), now.UnixNano()), Tries: was.GetTries(), Tried: now.UnixNano(), Next: now.UnixNano(),
	}
	if j.skipped { // so it comes before the one that had no room
		s.Reason = "not attempted, because the target had no space for another tag"
		return s
	}
	s.Next, s.Tries = now.Add(waitFor(j.err).Delay(int(s.GetTries()))).UnixNano(), s.GetTries()+1
	w.m.failures.Add(1)
	if was.GetTries() == 0 {
		w.m.cfg.Log.Warn("a mirror skipped a tag and will retry it later",
			"mirror", w.row.GetName(), "repository", j.task.GetRepository(), "reference", j.task.GetReference(), "error", j.err)
	}
	return s
}

func (w *worker) count(r *round, j *attempt, n *metav1.MirrorCount) {
	p := r.progress
	p.Count = sum(p.GetCount(), n)
	if j.inRun {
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
