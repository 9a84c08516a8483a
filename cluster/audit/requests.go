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
	// maxQueueBytes limits the queued records of each stream. It is about two seconds of pulls on a node that does
	// nothing else.
	maxQueueBytes = 8 << 20
	// batchDelay is how long records are collected before a write, so that a busy node writes less often.
	batchDelay = 50 * time.Millisecond

	// In each rateWindow, the first rateBurst similar denials get a record each, and the rest share one summary record.
	// Only the first of similar successful logins is recorded. After rateTotal denials in a window, IP addresses are no
	// longer distinguished.
	rateWindow = time.Minute
	rateBurst  = 100
	rateTotal  = 1000
	// After maxRateKeys distinct keys in a window, IP addresses are not distinguished for successful logins either.
	maxRateKeys = 1 << 16
)

// rateKey holds the fields that similar records have in common.
type rateKey struct{ action, outcome, user, method, credential, ip string }

type rateCount struct{ written, suppressed uint64 }

// queue holds the records of requests until they are written, so that no request waits for the disk (AUDIT-2).
type queue struct {
	wake chan struct{}
	// writing is held from the removal of records until they are written, which preserves their order.
	writing sync.Mutex
	// lost counts all records that were dropped because the queue was full.
	lost atomic.Uint64

	mu      sync.Mutex // guards the fields below
	waiting map[string]*backlog
	// seen counts the records in the current rate window. summaries are the records that represent suppressed ones.
	seen        map[rateKey]rateCount
	denials     int
	windowStart time.Time
	summaries   []*Record
}

type backlog struct {
	entries []journal.Entry
	bytes   int
	// lost counts the dropped records that no note has reported yet.
	lost uint64
}

func newQueue() *queue {
	return &queue{
		wake:        make(chan struct{}, 1),
		waiting:     map[string]*backlog{pulls: {}, requests: {}},
		seen:        map[rateKey]rateCount{},
		windowStart: time.Now(),
	}
}

// Record queues the record of a request that did not change the replicated state. It sets the time and the node, and
// removes the port from the address. It never blocks.
func (t *Trail) Record(r *Record) {
	stream := requests
	if r.GetOutcome() == accepted && slices.Contains(pullActions, r.GetAction()) {
		stream = pulls
		if t.cfg.Pulls == "none" || (t.cfg.Pulls != "all" && r.GetAction() == "blob.pull") {
			return
		}
	}
	r.Ip = ipOf(r.GetIp())
	nameAnonymous(r)
	if t.queue.suppress(r) {
		return
	}
	for _, text := range []*string{&r.Repository, &r.Digest, &r.Reason, &r.Subject, &r.UserAgent} {
		*text = t.cfg.Redact(*text)
	}
	for i, tag := range r.GetTags() {
		r.Tags[i] = t.cfg.Redact(tag)
	}
	t.queue.add(stream, t.stampedEntry(r))
}

func (t *Trail) stampedEntry(r *Record) journal.Entry {
	r.Timestamp, r.Node = timestamppb.Now(), t.cfg.NodeID
	return t.cfg.Format.entry(r)
}

func (q *queue) add(stream string, e journal.Entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.waiting[stream]
	if b.bytes >= maxQueueBytes {
		b.lost++
		q.lost.Add(1)
		return
	}
	b.entries, b.bytes = append(b.entries, e), b.bytes+len(e.Object)
	pace.Signal(q.wake)
}

func (k rateKey) burst() uint64 {
	if k.outcome == accepted {
		return 1
	}
	return rateBurst
}

// suppress reports whether a record is only counted instead of written. Unauthenticated clients must not be able to fill
// the log.
func (q *queue) suppress(r *Record) bool {
	if r.GetOutcome() == accepted && r.GetAction() != actionLogin {
		return false
	}
	k := rateKey{r.GetAction(), r.GetOutcome(), r.GetUser(), r.GetMethod(), r.GetCredential(), r.GetIp()}
	q.mu.Lock()
	defer q.mu.Unlock()
	limitReached := (k.outcome != accepted && q.denials >= rateTotal) || len(q.seen) >= maxRateKeys
	if q.seen[k].written == 0 && limitReached {
		k.ip = "" // the other fields are limited to existing users and secrets
	}
	n := q.seen[k]
	suppressed := n.written == k.burst() || (k.outcome != accepted && k.ip != "" && q.denials >= rateTotal)
	if suppressed {
		n.suppressed++
	} else {
		n.written++
		if k.outcome != accepted {
			q.denials++
		}
	}
	q.seen[k] = n
	return suppressed
}

// closeWindow ends the rate window if it is at least age old, and creates the summary records.
func (q *queue) closeWindow(age time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if time.Since(q.windowStart) < age {
		return
	}
	for k, n := range q.seen {
		if n.suppressed > 0 && k.outcome != accepted {
			q.summaries = append(q.summaries, &Record{
				Action:     k.action,
				Outcome:    k.outcome,
				User:       k.user,
				Method:     k.method,
				Credential: k.credential,
				Ip:         k.ip,
				Count:      n.suppressed,
				Reason:     "more of this kind since " + q.windowStart.UTC().Format(time.RFC3339),
			})
		}
	}
	clear(q.seen)
	q.denials, q.windowStart = 0, time.Now()
}

// drain writes the queued records until ctx is done.
func (t *Trail) drain(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.queue.wake:
		}
		pace.Sleep(ctx, batchDelay)
		t.flush()
	}
}

// flush writes the queued records. Records that cannot be written stay in the queue. If it overflows, a note later
// reports the number of dropped records (AUDIT-3).
func (t *Trail) flush() {
	q := t.queue
	q.writing.Lock()
	defer q.writing.Unlock()
	q.mu.Lock()
	summaries := q.summaries
	q.summaries = nil
	q.mu.Unlock()
	for _, r := range summaries {
		q.add(requests, t.stampedEntry(r))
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
			r := t.newNote(actionGap, "%d %s were not recorded: the disk did not take them in time", lost, stream)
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
