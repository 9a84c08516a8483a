package server

import (
	"context"
	"encoding/json"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/pontoon-registry/pontoon/blobs/cache"
)

// The cacheService between caches has one cacheMethod, and google.protobuf.BytesValue both ways: a cache.Question as JSON, and the bytes.
// NotFound is cache.ErrNotHere. Nodes of different releases call it, so its names stay, and a question may only gain fields.
const (
	cacheService    = "pontoon.cache.v1.CacheService"
	cacheMethod     = "Read"
	cacheMethodPath = "/" + cacheService + "/" + cacheMethod
)

// cachePeers implements cache.Peers.
type cachePeers struct {
	nodes func() (self string, others []string)
	conn  func(node string) (grpc.ClientConnInterface, error)
}

func (p cachePeers) Nodes() (string, []string) { return p.nodes() }

func (p cachePeers) Ask(ctx context.Context, node string, q cache.Question) ([]byte, error) {
	conn, err := p.conn(node)
	if err != nil {
		return nil, err
	}
	question, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	var piece wrapperspb.BytesValue
	err = conn.Invoke(ctx, cacheMethodPath, wrapperspb.Bytes(question), &piece)
	if code := status.Code(err); code == codes.NotFound || code == codes.Unimplemented { // it has no cache, or an older release
		return nil, cache.ErrNotHere
	}
	return piece.GetValue(), err
}

// serveCache lets other nodes ask c.
func serveCache(on grpc.ServiceRegistrar, c *cache.Cache) {
	answer := func(ctx context.Context, request any) (any, error) {
		var q cache.Question
		if err := json.Unmarshal(request.(*wrapperspb.BytesValue).GetValue(), &q); err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "read the request: %v", err)
		}
		piece, err := c.Answer(ctx, q)
		if errors.Is(err, cache.ErrNotHere) {
			return nil, status.Error(codes.NotFound, err.Error())
		}
		return wrapperspb.Bytes(piece), err
	}
	handler := func(_ any, ctx context.Context, decode func(any) error, check grpc.UnaryServerInterceptor) (any, error) {
		request := new(wrapperspb.BytesValue)
		if err := decode(request); err != nil {
			return nil, err
		}
		if check == nil {
			return answer(ctx, request)
		}
		return check(ctx, request, &grpc.UnaryServerInfo{FullMethod: cacheMethodPath}, answer) // the transport refuses strangers there
	}
	on.RegisterService(&grpc.ServiceDesc{ServiceName: cacheService, Methods: []grpc.MethodDesc{{MethodName: cacheMethod, Handler: handler}}}, nil)
}
