package ledger

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Limits of batches and queues. They apply to both log entries and forwarding RPCs.
const (
	// batchCommands and batchBytes limit a batch. A single command may be as large as meta.MaxCommand.
	batchCommands = 256
	batchBytes    = 256 << 10
	// queueBytes and queueAge limit a queue. Beyond them, commands are rejected immediately instead of timing out later.
	queueBytes = 32 << 20
	queueAge   = 5 * time.Second
)

// call is one encoded command on its way to the log.
type call struct {
	command []byte
	queued  time.Time
	// span is nil unless the command is traced.
	span trace.Span
	// done receives exactly one outcome. It is buffered, so that the sender does not block if the caller has left.
	done chan outcome
}

// outcome is either the state machine's result for a call, which may be a rejection, or an error. The error is
// KIND_UNAVAILABLE (certainly not applied, and no copy remains), KIND_OUTCOME_UNKNOWN, or describes an invalid command.
type outcome struct {
	result *metav1.Result
	err    error
}

func newCall(command []byte) *call {
	return &call{command: command, queued: time.Now(), done: make(chan outcome, 1)}
}

// queue is a FIFO of calls that are taken in batches. It is limited in size and age, and is safe for concurrent use.
type queue struct {
	// wake is signaled while there may be calls to take.
	wake chan struct{}

	// mu guards the fields below.
	mu    sync.Mutex
	calls []*call
	bytes int
	// closed is set by drain.
	closed bool
}

// errStopped marks a rejection by a drained queue. Retrying cannot succeed.
var errStopped = errors.New("queue stopped")

func newQueue() *queue { return &queue{wake: make(chan struct{}, 1)} }

// put appends a call, or returns KIND_UNAVAILABLE.
func (q *queue) put(c *call) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return fmt.Errorf("%w (%w)", refusal.Unavailable("this node is shutting down"), errStopped)
	}
	if q.bytes+len(c.command) > queueBytes {
		return refusal.Unavailable("%d commands of %d bytes are already queued, the limit is %d bytes: try again",
			len(q.calls), q.bytes, queueBytes)
	}
	if len(q.calls) > 0 && c.queued.Sub(q.calls[0].queued) > queueAge {
		return refusal.Unavailable("commands have waited for more than %v: try again", queueAge)
	}
	q.calls = append(q.calls, c)
	q.bytes += len(c.command)
	pace.Signal(q.wake)
	return nil
}

// size returns the queued bytes.
func (q *queue) size() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return int64(q.bytes)
}

// take waits for calls and returns the next batch. It returns the context's error if ctx ends while the queue is empty.
func (q *queue) take(ctx context.Context) ([]*call, error) {
	for {
		if batch := q.popBatch(); len(batch) > 0 {
			return batch, nil
		}
		select {
		case <-q.wake:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (q *queue) popBatch() []*call {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, size := 0, 0
	for n < len(q.calls) && n < batchCommands {
		size += len(q.calls[n].command)
		if n > 0 && size > batchBytes {
			size -= len(q.calls[n].command)
			break
		}
		n++
	}
	batch := q.calls[:n:n]
	q.calls, q.bytes = q.calls[n:], q.bytes-size
	if len(q.calls) > 0 {
		pace.Signal(q.wake)
	} else {
		q.calls = nil // release the backing array
	}
	return batch
}

// drain closes the queue and rejects all queued and future calls.
func (q *queue) drain() {
	err := refusal.Unavailable("this node is shutting down")
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	for {
		batch := q.popBatch()
		if len(batch) == 0 {
			return
		}
		finishAll(batch, outcome{err: err})
	}
}

func finishAll(calls []*call, o outcome) {
	for _, c := range calls {
		c.done <- o
	}
}

// outcomeOf converts an outcome from its wire format.
func outcomeOf(o *clusterv1.Outcome) outcome {
	if r := o.GetRefusal(); r != nil {
		return outcome{err: meta.FromRefusal(r)}
	}
	if o.GetResult() == nil {
		return outcome{err: refusal.UnknownOutcome("the leader returned no result for the command")}
	}
	return outcome{result: o.GetResult()}
}

// proto converts the outcome to its wire format.
func (o outcome) proto() *clusterv1.Outcome {
	var refused *meta.Error
	switch {
	case o.err == nil:
		return &clusterv1.Outcome{Result: o.result}
	case errors.As(o.err, &refused):
		return &clusterv1.Outcome{Refusal: refused.Proto()}
	default:
		return &clusterv1.Outcome{Refusal: refusal.UnknownOutcome("%v", o.err).Proto()}
	}
}
