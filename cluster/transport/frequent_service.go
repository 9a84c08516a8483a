package transport

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/pontoon-registry/pontoon/proto/pontoon/raft/v1"
)

// keyCallService is a trailer that distinguishes a method's own Unimplemented error from that of a peer without CallService.
const keyCallService = "pontoon-call-service"

// callService runs the calls that arrive on reused streams. It is also the host's registrar, so that it has all unary methods.
type callService struct {
	raftv1.UnimplementedCallServiceServer
	host    *Host
	methods map[string]unaryMethod
	// stopping is closed when the host stops.
	stopping chan struct{}
	// receiving counts the goroutines that read from streams.
	receiving sync.WaitGroup
}

type unaryMethod func(ctx context.Context, request []byte) ([]byte, error)

// RegisterService implements grpc.ServiceRegistrar.
func (s *callService) RegisterService(desc *grpc.ServiceDesc, service any) {
	s.host.server.RegisterService(desc, service)
	for _, m := range desc.Methods {
		s.methods["/"+desc.ServiceName+"/"+m.MethodName] = func(ctx context.Context, request []byte) ([]byte, error) {
			decode := func(into any) error { return decodeMessage(request, into.(proto.Message)) }
			response, err := m.Handler(service, ctx, decode, nil)
			if err != nil {
				return nil, err
			}
			return proto.Marshal(response.(proto.Message))
		}
	}
}

// Call serves a stream until a call fails or the host stops. It receives in another goroutine, because only returning from the
// handler interrupts Recv, and an idle stream must not delay a shutdown.
func (s *callService) Call(stream raftv1.CallService_CallServer) error {
	stream.SetTrailer(metadata.Pairs(keyCallService, "1"))
	busy := make(chan struct{}, 1)
	done := make(chan error, 1)
	s.receiving.Go(func() { done <- s.serve(stream, busy) })
	select {
	case err := <-done:
		return err
	case <-s.stopping:
	}
	select {
	case err := <-done:
		return err
	case busy <- struct{}{}:
		return status.Errorf(codes.Unavailable, "node %s is shutting down", s.host.cfg.NodeID)
	}
}

// serve runs the calls of a stream. It holds the semaphore busy during each call.
func (s *callService) serve(stream raftv1.CallService_CallServer, busy chan struct{}) error {
	for {
		request, err := stream.Recv()
		if err != nil {
			return err
		}
		select {
		case busy <- struct{}{}:
		default: // Call has ended the stream
			return nil
		}
		response, err := s.run(stream.Context(), request)
		if err != nil {
			return err
		}
		if err := stream.Send(&raftv1.CallResponse{Message: response}); err != nil {
			return err
		}
		<-busy
	}
}

func (s *callService) run(ctx context.Context, request *raftv1.CallRequest) (_ []byte, err error) {
	defer s.host.recoverPanic(request.GetMethod(), &err)
	method := s.methods[request.GetMethod()]
	if method == nil {
		return nil, status.Errorf(codes.Unimplemented, "unknown method %q", request.GetMethod())
	}
	if err := s.host.checkCluster(ctx, request.GetMethod()); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(request.GetTimeout()))
	defer cancel()
	return method(ctx, request.GetMessage())
}
