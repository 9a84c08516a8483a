package audit

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/cluster/pace"
)

const (
	// queueBytes bounds what waits of each stream: about two seconds of the pulls of a node that does nothing else.
	queueBytes = 8 << 20
	// gatherTime is how long records wait for others, so that a busy node writes seldom.
	gatherTime = 50 * time.Millisecond

	// Of refusals that are alike, damperBurst in a damperWindow get a record each, and the rest one together. Of accepted
	// logins only the first is written. Beyond damperTotal refusals in a window addresses are no longer told apart.
	damperWindow = time.Minute
	damperBurst  = 100
	damperTotal  = 1000
	// damperKinds does the same where accepted logins come from very many.
	damperKinds = 1 << 16
)

// kind is what records have in common that may be summed up.
type kind struct{ action, outcome, user, method, credential, ip string }

type tally struct{ written, damped uint64 }

// queue holds the records of requests until they are written (AUDIT-2).
type queue struct {
	wake chan struct{}
	// writing is held by who takes records out, until they are written: that keeps their order.
	writing sync.Mutex
	// lost counts what was ever turned away.
	lost atomic.Uint64

	mu      sync.Mutex // guards what follows
	waiting map[string]*backlog
	// seen counts records since the window began; sums are those that stand for the rest.
	seen     map[kind]tally
	refusals int
	began    time.Time
	sums     []*Record
}

type backlog struct {
	entries []journal.Entry
	bytes   int
	// lost are records that the stream lacks, and has yet to tell of.
	lost uint64
}

func newQueue() *queue {
	return &queue{wake: make(chan struct{}, 1), waiting: map[string]*backlog{pulls: {}, requests: {}}, seen: map[kind]tally{}, began: time.Now()}
}

// Record notes a request that changed nothing in the ledger. It fills in time and node, takes the port off the address, and never waits.
func (t *Trail) Record(r *Record) {
	stream := requests
	if r.GetOutcome() == accepted && slices.Contains(pullActions, r.GetAction()) {
		if stream = pulls; t.cfg.Pulls == "none" || t.cfg.Pulls != "all" && r.GetAction() == "blob.pull" {
			return
		}
	}
	r.Ip = ipOf(r.GetIp())
	nameAnonymous(r)
	if t.queue.damps(r) {
		return
	}
	for _, text := range []*string{&r.Repository, &r.Digest, &r.Reason, &r.Subject, &r.UserAgent} {
		*text = t.cfg.Redact(*text)
	}
	for i, tag := range r.GetTags() {
		r.Tags[i] = t.cfg.Redact(tag)
	}
	t.queue.add(stream, t.stamped(r))
}

func (t *Trail) stamped(r *Record) journal.Entry {
	r.Timestamp, r.Node = timestamppb.Now(), t.cfg.NodeID
	return t.cfg.Format.entry(r)
}

func (q *queue) add(stream string, e journal.Entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.waiting[stream]
	if b.bytes >= queueBytes {
		b.lost++
		q.lost.Add(1)
		return
	}
	b.entries, b.bytes = append(b.entries, e), b.bytes+len(e.Object)
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (k kind) burst() uint64 {
	if k.outcome == accepted {
		return 1
	}
	return damperBurst
}

// damps says whether a record is only counted: strangers must not be able to fill the trail.
func (q *queue) damps(r *Record) bool {
	if r.GetOutcome() == accepted && r.GetAction() != actionLogin {
		return false
	}
	k := kind{r.GetAction(), r.GetOutcome(), r.GetUser(), r.GetMethod(), r.GetCredential(), r.GetIp()}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.seen[k].written == 0 && (k.outcome != accepted && q.refusals >= damperTotal || len(q.seen) >= damperKinds) {
		k.ip = "" // the rest is bounded by the users and secrets that exist
	}
	n := q.seen[k]
	damped := n.written == k.burst() || k.outcome != accepted && k.ip != "" && q.refusals >= damperTotal
	if damped {
		n.damped++
	} else if n.written++; k.outcome != accepted {
		q.refusals++
	}
	q.seen[k] = n
	return damped
}

// sumUp ends the window if it is so old.
func (q *queue) sumUp(age time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if time.Since(q.began) < age {
		return
	}
	for k, n := range q.seen {
		if n.damped > 0 && k.outcome != accepted {
			q.sums = append(q.sums, &Record{Action: k.action, Outcome: k.outcome, User: k.user, Method: k.method, Credential: k.credential, Ip: k.ip,
				Count: n.damped, Reason: "more of this kind since " + q.began.UTC().Format(time.RFC3339)})
		}
	}
	clear(q.seen)
	q.refusals, q.began = 0, time.Now()
}

// drain writes what is queued until ctx ends.
func (t *Trail) drain(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.queue.wake:
		}
		pace.Sleep(ctx, gatherTime)
		t.flush()
	}
}

// flush writes what is queued. What cannot be written stays, and so fills the queue; what that turns away is told of (AUDIT-3).
func (t *Trail) flush() {
	q := t.queue
	q.writing.Lock()
	defer q.writing.Unlock()
	q.mu.Lock()
	sums := q.sums
	q.sums = nil
	q.mu.Unlock()
	for _, r := range sums {
		q.add(requests, t.stamped(r))
	}
	for stream, b := range q.waiting {
		q.mu.Lock()
		entries, lost := b.entries, b.lost
		q.mu.Unlock()
		if len(entries) == 0 && lost == 0 {
			continue
		}
		n, err := t.append(stream, entries...)
		if err == nil && lost > 0 {
			r := t.note(actionGap, "%d %s were not recorded: the disk did not take them in time", lost, stream)
			r.Count = lost
			_, err = t.append(stream, t.cfg.Format.entry(r))
		}
		q.mu.Lock()
		for _, e := range entries[:n] {
			b.bytes -= len(e.Object)
		}
		b.entries = slices.Delete(b.entries, 0, n)
		if err == nil {
			b.lost -= lost
		}
		q.mu.Unlock()
	}
}
