package transport

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftv1 "github.com/pontoon-registry/pontoon/proto/pontoon/raft/v1"
)

// raftService passes incoming RPCs to the current Instance.
type raftService struct {
	raftv1.UnimplementedRaftServiceServer
	raft *Raft
}

func (s *raftService) AppendEntries(ctx context.Context, w *raftv1.AppendEntriesRequest) (*raftv1.AppendEntriesResponse, error) {
	req, err := appendFromWire(w)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	deliver := s.deliver
	if IsHeartbeat(req) {
		if err := s.gate(); err != nil {
			return nil, err
		}
		deliver = s.deliverHeartbeat
	}
	resp, err := unpackResponse[*raft.AppendEntriesResponse](deliver(ctx, req))
	if err != nil {
		return nil, err
	}
	if resp.Success && req.LeaderCommitIndex > 0 {
		s.raft.followers.recordLeader(req)
	}
	return appendResponseToWire(resp), nil
}

func (s *raftService) AppendEntriesStream(stream raftv1.RaftService_AppendEntriesStreamServer) error {
	ctx := stream.Context()
	select {
	case s.raft.streams <- struct{}{}:
		defer func() { <-s.raft.streams }()
	case <-ctx.Done():
		return ctx.Err()
	}
	req, err := receiveFrames(s.raft.host.cfg.MaxAppend, stream.Recv)
	if err != nil {
		return frameStatus(err)
	}
	resp, err := unpackResponse[*raft.AppendEntriesResponse](s.deliver(ctx, req))
	if err != nil {
		return err
	}
	return stream.SendAndClose(&raftv1.AppendEntriesStreamResponse{Response: appendResponseToWire(resp)})
}

func (s *raftService) RequestVote(ctx context.Context, w *raftv1.RequestVoteRequest) (*raftv1.RequestVoteResponse, error) {
	if err := s.gate(); err != nil {
		return nil, err
	}
	resp, err := unpackResponse[*raft.RequestVoteResponse](s.deliver(ctx, voteFromWire(w)))
	if err != nil {
		return nil, err
	}
	return voteResponseToWire(resp), nil
}

func (s *raftService) RequestPreVote(ctx context.Context, w *raftv1.RequestPreVoteRequest) (*raftv1.RequestPreVoteResponse, error) {
	if err := s.gate(); err != nil {
		return nil, err
	}
	req := preVoteFromWire(w)
	if i := s.raft.current.Load(); i != nil {
		if before := i.preVote.Load(); before != nil {
			(*before)(ctx, req)
		}
	}
	resp, err := unpackResponse[*raft.RequestPreVoteResponse](s.deliver(ctx, req))
	if err != nil {
		return nil, err
	}
	return preVoteResponseToWire(resp), nil
}

func (s *raftService) TimeoutNow(ctx context.Context, w *raftv1.TimeoutNowRequest) (*raftv1.TimeoutNowResponse, error) {
	if err := s.gate(); err != nil {
		return nil, err
	}
	resp, err := unpackResponse[*raft.TimeoutNowResponse](s.deliver(ctx, timeoutNowFromWire(w)))
	if err != nil {
		return nil, err
	}
	return timeoutNowResponseToWire(resp), nil
}

func (s *raftService) gate() error {
	if err := s.raft.host.cfg.Gate(); err != nil {
		return status.Errorf(codes.Unavailable, "node %s: %v", s.raft.host.cfg.NodeID, err)
	}
	return nil
}

func (s *raftService) accept() error {
	if err := s.raft.host.cfg.Accept(); err != nil {
		return status.Errorf(codes.FailedPrecondition, "node %s: %v", s.raft.host.cfg.NodeID, err)
	}
	return nil
}

// instanceFor returns the current instance. It rejects a request whose header names a sender other than the authenticated
// caller.
func (s *raftService) instanceFor(ctx context.Context, req raft.WithRPCHeader) (*Instance, error) {
	caller, _ := PeerID(ctx)
	if id := string(req.GetRPCHeader().ID); id != caller {
		return nil, status.Errorf(codes.PermissionDenied, "node %s sent a raft request that names node %q as its sender", caller, id)
	}
	if err := s.accept(); err != nil {
		return nil, err
	}
	i := s.raft.current.Load()
	if i == nil {
		return nil, status.Errorf(codes.Unavailable, "raft does not run on node %s", s.raft.host.cfg.NodeID)
	}
	return i, nil
}

// deliverHeartbeat passes a heartbeat directly to Raft's handler, bypassing the main loop, which may be waiting for the
// disk (TRANSPORT-5).
func (s *raftService) deliverHeartbeat(ctx context.Context, req raft.WithRPCHeader) (raft.RPCResponse, error) {
	i, err := s.instanceFor(ctx, req)
	if err != nil {
		return raft.RPCResponse{}, err
	}
	handle := i.heartbeat.Load()
	if handle == nil {
		return i.deliver(ctx, req)
	}
	if !i.heartbeatSlots.TryAcquire(1) {
		return raft.RPCResponse{}, status.Error(codes.Unavailable, "this raft instance was replaced")
	}
	defer i.heartbeatSlots.Release(1)
	responses := make(chan raft.RPCResponse, 1)
	(*handle)(raft.RPC{Command: req, RespChan: responses})
	// The handler responds before it returns, unless Raft has shut down.
	select {
	case resp := <-responses:
		return resp, nil
	default:
		i.end() // also release the requests that are blocked in deliver
		return raft.RPCResponse{}, status.Error(codes.Unavailable, "raft has shut down")
	}
}

// deliver passes a request to Raft's main loop.
func (s *raftService) deliver(ctx context.Context, req raft.WithRPCHeader) (raft.RPCResponse, error) {
	i, err := s.instanceFor(ctx, req)
	if err != nil {
		return raft.RPCResponse{}, err
	}
	return i.deliver(ctx, req)
}

// deliver passes a request to Raft and waits for the response, but no longer than the caller's deadline (TRANSPORT-3).
func (i *Instance) deliver(ctx context.Context, req raft.WithRPCHeader) (raft.RPCResponse, error) {
	responses := make(chan raft.RPCResponse, 1) // buffered, so that Raft never blocks
	select {
	case i.calls <- raft.RPC{Command: req, RespChan: responses}:
	case <-ctx.Done():
		return raft.RPCResponse{}, status.FromContextError(ctx.Err()).Err()
	case <-i.ctx.Done():
		return raft.RPCResponse{}, status.Error(codes.Unavailable, "this raft instance was replaced")
	}
	select {
	case resp := <-responses:
		return resp, nil
	case <-ctx.Done():
		return raft.RPCResponse{}, status.FromContextError(ctx.Err()).Err()
	case <-i.ctx.Done():
		return raft.RPCResponse{}, status.Error(codes.Unavailable, "this raft instance was replaced")
	}
}

// unpackResponse converts Raft's response to type T, or to a gRPC error.
func unpackResponse[T any](resp raft.RPCResponse, err error) (T, error) {
	var none T
	if err != nil {
		return none, err
	}
	if resp.Error != nil {
		// Raft compares the text of some errors, so it must not be changed.
		return none, status.Error(codes.Unknown, resp.Error.Error())
	}
	t, ok := resp.Response.(T)
	if !ok {
		return none, status.Error(codes.Internal, fmt.Sprintf("raft returned %T, not %T", resp.Response, none))
	}
	return t, nil
}

// frameStatus converts an error from receiving frames to a gRPC error. It preserves an existing status and reports
// malformed frames as InvalidArgument.
func frameStatus(err error) error {
	var st interface{ GRPCStatus() *status.Status }
	switch {
	case errors.Is(err, errTooLarge):
		return status.Error(codes.ResourceExhausted, err.Error())
	case errors.As(err, &st):
		return st.GRPCStatus().Err()
	default:
		return status.Error(codes.InvalidArgument, err.Error())
	}
}
