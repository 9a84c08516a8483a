// Package ledger implements a node's write and read paths. It sends commands to the Raft leader, waits until the local
// state has applied them, and obtains the read index for linearizable reads.
//
// # Guarantees
//
//   - A command takes effect at most once, however often it is sent.
//   - The result of a write states that it took effect, that it certainly did not, or that the outcome is unknown.
//   - A read index covers every write that was acknowledged before the read began.
//
// # Non-guarantees
//
//   - The package does not elect or detect the leader. It submits entries to Raft only through Config.Apply.
package ledger

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Config connects a Ledger to its node. All fields except Tracer are required.
type Config struct {
	// NodeID identifies the node, and BootID this start of its process.
	NodeID, BootID string
	// Leaders tracks the current leader.
	Leaders *Leaders
	// Peer returns a client for another node.
	Peer func(id string) (clusterv1.NodeServiceClient, error)
	// Apply submits an entry to Raft.
	Apply func(entry []byte, timeout time.Duration) raft.ApplyFuture
	// Stamp returns the cluster time and wall time for a new entry. It fails unless this node leads an opened term.
	Stamp func() (clusterTime, wallTime int64, err error)
	// Admit rejects an encoded command that this leader cannot append now. Unlike after Permit, the proposer retries. It may be nil.
	Admit func(command []byte) error
	// Permit rejects commands that the leader must not append, such as those newer than the cluster's version (META-7).
	Permit func(*metav1.Command) error
	// Wait blocks until the local state has reached index.
	Wait func(ctx context.Context, index uint64) error
	// OwnIndex returns this node's read index. It fails unless this node is the leader.
	OwnIndex func() (ReadIndex, error)
	// Term returns this node's current term.
	Term func() uint64
	// Learn receives the commits that the leader reports in its responses.
	Learn func(context.Context, transport.Commit)
	// Hold is how long a write waits for a leader.
	Hold time.Duration
	// Metrics receives measurements.
	Metrics Metrics
	// Tracer, if set, records the commands of traced requests, including those that other nodes forward.
	Tracer trace.Tracer
}

// Metrics receives a Ledger's measurements. Its methods are called on hot paths and must not block.
type Metrics interface {
	// Proposed records one finished proposal, with the kind of its error and its duration.
	Proposed(kind metav1.Kind, took time.Duration)
	// Committed records that the leader applied a log entry with this number of commands.
	Committed(commands int)
	// ReadRound records one read index round and the number of reads that it served.
	ReadRound(reads int, took time.Duration, err error)
}

// Ledger sends one node's commands to the leader and obtains read indexes for its reads. Its Config must not change once
// Run has started. All methods are safe for concurrent use.
type Ledger struct {
	Config
	proposer *proposer
	commit   *committer
	forward  *forwarder
	reader   *reader
}

// New returns a Ledger. It starts no goroutines.
func New(cfg Config) *Ledger {
	l := &Ledger{Config: cfg}
	c := &l.Config
	l.commit = newCommitter(c)
	l.forward = &forwarder{Config: c, queue: newQueue()}
	l.proposer = &proposer{Config: c, origin: newOrigin(c.NodeID, c.BootID), local: l.commit.queue, forward: l.forward.queue,
		registering: make(chan struct{}, 1)}
	l.reader = &reader{Config: c, wake: make(chan struct{}, 1), pending: newReadBatch()}
	return l
}

// Run processes commands and reads until ctx ends, and then rejects those that are still queued.
func (l *Ledger) Run(ctx context.Context) error {
	var g errgroup.Group
	g.Go(func() error { return l.reader.run(ctx) })
	g.Go(func() error { return l.commit.dispatch(ctx) })
	for range forwardCalls {
		g.Go(func() error { return l.forward.run(ctx) })
	}
	return g.Wait()
}

// Complete delivers the outcomes of the commands that Raft has accepted. Call it concurrently with Run. It returns after
// Run has returned and all outcomes are delivered. Shut Raft down only after that.
func (l *Ledger) Complete() error { return l.commit.complete() }

// Propose commits a command and waits until the local state has applied it.
func (l *Ledger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	return l.proposer.propose(ctx, c)
}

// Index returns the index that the state must reach for a read that begins now, and the time as of which that index is
// current. It retries until ctx ends or the deadline until passes. The error is KIND_UNAVAILABLE.
func (l *Ledger) Index(ctx context.Context, until time.Time) (uint64, time.Time, error) {
	return l.reader.index(ctx, until)
}

// RoundTime returns how long it took to obtain the last read index, or 0 before the first.
func (l *Ledger) RoundTime() time.Duration { return time.Duration(l.reader.times.last.Load()) }

// Waiting returns the size in bytes of the commands on this node that wait to be appended or forwarded.
func (l *Ledger) Waiting() int64 { return l.commit.queue.size() + l.forward.queue.size() }

// Take commits commands that another node has forwarded. If this node is not the leader, it rejects them and never
// forwards them again. It returns each command's outcome and the highest index among them. After an error, all outcomes
// are unknown.
func (l *Ledger) Take(ctx context.Context, commands [][]byte) (outcomes []*clusterv1.Outcome, last uint64, err error) {
	return l.TakeRequest(ctx, &clusterv1.ProposeRequest{Commands: commands})
}

// TakeRequest is Take for the commands of r. It also continues their traces.
func (l *Ledger) TakeRequest(ctx context.Context, r *clusterv1.ProposeRequest) (outcomes []*clusterv1.Outcome, last uint64, err error) {
	commands, parents := r.GetCommands(), r.GetTraceparents()
	if len(commands) > batchCommands {
		return nil, 0, meta.Refuse(metav1.Kind_KIND_TOO_LARGE, metav1.Noun_NOUN_CLUSTER, "%d commands in one call, the limit is %d",
			len(commands), batchCommands)
	}
	calls := make([]*call, len(commands))
	for i, command := range commands {
		calls[i] = newCall(command)
		if i < len(parents) {
			calls[i].span = l.continueTrace(parents[i])
		}
		err := checkCommand(command, l.Permit)
		if err == nil {
			err = l.commit.queue.put(calls[i])
		}
		if err != nil {
			calls[i].done <- outcome{err: err}
		}
	}
	outcomes = make([]*clusterv1.Outcome, len(calls))
	for i, c := range calls {
		select {
		case o := <-c.done:
			endSpan(c.span, o)
			outcomes[i] = o.proto()
			last = max(last, o.result.GetIndex())
		case <-ctx.Done(): // the caller canceled or timed out
			for _, unfinished := range calls[i:] {
				endSpan(unfinished.span, outcome{err: ctx.Err()})
			}
			return nil, 0, ctx.Err()
		}
	}
	return outcomes, last, nil
}
