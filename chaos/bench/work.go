package bench

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// ErrNoAPI means that a server does not implement the API that a load uses.
var ErrNoAPI = errors.New("lacks the API")

// failureBackoff is the pause after a failed operation, which avoids a tight loop against a server that is down.
const failureBackoff = 50 * time.Millisecond

// Done is the result of one operation.
type Done struct {
	Bytes int64
	// Waited is the latency to report if it is only part of the operation's duration. Zero means the whole duration.
	Waited time.Duration
}

// An Operation is one client action, which consists of one or more requests. It is called concurrently.
type Operation func(context.Context) (Done, error)

// Work summarizes what the clients did in one turn. Operations, Bytes and Latencies cover only successful operations.
type Work struct {
	Operations int             `json:"operations"`
	Failed     int             `json:"failed"`
	Bytes      int64           `json:"bytes"`
	Took       time.Duration   `json:"nanoseconds"`
	Latencies  []time.Duration `json:"-"`
	Err        error           `json:"-"` // one of the errors
}

func (w *Work) record(done Done, took time.Duration, err error) {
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

// percentile returns the p-th latency percentile in milliseconds.
func (w *Work) percentile(p int) float64 {
	if len(w.Latencies) == 0 {
		return 0
	}
	slices.Sort(w.Latencies)
	return w.Latencies[(len(w.Latencies)*p+99)/100-1].Seconds() * 1000
}

// Once runs the operation once on each of the concurrent clients.
func Once(ctx context.Context, clients int, do Operation) Work {
	return For(ctx, clients, 0, do)
}

// For repeats the operation on each client for the given duration, and at least once. Operations in progress are
// completed, and their time is included.
func For(ctx context.Context, clients int, during time.Duration, do Operation) Work {
	end := time.Now().Add(during)
	return repeat(ctx, clients, func() bool { return time.Now().Before(end) }, do)
}

// While is like For, but runs until meanwhile returns. It calls meanwhile in the caller's goroutine.
func While(ctx context.Context, clients int, meanwhile func(), do Operation) (w Work) {
	running, stop := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	group.Go(func() { w = repeat(ctx, clients, func() bool { return running.Err() == nil }, do) })
	meanwhile()
	return
}

// runTimes calls do count times, spread over concurrent clients.
func runTimes(ctx context.Context, count int, do func(ctx context.Context, i int) error) error {
	const clients = 64
	return runClients(clients, func(client int, w *Work) {
		for i := client; i < count && w.Err == nil; i += clients {
			w.Err = do(ctx, i)
		}
	}).Err
}

func repeat(ctx context.Context, clients int, more func() bool, do Operation) Work {
	return runClients(clients, func(_ int, w *Work) {
		for again := true; again; again = more() && ctx.Err() == nil {
			began := time.Now()
			done, err := do(ctx)
			w.record(done, time.Since(began), err)
			if err != nil {
				time.Sleep(failureBackoff)
			}
		}
	})
}

// runClients runs the clients concurrently and sums their work.
func runClients(clients int, run func(client int, w *Work)) (sum Work) {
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
