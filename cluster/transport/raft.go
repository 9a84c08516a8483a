package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	raftv1 "github.com/pontoon-registry/pontoon/proto/pontoon/raft/v1"
)

// Raft is the endpoint for Raft RPCs. It lives as long as its Host, whereas a raft.Raft may be shut down and created
// again, each time with a new Instance.
type Raft struct {
	host *Host
	// streams limits the large AppendEntries requests held in memory to two: one from the leader and one from a leader
	// that is being deposed.
	streams chan struct{}
	// receiving counts the goroutines that receive snapshots.
	receiving sync.WaitGroup
	// appending counts the goroutines that send early appends.
	appending sync.WaitGroup
	// followers tracks replication progress while this node is the leader.
	followers *followers

	mu   sync.Mutex // serializes changes of current and guards last
	last *Instance  // the most recently replaced instance, until Quiesce
	// current is nil while Raft is not running on this node.
	current atomic.Pointer[Instance]
}

func newRaft(h *Host) *Raft {
	return &Raft{host: h, streams: make(chan struct{}, 2), followers: newFollowers()}
}

// Instance returns a transport for one raft.Raft and routes incoming RPCs to it. It detaches the previous Instance, whose
// RPCs then fail in both directions.
func (r *Raft) Instance() *Instance {
	ctx, end := context.WithCancel(context.Background())
	i := &Instance{raft: r, calls: make(chan raft.RPC), ctx: ctx, end: end, heartbeatSlots: semaphore.NewWeighted(maxHeartbeatSlots)}
	r.replace(i)
	return i
}

// Detach aborts Raft RPCs in progress and rejects new ones, in both directions, until the next call of Instance. Call it
// before raft.Raft.Shutdown, which would otherwise wait up to AppendTimeout for requests to unreachable peers.
func (r *Raft) Detach() { r.replace(nil) }

func (r *Raft) replace(i *Instance) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old := r.current.Swap(i); old != nil {
		old.end()
		r.last = old
	}
}

// Quiesce waits for the heartbeat handlers of the detached Instance to return, and prevents new ones from starting. Call
// it after Detach. Raft's shutdown does not wait for these handlers, so one of them could overwrite a later term in which
// the next raft.Raft has already voted (CLUSTER-1).
func (r *Raft) Quiesce() {
	r.mu.Lock()
	old := r.last
	r.last = nil
	r.mu.Unlock()
	if old != nil {
		_ = old.heartbeatSlots.Acquire(context.Background(), maxHeartbeatSlots) // fails only when the context ends
	}
}

// Instance implements raft.Transport and raft.WithPreVote. It deliberately omits raft.WithClose, because Raft would close
// the transport at shutdown and the Host outlives it.
type Instance struct {
	raft *Raft
	// calls is unbuffered, so a caller that times out leaves no request that Raft could execute later (TRANSPORT-3).
	calls chan raft.RPC
	// ctx is canceled when the instance is replaced. It is a field because the methods of raft.Transport take no context.
	ctx       context.Context
	end       context.CancelFunc
	heartbeat atomic.Pointer[func(raft.RPC)]
	preVote   atomic.Pointer[func(context.Context, *raft.RequestPreVoteRequest)]
	// heartbeatSlots has one slot taken for each running heartbeat handler. Quiesce takes all slots permanently.
	heartbeatSlots *semaphore.Weighted
}

const maxHeartbeatSlots = 1 << 30

var (
	_ raft.Transport   = (*Instance)(nil)
	_ raft.WithPreVote = (*Instance)(nil)
)

// Consumer implements raft.Transport.
func (i *Instance) Consumer() <-chan raft.RPC { return i.calls }

// LocalAddr implements raft.Transport. Addresses are node ids.
func (i *Instance) LocalAddr() raft.ServerAddress {
	return raft.ServerAddress(i.raft.host.cfg.NodeID)
}

// EncodePeer implements raft.Transport.
func (i *Instance) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer implements raft.Transport.
func (i *Instance) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler implements raft.Transport.
func (i *Instance) SetHeartbeatHandler(cb func(raft.RPC)) {
	if cb == nil {
		i.heartbeat.Store(nil)
		return
	}
	i.heartbeat.Store(&cb)
}

// AppendEntriesPipeline implements raft.Transport. Pipelining is not supported; see the package documentation.
func (i *Instance) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// BeforePreVote sets a hook that runs before each incoming pre-vote request is passed to Raft. The hook may block until
// the request's context ends.
func (i *Instance) BeforePreVote(do func(context.Context, *raft.RequestPreVoteRequest)) {
	i.preVote.Store(&do)
}

// Done returns a channel that is closed when the instance is detached.
func (i *Instance) Done() <-chan struct{} { return i.ctx.Done() }

// IsHeartbeat reports whether r is a heartbeat, in which Raft sets only the term.
func IsHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.Term != 0 && r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// AppendEntries implements raft.Transport.
func (i *Instance) AppendEntries(
	id raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if IsHeartbeat(args) {
		return i.call(id, Control, i.raft.host.cfg.HeartbeatTimeout, func(ctx context.Context, c raftv1.RaftServiceClient) error {
			return i.sendHeartbeat(ctx, c, id, args, resp)
		})
	}
	var err error
	if early := i.raft.followers.takeEarly(id, args); early != nil {
		<-early.done
		args, *resp, err = early.request, early.response, early.err
	} else {
		err = i.sendEntries(id, args, resp)
	}
	if err == nil && resp.Success {
		i.raft.followers.recordAppend(id, args)
	}
	return err
}

// sendEntries sends an AppendEntries request that is not a heartbeat.
func (i *Instance) sendEntries(id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	cfg := &i.raft.host.cfg
	size, overhead := payloadSize(args.Entries)
	if size > cfg.MaxAppend {
		return fmt.Errorf("append to node %s: %w: %d bytes, must be at most %d", id, errTooLarge, size, cfg.MaxAppend)
	}
	timeout := cfg.AppendTimeout + time.Duration(float64(size)/appendRate*float64(time.Second))
	return i.call(id, Log, timeout, func(ctx context.Context, c raftv1.RaftServiceClient) error {
		return i.retryUntilDeadline(ctx, func() error {
			if size+overhead > frameSize {
				return appendStream(ctx, c, args, size, resp, grpc.WaitForReady(true))
			}
			return appendUnary(ctx, c, args, resp, grpc.WaitForReady(true))
		})
	})
}

// retryUntilDeadline repeats call while the peer is unreachable or not ready (Raft is not running there, or it does not
// know its cluster yet). If the call failed immediately, Raft would double its backoff each time, reaching 10 s after a
// dozen failures, and would not shorten it when the peer returns. AppendEntries is idempotent, so retrying is safe.
func (i *Instance) retryUntilDeadline(ctx context.Context, call func() error) error {
	// job.Backoff is not used, because this package must not depend on meta.
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		err := call()
		if c := status.Code(err); c != codes.Unavailable && c != codes.FailedPrecondition {
			return err
		}
		if !pace.Sleep(ctx, pause) {
			return err
		}
		if gateErr := i.raft.host.cfg.Gate(); gateErr != nil {
			return gateErr
		}
	}
}

func appendUnary(
	ctx context.Context,
	c raftv1.RaftServiceClient,
	args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
	opts ...grpc.CallOption,
) error {
	w, err := c.AppendEntries(ctx, appendToWire(args), append(opts, Frequent())...)
	if err != nil {
		return err
	}
	*resp = appendResponseFromWire(w)
	return nil
}

func appendStream(
	ctx context.Context,
	c raftv1.RaftServiceClient,
	args *raft.AppendEntriesRequest,
	size int,
	resp *raft.AppendEntriesResponse,
	opts ...grpc.CallOption,
) error {
	stream, err := c.AppendEntriesStream(ctx, opts...)
	if err != nil {
		return err
	}
	// Send returns io.EOF if the peer has responded early. CloseAndRecv returns the reason.
	if err := sendFrames(args, size, stream.Send); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	w, err := stream.CloseAndRecv()
	if err != nil {
		return err
	}
	*resp = appendResponseFromWire(w.GetResponse())
	return nil
}

// RequestVote implements raft.Transport.
func (i *Instance) RequestVote(
	id raft.ServerID, _ raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	return i.call(id, Control, i.raft.host.cfg.VoteTimeout, func(ctx context.Context, c raftv1.RaftServiceClient) error {
		w, err := c.RequestVote(ctx, voteToWire(args))
		if err != nil {
			return err
		}
		*resp = voteResponseFromWire(w)
		return nil
	})
}

// RequestPreVote implements raft.WithPreVote.
func (i *Instance) RequestPreVote(
	id raft.ServerID, _ raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	return i.call(id, Control, i.raft.host.cfg.VoteTimeout, func(ctx context.Context, c raftv1.RaftServiceClient) error {
		w, err := c.RequestPreVote(ctx, preVoteToWire(args))
		if err != nil {
			return err
		}
		*resp = preVoteResponseFromWire(w)
		return nil
	})
}

// TimeoutNow implements raft.Transport.
func (i *Instance) TimeoutNow(id raft.ServerID, _ raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return i.call(id, Control, i.raft.host.cfg.HandTimeout, func(ctx context.Context, c raftv1.RaftServiceClient) error {
		w, err := c.TimeoutNow(ctx, timeoutNowToWire(args))
		if err != nil {
			return err
		}
		*resp = timeoutNowResponseFromWire(w)
		return nil
	})
}

// call makes one RPC with a deadline, unless Config.Gate returns an error. Gate applies to every RPC: a leader whose main
// loop is stuck still sends empty AppendEntries requests, which prevent an election just as heartbeats do (TRANSPORT-6).
func (i *Instance) call(id raft.ServerID, l Lane, timeout time.Duration, do func(context.Context, raftv1.RaftServiceClient) error) error {
	if err := i.raft.host.cfg.Gate(); err != nil {
		return fmt.Errorf("call node %s: %w", id, err)
	}
	cc, err := i.raft.host.Conn(string(id), l)
	if err != nil {
		return err
	}
	// Raft's interface has no context. The call ends at its deadline, when this instance is replaced, or when the host
	// closes the connection.
	ctx, cancel := context.WithTimeout(i.ctx, timeout)
	defer cancel()
	err = do(ctx, raftv1.NewRaftServiceClient(cc))
	if err != nil && i.ctx.Err() != nil {
		return status.Error(codes.Unavailable, "this raft instance was replaced")
	}
	return err
}
