package bench

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// ErrNoAPI is the answer of a server that does not offer what a load asks for.
var ErrNoAPI = errors.New("lacks the API")

// afterFailure is how long a client rests when an operation failed, so that a server that is down is not asked in a tight loop.
const afterFailure = 50 * time.Millisecond

// Done is what one operation gave.
type Done struct {
	Bytes int64
	// Waited is the operation's latency, where that is only a part of its time; 0: all of it.
	Waited time.Duration
}

// An Operation is one thing that a client does, of one request or of several. Many run at once.
type Operation func(context.Context) (Done, error)

// Work is what clients did in one turn. Operations, Bytes and Latencies are of those that succeeded.
type Work struct {
	Operations int             `json:"operations"`
	Failed     int             `json:"failed"`
	Bytes      int64           `json:"bytes"`
	Took       time.Duration   `json:"nanoseconds"`
	Latencies  []time.Duration `json:"-"`
	Err        error           `json:"-"` // one of the failures
}

func (w *Work) note(done Done, took time.Duration, err error) {
	if err != nil {
		w.add(Work{Failed: 1, Err: err})
		return
	}
	if done.Waited > 0 {
		took = done.Waited
	}
	w.Operations++
	w.Bytes += done.Bytes
	w.Latencies = append(w.Latencies, took)
}

func (w *Work) add(more Work) {
	w.Operations += more.Operations
	w.Failed += more.Failed
	w.Bytes += more.Bytes
	w.Latencies = append(w.Latencies, more.Latencies...)
	if w.Err == nil {
		w.Err = more.Err
	}
}

// percentile is in milliseconds.
func (w *Work) percentile(p int) float64 {
	if len(w.Latencies) == 0 {
		return 0
	}
	slices.Sort(w.Latencies)
	return w.Latencies[(len(w.Latencies)*p+99)/100-1].Seconds() * 1000
}

// Once has each client do the operation once, all at the same moment.
func Once(ctx context.Context, clients int, do Operation) Work {
	return For(ctx, clients, 0, do)
}

// For has each client do the operation, and again until the time is over. What has begun is finished, and its time counts.
func For(ctx context.Context, clients int, during time.Duration, do Operation) Work {
	end := time.Now().Add(during)
	return repeat(ctx, clients, func() bool { return time.Now().Before(end) }, do)
}

// While is For, for as long as a function takes. That runs in the caller's goroutine.
func While(ctx context.Context, clients int, meanwhile func(), do Operation) (w Work) {
	going, stop := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	group.Go(func() { w = repeat(ctx, clients, func() bool { return going.Err() == nil }, do) })
	meanwhile()
	return
}

// times does the operation so often, by many clients.
func times(ctx context.Context, count int, do func(ctx context.Context, i int) error) error {
	const clients = 64
	return together(clients, func(client int, w *Work) {
		for i := client; i < count && w.Err == nil; i += clients {
			w.Err = do(ctx, i)
		}
	}).Err
}

func repeat(ctx context.Context, clients int, more func() bool, do Operation) Work {
	return together(clients, func(_ int, w *Work) {
		for again := true; again; again = more() && ctx.Err() == nil {
			began := time.Now()
			done, err := do(ctx)
			w.note(done, time.Since(began), err)
			if err != nil {
				time.Sleep(afterFailure)
			}
		}
	})
}

// together runs the clients and sums their work.
func together(clients int, run func(client int, w *Work)) (sum Work) {
	all, began := make([]Work, clients), time.Now()
	var group sync.WaitGroup
	for i := range all {
		group.Go(func() { run(i, &all[i]) })
	}
	group.Wait()
	sum.Took = time.Since(began)
	for _, w := range all {
		sum.add(w)
	}
	return sum
}
