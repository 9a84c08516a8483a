package unary

import (
	"context"
	"maps"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
)

// request is the form in which the caller's interceptors see a request.
type request struct{ *connect.Request[message] }

// Any returns the method's own request message.
func (r request) Any() any { return r.Msg.Message }

// response is the form in which the caller's interceptors see a response.
type response struct{ *connect.Response[message] }

// Any returns the method's own response message.
func (r response) Any() any { return r.Msg.Message }

// beforeInterceptors converts requests for the caller's interceptors, and converts their responses back.
var beforeInterceptors = connect.WithInterceptors(connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		res, err := next(ctx, request{req.(*connect.Request[message])})
		if err != nil {
			return nil, err
		}
		return sharedResponse(res)
	}
}))

// afterInterceptors converts the requests of the caller's interceptors back, and converts responses for them.
var afterInterceptors = connect.WithInterceptors(connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		req, err := sharedRequest(req)
		if err != nil {
			return nil, err
		}
		res, err := next(ctx, req)
		if err != nil {
			return nil, err
		}
		return response{res.(*connect.Response[message])}, nil
	}
}))

// sharedRequest returns req as a *connect.Request[message]. It copies a request that an interceptor created.
func sharedRequest(req connect.AnyRequest) (connect.AnyRequest, error) {
	if original, ok := req.(request); ok {
		return original.Request, nil
	}
	m, err := as[proto.Message](req.Any())
	if err != nil {
		return nil, err
	}
	shared := connect.NewRequest(&message{m})
	maps.Copy(shared.Header(), req.Header())
	return shared, nil
}

// sharedResponse returns res as a *connect.Response[message]. It copies a response that an interceptor created.
func sharedResponse(res connect.AnyResponse) (connect.AnyResponse, error) {
	if original, ok := res.(response); ok {
		return original.Response, nil
	}
	m, err := as[proto.Message](res.Any())
	if err != nil {
		return nil, err
	}
	shared := connect.NewResponse(&message{m})
	maps.Copy(shared.Header(), res.Header())
	maps.Copy(shared.Trailer(), res.Trailer())
	return shared, nil
}
