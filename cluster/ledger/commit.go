package ledger

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// entriesInFlight limits the entries that Raft processes at once. While one waits for followers, the next is written
	// to disk. At the limit, commands accumulate into larger batches (group commit).
	entriesInFlight = 4
	// EnqueueTimeout is how long a proposal waits for Raft's main loop to accept it.
	EnqueueTimeout = 2 * time.Second
	entryFormat    = 1
	// entryCommands is the field number of Entry.commands.
	entryCommands = 4
)

// committer implements the leader's group commit: it combines queued calls into one timestamped log entry. It runs on
// every node, and rejects all calls while the node is not the leader.
//
//	queue ─take→ dispatch ─Raft.Apply→ inFlight ─FSM→ complete ─→ calls
type committer struct {
	*Config
	queue    *queue
	inFlight chan group
}

// group is a batch of calls that was passed to Raft as one entry.
type group struct {
	calls  []*call
	future raft.ApplyFuture
}

func newCommitter(cfg *Config) *committer {
	// complete and dispatch each hold one more group.
	return &committer{Config: cfg, queue: newQueue(), inFlight: make(chan group, entriesInFlight-2)}
}

// dispatch passes batches to Raft until ctx ends, and then rejects the queued calls. It must return before Raft shuts
// down, because Raft never completes futures that are still queued then.
func (c *committer) dispatch(ctx context.Context) error {
	defer close(c.inFlight)
	for {
		calls, err := c.queue.take(ctx)
		if err != nil {
			c.queue.drain()
			return nil
		}
		traceDequeued(calls)
		clusterTime, wallTime, err := c.Stamp()
		if err != nil {
			finishAll(calls, outcome{err: err})
			continue
		}
		calls = slices.DeleteFunc(calls, c.rejectUnlessAdmitted)
		if len(calls) == 0 {
			continue
		}
		c.inFlight <- group{calls: calls, future: c.Apply(encodeGroup(clusterTime, wallTime, calls), EnqueueTimeout)}
	}
}

// rejectUnlessAdmitted finishes a call that Admit rejects, and reports whether it did.
func (c *committer) rejectUnlessAdmitted(queued *call) bool {
	if c.Admit == nil {
		return false
	}
	err := c.Admit(queued.command)
	if err != nil {
		queued.done <- outcome{err: err}
	}
	return err != nil
}

// complete delivers the outcomes of each group once its entry is applied or has failed. It returns after dispatch has
// returned and all groups are complete.
func (c *committer) complete() error {
	for g := range c.inFlight {
		c.finish(g)
	}
	return nil
}

func (c *committer) finish(g group) {
	if err := g.future.Error(); err != nil {
		finishAll(g.calls, outcome{err: classify(err)})
		return
	}
	results, ok := g.future.Response().([]*metav1.Result)
	if !ok || len(results) != len(g.calls) {
		finishAll(g.calls, outcome{err: refusal.UnknownOutcome("the state of this node failed while it applied the command")})
		return
	}
	c.Metrics.Committed(len(results))
	for i, call := range g.calls {
		call.done <- outcome{result: results[i]}
	}
}

// classify converts a Raft error. The result is KIND_UNAVAILABLE if the entry was certainly not appended, which is safe
// to retry, and KIND_OUTCOME_UNKNOWN otherwise.
func classify(err error) error {
	rejections := []error{raft.ErrNotLeader, raft.ErrLeadershipTransferInProgress, raft.ErrEnqueueTimeout, raft.ErrAbortedByRestore}
	for _, notAppended := range rejections {
		if errors.Is(err, notAppended) {
			return refusal.Unavailable("the command was not accepted: %v", err)
		}
	}
	return refusal.UnknownOutcome("the leader lost leadership while the command was in progress: %v", err)
}

// EncodeEntry encodes commands as one log entry, for callers that pass it directly to Raft or the state machine.
func EncodeEntry(clusterTime, wallTime int64, commands ...*metav1.Command) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(
		&metav1.Entry{Format: entryFormat, ClusterTime: clusterTime, WallTime: wallTime, Commands: commands})
}

// encodeGroup wraps encoded commands in an Entry without decoding them. The result equals the output of proto.Marshal.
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

// checkCommand rejects commands that must never reach the log. An undecodable command would stop every node (META-2), and
// a kind that is too new would stop the older nodes (META-7).
func checkCommand(encoded []byte, permit func(*metav1.Command) error) error {
	if len(encoded) > meta.MaxCommand {
		return meta.Refuse(metav1.Kind_KIND_TOO_LARGE, metav1.Noun_NOUN_SIZE, "the command has %d bytes, the limit is %d",
			len(encoded), meta.MaxCommand)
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
