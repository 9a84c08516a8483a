package ledger

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// entriesInFlight is how many log entries of ours Raft works on at once:
	// while one waits for followers the next is written to disk, and while all are
	// busy commands gather, which is what makes groups (group commit).
	entriesInFlight = 4
	// EnqueueTimeout is how long Raft's main loop may be too busy to take an entry.
	EnqueueTimeout = 2 * time.Second
	entryFormat    = 1
	// entryCommands is the field number of Entry.commands.
	entryCommands = 4
)

// committer is the leader's group commit: calls that wait go into one log
// entry, stamped with the time. It runs on every node and refuses all
// while the node does not lead.
//
//	queue ─take→ dispatch ─Raft.Apply→ flight ─FSM→ complete ─→ calls
type committer struct {
	*Config
	queue  *queue
	flight chan group
}

// group is a dispatched log entry.
type group struct {
	calls  []*call
	future raft.ApplyFuture
}

func newCommitter(cfg *Config) *committer {
	// One is held by complete, one by dispatch.
	return &committer{Config: cfg, queue: newQueue(), flight: make(chan group, entriesInFlight-2)}
}

// dispatch hands groups to Raft until ctx ends, then refuses what waits. It
// ends before Raft is shut down: Raft forgets to answer what it has queued then.
func (c *committer) dispatch(ctx context.Context) error {
	defer close(c.flight)
	for {
		calls, err := c.queue.take(ctx)
		if err != nil {
			c.queue.drain()
			return nil
		}
		clusterTime, wallTime, err := c.Stamp()
		if err != nil {
			answerAll(calls, outcome{err: err})
			continue
		}
		c.flight <- group{calls: calls, future: c.Apply(encodeGroup(clusterTime, wallTime, calls), EnqueueTimeout)}
	}
}

// complete answers the calls of each group once its entry is applied, or lost.
// It ends when dispatch has, and all in flight is answered.
func (c *committer) complete() error {
	for g := range c.flight {
		c.answer(g)
	}
	return nil
}

func (c *committer) answer(g group) {
	if err := g.future.Error(); err != nil {
		answerAll(g.calls, outcome{err: classify(err)})
		return
	}
	results, ok := g.future.Response().([]*metav1.Result)
	if !ok || len(results) != len(g.calls) {
		answerAll(g.calls, outcome{err: refusal.UnknownOutcome("the state of this node failed while it applied the command")})
		return
	}
	c.Metrics.Committed(len(results))
	for i, call := range g.calls {
		call.done <- outcome{result: results[i]}
	}
}

// classify sorts Raft's errors: what certainly was not appended may be tried
// again freely; of all else the outcome is unknown.
func classify(err error) error {
	for _, never := range []error{raft.ErrNotLeader, raft.ErrLeadershipTransferInProgress, raft.ErrEnqueueTimeout, raft.ErrAbortedByRestore} {
		if errors.Is(err, never) {
			return refusal.Unavailable("the command was not accepted: %v", err)
		}
	}
	return refusal.UnknownOutcome("the leader lost leadership while the command was in progress: %v", err)
}

// EncodeEntry is the log entry of some commands, for who gives it to Raft or to the state himself.
func EncodeEntry(clusterTime, wallTime int64, commands ...*metav1.Command) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(
		&metav1.Entry{Format: entryFormat, ClusterTime: clusterTime, WallTime: wallTime, Commands: commands})
}

// encodeGroup writes an Entry around commands that are encoded already; it is
// what proto.Marshal would write, without decoding them.
func encodeGroup(clusterTime, wallTime int64, calls []*call) []byte {
	size := 64
	for _, c := range calls {
		size += len(c.command) + 8
	}
	head, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(make([]byte, 0, size),
		&metav1.Entry{Format: entryFormat, ClusterTime: clusterTime, WallTime: wallTime})
	if err != nil {
		panic(err) // three integers always encode
	}
	for _, c := range calls {
		head = protowire.AppendTag(head, entryCommands, protowire.BytesType)
		head = protowire.AppendBytes(head, c.command)
	}
	return head
}

// checkCommand refuses what must never reach the log: every node would stop at
// a command that it cannot read (META-2), an older one at a kind that it does not know (META-7).
func checkCommand(encoded []byte, permit func(*metav1.Command) error) error {
	if len(encoded) > meta.MaxCommand {
		return meta.Refuse(metav1.Kind_KIND_TOO_LARGE, metav1.Noun_NOUN_SIZE, "the command has %d bytes, the limit is %d", len(encoded), meta.MaxCommand)
	}
	var c metav1.Command
	if err := proto.Unmarshal(encoded, &c); err != nil {
		return meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_CLUSTER, "the command cannot be decoded: %v", err)
	}
	if c.GetKind() == nil || c.GetEnvelope() == nil {
		return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_CLUSTER,
			"the command has a type that this leader (command version %d) does not support, or has no envelope", meta.NewestVersion)
	}
	return permit(&c)
}
