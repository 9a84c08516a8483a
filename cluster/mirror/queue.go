package mirror

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxQueued is the number of queued tasks at which a mirror stops reading events.
	maxQueued = 4096
	// maxAttempts limits the attempts in one lane. Most of them wait at a gate.
	maxAttempts = 256
	// maxUncommitted is the number of changed setbacks at which no attempt starts until they are stored. Together with the
	// attempts of all lanes, it must fit into one command.
	maxUncommitted = 200
	// gateLimit is gate.limit. limitedGateLimit applies to blobs under a bandwidth limit, where every further transfer slows
	// down the others.
	gateLimit, limitedGateLimit = 3 * concurrency, concurrency + 2
)

// lane is the origin of a task. Each lane has its own limits, so that none starves the others. For blobs, a lower lane has
// priority.
type lane int

const (
	laneEvents lane = iota
	laneRun
	laneRetries
	lanes
)

// queue executes one rule of a mirror during one term. Its state can be rebuilt from the metadata store. Only the goroutine
// that calls work uses its fields, except for the gates and quotas.
type queue struct {
	m   *Mirrors
	row *metav1.Mirror
	// index is the log index that row was read at.
	index uint64
	pair  *pair

	entries map[taskKey]*entry
	// ready lists the entries that may start, oldest first. It may contain entries that have started in another lane.
	ready    [lanes][]*entry
	attempts [lanes]int
	order    uint64
	requests [lanes]gate
	blobs    gate

	feed eventFeed
	run  *run
	// scheduled is the time of the next scheduled run in Unix nanoseconds, or 0.
	scheduled int64
	outage    outage
	quotas    quotas
	progress

	// results receives the last step of each background call.
	results    chan func()
	background sync.WaitGroup
}

func newQueue(m *Mirrors, row *metav1.Mirror) *queue {
	q := &queue{m: m, row: row, entries: map[taskKey]*entry{}, results: make(chan func()), scheduled: nextRun(row)}
	q.state = cmp.Or(proto.CloneOf(row.GetProgress()), &metav1.MirrorProgress{})
	q.uncommitted, q.committedAt = map[taskKey]bool{}, time.Now()
	q.outage.down, q.outage.text = q.state.GetFailing() != 0, q.state.GetFailure()
	for i := range q.requests {
		q.requests[i].limit = gateLimit
	}
	q.blobs.limit = gateLimit
	if row.GetRule().GetBytesPerSecond() > 0 {
		q.blobs.limit = limitedGateLimit
	}
	q.resumeRun()
	return q
}

// work executes tasks until ctx is done, or the mirror is halted, updated or removed. While crowded is set, it also returns
// once the queue can be parked. It then reports true, and may be called again.
func (q *queue) work(ctx context.Context, crowded *atomic.Bool) (parked bool) {
	defer q.background.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	tick := time.NewTimer(pace.Next(pollInterval))
	defer tick.Stop()
	for ticked, warned := true, false; ctx.Err() == nil; {
		err := q.m.view(ctx, meta.Read{Local: true}, q.read)
		if meta.NounOf(err) == metav1.Noun_NOUN_MIRROR {
			return false
		}
		if err == nil {
			q.schedule(ctx)
			idle := len(q.entries) == 0 && q.run == nil
			if ticked || (!warned && (idle || len(q.uncommitted) >= maxUncommitted)) {
				if err = q.commit(ctx); err == nil && crowded.Load() && q.canPark() {
					return true
				}
			}
		}
		if err != nil && !warned && ctx.Err() == nil {
			q.m.cfg.Log.Warn("a replication rule cannot access the cluster's state; retrying", "mirror", q.row.GetName(), "error", err)
		}
		warned = err != nil || (warned && !ticked)
		ticked = false
		if err == nil && q.feed.more && len(q.entries) < maxQueued {
			continue
		}
		select {
		case finish := <-q.results:
			finish()
		case <-tick.C:
			ticked = true
			tick.Reset(pace.Next(pollInterval))
			for i := range q.requests {
				q.requests[i].reconsider()
			}
			q.blobs.reconsider()
		case <-ctx.Done():
		}
	}
	return false
}

// read updates the queue from the metadata store.
func (q *queue) read(v *meta.View) error {
	if v.Index() == q.index && (!q.feed.more || len(q.entries) >= maxQueued) {
		return nil
	}
	row, err := q.m.current(v, q.row)
	if err == nil && (q.setbacks == nil || row.GetRevision() != q.row.GetRevision()) {
		err = q.readSetbacks(v, row)
	}
	if err != nil {
		return err
	}
	q.row = row
	if err := q.readEvents(v); err != nil {
		return err
	}
	q.index = v.Index()
	return nil
}

// schedule starts the work that is due.
func (q *queue) schedule(ctx context.Context) {
	now := time.Now()
	q.finishRun(now)
	q.startRunIfDue(now)
	q.requestDueRetries(now)
	if q.outage.down {
		q.probe(ctx, now)
		return
	}
	ready := len(q.ready[laneEvents]) + len(q.ready[laneRun]) + len(q.ready[laneRetries])
	if (ready == 0 && !q.needsPage()) || !q.connect(ctx) {
		return
	}
	limit := maxAttempts
	if now.Sub(q.outage.limitedAt) < maxRateLimitWait { // spend the few requests that the remote allows on finishing tasks
		limit = concurrency
	}
	for l := range lanes {
		for len(q.ready[l]) > 0 && q.attempts[l] < limit && len(q.uncommitted) < maxUncommitted {
			e := q.ready[l][0]
			q.ready[l] = q.ready[l][1:]
			if e.isReady(l) {
				q.start(ctx, e)
			}
		}
	}
	if q.needsPage() {
		q.listPage(ctx)
	}
}

// connect updates the pair to the remote's current client. A failure is an outage.
func (q *queue) connect(ctx context.Context) bool {
	client, err := q.m.cfg.Remote(ctx, q.row.GetRule().GetRemote())
	if q.row.GetRule().GetPull() {
		err = cmp.Or(q.m.cfg.ReadOnly, err)
	}
	switch {
	case err != nil:
		q.suspend(err)
	case q.pair == nil || q.pair.base != client:
		q.pair = newPair(localSide{m: q.m, row: q.row}, client)
	}
	return err == nil
}

// inBackground runs call in a new goroutine, and then the function that it returns in the queue's goroutine.
func (q *queue) inBackground(ctx context.Context, call func() (finish func())) {
	q.background.Go(func() {
		if finish := call(); ctx.Err() == nil { // an error that cancellation caused is not a result
			select {
			case q.results <- finish:
			case <-ctx.Done():
			}
		}
	})
}
