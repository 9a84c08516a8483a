package proxy

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// maxJobs bounds the jobs of one kind on a node, maxProxyJobs those of one proxy among them: an upstream that hangs leaves room.
	maxJobs, maxProxyJobs = 1024, 256
	// maxLists bounds those of them that read a list at once: one may take many megabytes.
	maxLists = 16
	// rememberAbsent is for how long "not there" is said without asking again: it may be pushed next.
	rememberAbsent = 5 * time.Second
	// rememberFailure is the same for any other error.
	rememberFailure = 2 * time.Second
	// maxRemembered bounds the jobs of one kind that have ended and still answer. Each counts as jobWeight entries of a list.
	maxRemembered, jobWeight = 20_000, 10
)

// job is work that all requests for the same thing share. It belongs to Run, and to none of them.
type job[T any] struct {
	key   jobKey
	began time.Time
	share *share
	// ready is closed when result may be read, done when the work has ended and err may.
	ready, done chan struct{}
	result      T
	err         error
	// show closes ready before the end.
	show func()

	// until and weight are guarded by jobs.mu, and set once it is remembered.
	until  time.Time
	weight int
}

// share is what the jobs of one kind and one proxy have in common, while there are any.
type share struct {
	// running is guarded by jobs.mu.
	running int
	// lists has a value for each that reads one.
	lists chan struct{}
	// reporting has a value while a job reports a pull to the upstream.
	reporting chan struct{}
}

type jobKey struct {
	repository, what string
	// revision is that of the proxy: a change of it counts at once.
	revision uint64
}

// jobs are those of one kind. The zero value is ready.
type jobs[T any] struct {
	// weigh counts the entries of a result. Nil: results are not remembered, since the ledger has them.
	weigh func(T) int
	// keep is how long a result is remembered. Default: listFresh.
	keep time.Duration

	mu  sync.Mutex // guards what follows
	all map[jobKey]*job[T]
	// shares are by proxy, and total counts the jobs of all.
	shares map[string]*share
	total  int
	// ended are remembered, oldest first, and have that weight.
	ended  []*job[T]
	weight int
}

// join answers the job for something of a repository, and has Run begin it if there is none.
func (js *jobs[T]) join(p *Proxy, from *meta.Proxied, what string, work func(context.Context, *errand, *job[T]) error) (*job[T], error) {
	key, proxy := jobKey{from.Repository, what, from.Proxy.GetSet().GetIndex()}, from.Proxy.GetRepositories()
	js.mu.Lock()
	defer js.mu.Unlock()
	if j := js.all[key]; j != nil && (j.until.IsZero() || time.Now().Before(j.until)) {
		return j, nil
	}
	own := js.shares[proxy]
	if own == nil {
		own = &share{lists: make(chan struct{}, maxLists), reporting: make(chan struct{}, 1)}
	}
	if js.total >= maxJobs || own.running >= maxProxyJobs {
		return nil, unavailable(from, "has too many pending requests from this node")
	}
	if js.all == nil {
		js.all, js.shares = map[jobKey]*job[T]{}, map[string]*share{}
	}
	j := &job[T]{key: key, began: time.Now(), share: own, ready: make(chan struct{}), done: make(chan struct{})}
	j.show = sync.OnceFunc(func() { close(j.ready) })
	js.all[key], js.shares[proxy] = j, own
	own.running++
	js.total++
	p.admitted <- func(ctx context.Context) {
		e, err := p.errand(ctx, from)
		if err == nil {
			err = e.told(ctx, work(ctx, e, j))
		}
		j.err = err
		js.end(j, from)
		close(j.done)
	}
	return j, nil
}

// end remembers a job for a while, or forgets it.
func (js *jobs[T]) end(j *job[T], from *meta.Proxied) {
	now := time.Now()
	js.mu.Lock()
	defer js.mu.Unlock()
	proxy := from.Proxy.GetRepositories()
	js.total--
	if j.share.running--; j.share.running == 0 {
		delete(js.shares, proxy)
	}
	switch j.weight = jobWeight; {
	case isUnknown(j.err):
		j.until = now.Add(rememberAbsent)
	case j.err != nil:
		j.until = now.Add(rememberFailure)
	case js.weigh != nil:
		j.until, j.weight = now.Add(cmp.Or(js.keep, listFresh(from))), j.weight+js.weigh(j.result)
	default:
		delete(js.all, j.key)
		return
	}
	js.ended, js.weight = append(js.ended, j), js.weight+j.weight
	for len(js.ended) > 1 && (js.weight > maxRemembered*jobWeight || !now.Before(js.ended[0].until)) {
		oldest := js.ended[0]
		js.ended[0], js.ended, js.weight = nil, js.ended[1:], js.weight-oldest.weight
		if js.all[oldest.key] == oldest {
			delete(js.all, oldest.key)
		}
	}
}

// wait answers the result when the job has ended, or has shown it.
func (j *job[T]) wait(ctx context.Context) (result T, err error) {
	select {
	case <-j.done:
		return j.result, j.err
	default:
	}
	select {
	case <-j.ready:
		return j.result, nil
	case <-j.done:
		return j.result, j.err
	case <-ctx.Done():
		return result, context.Cause(ctx)
	}
}

// within is wait for who has something else to answer. Patience counts from the job's beginning, so only its first requests wait.
func (j *job[T]) within(ctx context.Context, from *meta.Proxied, patience time.Duration) (T, error) {
	ctx, cancel := context.WithDeadlineCause(ctx, j.began.Add(patience), unavailable(from, "does not respond in time"))
	defer cancel()
	return j.wait(ctx)
}
