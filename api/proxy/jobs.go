package proxy

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// maxJobs limits the jobs of one kind on a node. maxProxyJobs limits one proxy's share, so a hanging upstream cannot
	// block the others.
	maxJobs, maxProxyJobs = 1024, 256
	// maxLists limits one proxy's concurrent list requests of one kind, because a list may take many megabytes.
	maxLists = 16
	// notFoundTTL is how long "not found" is cached. It is short because the content may be pushed next.
	notFoundTTL = 5 * time.Second
	// errorTTL is how long any other error is cached.
	errorTTL = 2 * time.Second
	// maxCachedJobs limits the finished jobs of one kind whose results are cached. A cached list uses up more of that
	// limit: every jobWeight entries count as one more job.
	maxCachedJobs, jobWeight = 20_000, 10
)

// job is work shared by all requests for the same content. It runs under Run's context, not a request's.
type job[T any] struct {
	key     jobKey
	started time.Time
	slots   *proxySlots
	// ready is closed when result is usable early. done is closed when the work has finished and err is set.
	ready, done chan struct{}
	result      T
	err         error
	// forget is set by the work if its error must not be cached.
	forget bool
	// markReady closes ready.
	markReady func()
	// progress is the time, since started, at which the job last received a page of a list.
	progress atomic.Int64

	// until and weight are guarded by jobs.mu, and are set when the result is cached.
	until  time.Time
	weight int
}

// proxySlots limits the running jobs of one kind for one proxy. It exists only while there are such jobs.
type proxySlots struct {
	// running is guarded by jobs.mu.
	running int
	// lists is a semaphore for list requests.
	lists chan struct{}
	// reporting is a semaphore for reporting pulls to the upstream.
	reporting chan struct{}
	// completing is a semaphore for completing images.
	completing chan struct{}
}

type jobKey struct {
	repository, item string
	// revision is the proxy's revision, so that a configuration change takes effect at once.
	revision uint64
}

// jobs deduplicates the jobs of one kind and caches their results. The zero value is ready to use.
type jobs[T any] struct {
	// weigh returns the number of entries in a result. If it is nil, results are not cached, because they are in the
	// metadata.
	weigh func(T) int
	// ttl is how long a result is cached. The default is listTTL.
	ttl time.Duration
	// listsOnly is true if the jobs add no content, so that they also run in frozen repositories and on read-only nodes.
	listsOnly bool

	mu  sync.Mutex // guards the fields below
	all map[jobKey]*job[T]
	// slots is keyed by proxy. total counts the running jobs of all proxies.
	slots map[string]*proxySlots
	total int
	// ended holds the cached jobs, oldest first. weight is their total weight.
	ended  []*job[T]
	weight int
}

// join returns the job for an item of a repository. If there is none, it queues a new one for Run.
func (js *jobs[T]) join(p *Proxy, from *meta.Proxied, item string, work func(context.Context, *fetcher, *job[T]) error) (*job[T], error) {
	key, proxy := jobKey{from.Repository, item, from.Proxy.GetSet().GetIndex()}, from.Proxy.GetRepositories()
	js.mu.Lock()
	defer js.mu.Unlock()
	if j := js.all[key]; j != nil && (j.until.IsZero() || time.Now().Before(j.until)) {
		return j, nil
	}
	slots := js.slots[proxy]
	if slots == nil {
		slots = &proxySlots{
			lists:      make(chan struct{}, maxLists),
			reporting:  make(chan struct{}, 1),
			completing: make(chan struct{}, maxCompleting),
		}
	}
	if js.total >= maxJobs || slots.running >= maxProxyJobs {
		return nil, unavailable(from, "has too many pending requests from this node")
	}
	if js.all == nil {
		js.all, js.slots = map[jobKey]*job[T]{}, map[string]*proxySlots{}
	}
	j := &job[T]{key: key, started: time.Now(), slots: slots, ready: make(chan struct{}), done: make(chan struct{})}
	j.markReady = sync.OnceFunc(func() { close(j.ready) })
	js.all[key], js.slots[proxy] = j, slots
	slots.running++
	js.total++
	p.queue <- func(ctx context.Context) {
		newFetcher := p.newFetcher
		if js.listsOnly {
			newFetcher = p.newLister
		}
		f, err := newFetcher(ctx, from)
		if err == nil {
			err = f.clientError(ctx, work(ctx, f, j))
		}
		j.err = err
		js.end(j, from)
		close(j.done)
	}
	return j, nil
}

// end releases a job's slot and either caches or drops its result.
func (js *jobs[T]) end(j *job[T], from *meta.Proxied) {
	now := time.Now()
	js.mu.Lock()
	defer js.mu.Unlock()
	proxy := from.Proxy.GetRepositories()
	js.total--
	j.slots.running--
	if j.slots.running == 0 {
		delete(js.slots, proxy)
	}
	j.weight = jobWeight
	switch {
	case isUnknown(j.err):
		j.until = now.Add(notFoundTTL)
	case j.err != nil && !j.forget:
		j.until = now.Add(errorTTL)
	case js.weigh != nil:
		j.until, j.weight = now.Add(cmp.Or(js.ttl, listTTL(from))), j.weight+js.weigh(j.result)
	default:
		delete(js.all, j.key)
		return
	}
	js.ended, js.weight = append(js.ended, j), js.weight+j.weight
	for len(js.ended) > 1 && (js.weight > maxCachedJobs*jobWeight || !now.Before(js.ended[0].until)) {
		oldest := js.ended[0]
		js.ended[0], js.ended, js.weight = nil, js.ended[1:], js.weight-oldest.weight
		if js.all[oldest.key] == oldest {
			delete(js.all, oldest.key)
		}
	}
}

// wait returns the result once the job is done or has marked it ready.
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

// waitAtMost is like wait with a timeout, for callers that have a fallback. The timeout counts from the job's start, so
// requests that join a slow job later do not wait again.
func (j *job[T]) waitAtMost(ctx context.Context, from *meta.Proxied, timeout time.Duration) (T, error) {
	ctx, cancel := context.WithDeadlineCause(ctx, j.started.Add(timeout), unavailable(from, "does not respond in time"))
	defer cancel()
	return j.wait(ctx)
}

// markProgress extends the waits of waitWhileProgressing.
func (j *job[T]) markProgress() { j.progress.Store(int64(time.Since(j.started))) }

// waitWhileProgressing is like waitAtMost, but also gives up if the job makes no progress for the idle time.
func (j *job[T]) waitWhileProgressing(ctx context.Context, from *meta.Proxied, idle, timeout time.Duration) (T, error) {
	for {
		progress := j.progress.Load()
		result, err := j.waitAtMost(ctx, from, min(time.Duration(progress)+idle, timeout))
		if err == nil || j.progress.Load() == progress {
			return result, err
		}
	}
}
