// Package unary provides the Connect client and handler that all unary methods of the admin API share.
//
// Go compiles Connect's generic types again for each pair of message types, which adds about 100 kB to the binary for
// each method. This package instantiates them once, with a type that holds any message. proto/internal/connectgen makes
// the generated code use it.
//
// The wire format is Connect's. Interceptors get the method's own message types from Any, but cannot assert that a
// request is a *connect.Request[T] or a response a *connect.Response[T]. Codecs must unmarshal into any proto.Message.
// Message initializers in the options are ignored.
package unary

import (
	"context"
	"fmt"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
)

// message holds a request or a response. It is itself a proto.Message, so codecs read and write the message that it holds.
type message struct{ proto.Message }

// initialize puts an empty M into a message before Connect unmarshals into it.
func initialize[M proto.Message](_ connect.Spec, target any) error {
	var zero M
	target.(*message).Message = zero.ProtoReflect().Type().New().Interface()
	return nil
}

// Client calls a unary method that responds with Res.
type Client[Res proto.Message] struct {
	client *connect.Client[message, message]
}

// NewClient is like connect.NewClient.
func NewClient[Res proto.Message](httpClient connect.HTTPClient, url string, options ...connect.ClientOption) *Client[Res] {
	return &Client[Res]{connect.NewClient[message, message](httpClient, url,
		beforeInterceptors, connect.WithClientOptions(options...), afterInterceptors, connect.WithResponseInitializer(initialize[Res]))}
}

// Call sends req and returns the response.
func (c *Client[Res]) Call(ctx context.Context, req proto.Message) (Res, error) {
	res, err := c.client.CallUnary(ctx, connect.NewRequest(&message{req}))
	if err != nil {
		var zero Res
		return zero, err
	}
	return as[Res](res.Msg.Message)
}

// NewHandler is like connect.NewUnaryHandlerSimple.
func NewHandler[Req, Res proto.Message](
	procedure string, method func(context.Context, Req) (Res, error), options ...connect.HandlerOption,
) *connect.Handler {
	handle := func(ctx context.Context, m *message) (*message, error) {
		req, err := as[Req](m.Message)
		if err != nil {
			return nil, err
		}
		res, err := method(ctx, req)
		return &message{res}, err
	}
	return connect.NewUnaryHandlerSimple(procedure, handle,
		beforeInterceptors, connect.WithHandlerOptions(options...), afterInterceptors, connect.WithRequestInitializer(initialize[Req]))
}

// as returns m as an M. It fails only if an interceptor replaced a message with one of another type.
func as[M proto.Message](m any) (M, error) {
	typed, ok := m.(M)
	if !ok {
		return typed, connect.NewError(connect.CodeInternal, fmt.Errorf("unexpected message type %T", m))
	}
	return typed, nil
}
