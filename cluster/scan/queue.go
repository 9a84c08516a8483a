package scan

import (
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// maxQueue bounds the jobs of one urgency, and those that wait for their time. What finds no room is left to a sweep.
const maxQueue = 10_000

// job is a platform's manifest, and a repository that has it.
type job struct {
	repository string
	digest     meta.Digest
}

type urgency int

const (
	wanted urgency = iota // a move waits for it
	pushed
	again
	urgencies
)

// queue has each job once, and hands out no digest that is being worked on. Safe for concurrent use.
type queue struct {
	mu    sync.Mutex // guards all below
	lists [urgencies][]job
	rank  map[job]urgency
	later map[job]time.Time
	taken map[meta.Digest]bool
	// changed is closed and replaced when there may be more to take.
	changed chan struct{}
}

func newQueue() *queue {
	return &queue{rank: map[job]urgency{}, later: map[job]time.Time{}, taken: map[meta.Digest]bool{}, changed: make(chan struct{})}
}

// add answers false if there is no room.
func (q *queue) add(j job, u urgency) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.insert(j, u)
}

func (q *queue) insert(j job, u urgency) bool {
	was, there := q.rank[j]
	switch {
	case there && was <= u:
		return true
	case len(q.lists[u]) >= maxQueue:
		return false
	case there:
		q.lists[was] = slices.DeleteFunc(q.lists[was], func(other job) bool { return other == j })
	}
	q.rank[j], q.lists[u] = u, append(q.lists[u], j)
	q.announce()
	return true
}

func (q *queue) announce() {
	close(q.changed)
	q.changed = make(chan struct{})
}

// wake has the workers look again.
func (q *queue) wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.announce()
}

// postpone has ripen add a job at a time.
func (q *queue) postpone(j job, until time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.later) < maxQueue {
		q.later[j] = until
	}
}

func (q *queue) ripen(now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for j, until := range q.later {
		if !now.Before(until) && q.insert(j, again) {
			delete(q.later, j)
		}
	}
}

// take answers the most urgent job among the urgencies below limit, which done must be told of. Without one it answers what to
// wait for.
func (q *queue) take(limit func() urgency) (j job, u urgency, wait <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for u := range limit() {
		if i := slices.IndexFunc(q.lists[u], func(j job) bool { return !q.taken[j.digest] }); i >= 0 {
			j = q.lists[u][i]
			q.lists[u], q.taken[j.digest] = slices.Delete(q.lists[u], i, i+1), true
			delete(q.rank, j)
			return j, u, nil
		}
	}
	return job{}, 0, q.changed
}

func (q *queue) done(j job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.taken, j.digest)
	q.announce()
}

func (q *queue) waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.rank)
}
