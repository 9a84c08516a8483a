// Package ledger is a node's way to the log: it takes commands to whoever leads, answers once this node's state has
// them, and proves how far the state must have come for a read to be fresh.
//
// It promises that a command takes effect at most once, however often it is sent; that an answer says whether it has
// taken effect, certainly has not, or that nobody knows; and that a read index covers all that was acknowledged before
// the read began. It knows Raft by one function only, and does not decide who leads.
package ledger

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Config is what a Ledger needs of its node. All is required.
type Config struct {
	// NodeID is this node's, BootID that of this start of its process.
	NodeID, BootID string
	// Leaders knows who leads.
	Leaders *Leaders
	// Peer answers the service of another node.
	Peer func(id string) (clusterv1.NodeServiceClient, error)
	// Apply is Raft's: it gives an entry to the log.
	Apply func(entry []byte, timeout time.Duration) raft.ApplyFuture
	// Stamp answers cluster time and wall time, or a refusal while this node does not lead an opened term.
	Stamp func() (clusterTime, wallTime int64, err error)
	// Permit refuses what this node, as the leader, must not let into the log (META-7).
	Permit func(*metav1.Command) error
	// Wait blocks until this node's state has reached an index.
	Wait func(ctx context.Context, index uint64) error
	// OwnIndex answers as the leader, refusing when this node is not one.
	OwnIndex func() (ReadIndex, error)
	// Term is this node's current term.
	Term func() uint64
	// Learn is told of a commit that another node's answer speaks of.
	Learn func(context.Context, transport.Commit)
	// Hold is for how long a write waits for a leader.
	Hold time.Duration
	// Metrics is told what happens.
	Metrics Metrics
}

// Metrics is told what a ledger does. Every method is called on hot paths: it must not block.
type Metrics interface {
	// Proposed: one command has its answer, after that long; kind is the refusal's.
	Proposed(kind metav1.Kind, took time.Duration)
	// Committed: one log entry of so many commands was applied on the leader.
	Committed(commands int)
	// ReadRound: one round trip of the read index served so many reads.
	ReadRound(reads int, took time.Duration, err error)
}

// Ledger takes the commands of one node to the log, wherever the leader is, and proves its reads fresh. Its
// configuration does not change once Run has begun. All methods are safe for concurrent use.
type Ledger struct {
	Config
	proposer *proposer
	commit   *committer
	forward  *forwarder
	reader   *reader
}

// New ties the parts together; nothing runs yet.
func New(cfg Config) *Ledger {
	l := &Ledger{Config: cfg}
	c := &l.Config
	l.commit = newCommitter(c)
	l.forward = &forwarder{Config: c, queue: newQueue()}
	l.proposer = &proposer{Config: c, origin: newOrigin(c.NodeID, c.BootID), local: l.commit.queue, forward: l.forward.queue,
		registering: make(chan struct{}, 1)}
	l.reader = &reader{Config: c, wake: make(chan struct{}, 1), forming: newReadBatch()}
	return l
}

// Run takes commands and reads on their way until ctx ends. Then it refuses what waits.
func (l *Ledger) Run(ctx context.Context) error {
	var g errgroup.Group
	g.Go(func() error { return l.reader.run(ctx) })
	g.Go(func() error { return l.commit.dispatch(ctx) })
	for range forwardCalls {
		g.Go(func() error { return l.forward.run(ctx) })
	}
	return g.Wait()
}

// Complete answers the commands that Raft has taken. It runs beside Run, and ends when that has ended and all are
// answered: shut Raft down only after it.
func (l *Ledger) Complete() error { return l.commit.complete() }

// Propose takes a command to the log and waits until this node's state has it.
func (l *Ledger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	return l.proposer.propose(ctx, c)
}

// Index answers how far the state must have come for a read that begins now, and the instant for which that is proven;
// it tries again until ctx ends, or until then. The error is KIND_UNAVAILABLE.
func (l *Ledger) Index(ctx context.Context, until time.Time) (uint64, time.Time, error) {
	return l.reader.index(ctx, until)
}

// Waiting is the bytes of the commands that wait on this node, for the log or for the leader.
func (l *Ledger) Waiting() int64 { return l.commit.queue.size() + l.forward.queue.size() }

// Take commits, as the leader, what another node forwards, or refuses: never a second hop. It answers the outcome of
// each command, and the last index among them. After an error the outcome of every one is unknown.
func (l *Ledger) Take(ctx context.Context, commands [][]byte) (outcomes []*clusterv1.Outcome, last uint64, err error) {
	if len(commands) > batchCommands {
		return nil, 0, meta.Refuse(metav1.Kind_KIND_TOO_LARGE, metav1.Noun_NOUN_CLUSTER, "%d commands in one call, the limit is %d", len(commands), batchCommands)
	}
	calls := make([]*call, len(commands))
	for i, command := range commands {
		calls[i] = newCall(command)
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
			outcomes[i] = o.proto()
			last = max(last, o.result.GetIndex())
		case <-ctx.Done(): // the caller is gone or out of time
			return nil, 0, ctx.Err()
		}
	}
	return outcomes, last, nil
}
