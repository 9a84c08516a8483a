package transport

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/pontoon-registry/pontoon/proto/pontoon/raft/v1"
)

const (
	// maxIdleStreams limits the streams that a connection keeps open between frequent calls.
	maxIdleStreams = 4
	// maxFrequentRequest is the size above which copying a request costs more than reusing a stream saves.
	maxFrequentRequest = 64 << 10
)

// Frequent returns an option that lets a unary call with a deadline reuse an open stream of Host.Conn (TRANSPORT-11).
// The call must have a small response and no metadata, and its method must not be in Config.Open. Of the other options, only
// grpc.Peer and grpc.WaitForReady are supported.
func Frequent() grpc.CallOption { return frequentOption{} }

type frequentOption struct{ grpc.EmptyCallOption }

// callStream is a stream of CallService. One call at a time uses it.
type callStream struct {
	// rpc is nil until the first call opens it with ctx.
	rpc   raftv1.CallService_CallClient
	ctx   context.Context
	close context.CancelFunc
	// clusterID and incarnation are the identity that this node had before it opened the stream.
	clusterID   string
	incarnation uint64
}

// invokeFrequent makes a call on a reused stream. If handled is false, the peer has not run the call, and the caller must make
// an ordinary one. That is also how connections are established, and how their errors are reported.
func (c *clientConn) invokeFrequent(ctx context.Context, method string, args, reply any, opts []grpc.CallOption) (handled bool, _ error) {
	tcp := c.tcp.Load()
	if !slices.Contains(opts, Frequent()) || tcp == nil || tcp.lacksCallService.Load() || c.cc.GetState() != connectivity.Ready {
		return false, nil
	}
	request := encodeCall(ctx, method, args)
	result, isMessage := reply.(proto.Message)
	if request == nil || !isMessage {
		return false, nil
	}
	start := time.Now()
	s := c.takeStream()
	stop := context.AfterFunc(ctx, s.close)
	defer stop()
	if s.send(c.cc, request) != nil {
		s.close()
		return false, nil
	}
	response, err := s.rpc.Recv()
	if status.Code(err) == codes.Unimplemented && len(s.rpc.Trailer().Get(keyCallService)) == 0 {
		s.close()
		tcp.lacksCallService.Store(true)
		return false, nil
	}
	reportPeer(opts, tcp)
	if err != nil {
		s.close()
		if ctx.Err() != nil {
			err = status.FromContextError(ctx.Err()).Err()
		}
		c.closeIfUnresponsive(start, err)
		return true, err
	}
	if stop() {
		c.keepStream(s)
	}
	return true, decodeMessage(response.GetMessage(), result)
}

// encodeCall returns nil if the call is not suitable for a reused stream.
func encodeCall(ctx context.Context, method string, args any) *raftv1.CallRequest {
	deadline, hasDeadline := ctx.Deadline()
	timeout := time.Until(deadline)
	message, isMessage := args.(proto.Message)
	if !hasDeadline || timeout <= 0 || ctx.Err() != nil || !isMessage || proto.Size(message) > maxFrequentRequest {
		return nil
	}
	encoded, err := proto.Marshal(message)
	if err != nil {
		return nil
	}
	return &raftv1.CallRequest{Method: method, Timeout: int64(timeout), Message: encoded}
}

func decodeMessage(encoded []byte, into proto.Message) error {
	if err := proto.Unmarshal(encoded, into); err != nil {
		return status.Errorf(codes.Internal, "decode %T: %v", into, err)
	}
	return nil
}

// takeStream returns an idle stream, or one that is not open yet.
func (c *clientConn) takeStream() *callStream {
	clusterID, incarnation := c.peer.host.cfg.Identity()
	select {
	case s := <-c.idleStreams:
		if s.clusterID == clusterID && s.incarnation == incarnation {
			return s
		}
		s.close()
	default:
	}
	ctx, cancel := context.WithCancel(context.Background()) // closing the connection ends the stream too
	return &callStream{ctx: ctx, close: cancel, clusterID: clusterID, incarnation: incarnation}
}

// keepStream keeps a stream whose call has received its response. Any other stream could deliver a response that is older than
// the next call, which would make reads stale.
func (c *clientConn) keepStream(s *callStream) {
	select {
	case c.idleStreams <- s:
	default:
		s.close()
	}
}

// send opens the stream if necessary, and queues the request. After an error, no part of the request reaches the peer.
func (s *callStream) send(cc *grpc.ClientConn, request *raftv1.CallRequest) (err error) {
	if s.rpc == nil {
		s.rpc, err = raftv1.NewCallServiceClient(cc).Call(s.ctx)
	}
	if err != nil {
		return err
	}
	return s.rpc.Send(request)
}

// reportPeer sets the address in the result of a grpc.Peer option. It shows the caller that the request may have arrived.
func reportPeer(opts []grpc.CallOption, tcp *watchedConn) {
	for _, option := range opts {
		if o, ok := option.(grpc.PeerCallOption); ok {
			*o.PeerAddr = peer.Peer{Addr: tcp.RemoteAddr()}
		}
	}
}
