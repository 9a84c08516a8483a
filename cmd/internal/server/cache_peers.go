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

// The gRPC service between caches has one method. Its request and response are google.protobuf.BytesValue: a
// cache.Question as JSON, and the requested bytes. The status NotFound means cache.ErrNotHere. Nodes of different
// releases call each other, so these names must not change, and cache.Question may only gain fields.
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
	request, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	var data wrapperspb.BytesValue
	err = conn.Invoke(ctx, cacheMethodPath, wrapperspb.Bytes(request), &data)
	if code := status.Code(err); code == codes.NotFound || code == codes.Unimplemented { // Unimplemented: no cache, or an older release
		return nil, cache.ErrNotHere
	}
	return data.GetValue(), err
}

// serveCache registers the service through which other nodes read from c.
func serveCache(registrar grpc.ServiceRegistrar, c *cache.Cache) {
	read := func(ctx context.Context, request any) (any, error) {
		var q cache.Question
		if err := json.Unmarshal(request.(*wrapperspb.BytesValue).GetValue(), &q); err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "read the request: %v", err)
		}
		data, err := c.Answer(ctx, q)
		if errors.Is(err, cache.ErrNotHere) {
			return nil, status.Error(codes.NotFound, err.Error())
		}
		return wrapperspb.Bytes(data), err
	}
	handler := func(_ any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		request := new(wrapperspb.BytesValue)
		if err := decode(request); err != nil {
			return nil, err
		}
		if interceptor == nil {
			return read(ctx, request)
		}
		// The interceptor rejects callers from outside the cluster.
		return interceptor(ctx, request, &grpc.UnaryServerInfo{FullMethod: cacheMethodPath}, read)
	}
	registrar.RegisterService(&grpc.ServiceDesc{
		ServiceName: cacheService,
		Methods:     []grpc.MethodDesc{{MethodName: cacheMethod, Handler: handler}},
	}, nil)
}
