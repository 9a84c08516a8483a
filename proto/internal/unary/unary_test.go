package unary

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const procedure = "/test.Service/Length"

type (
	text   = wrapperspb.StringValue
	number = wrapperspb.Int64Value
)

func length(_ context.Context, req *text) (*number, error) {
	if req.GetValue() == "" {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("empty"))
	}
	return wrapperspb.Int64(int64(len(req.GetValue()))), nil
}

func serve(t *testing.T, handler http.Handler) (*http.Client, string) {
	server := httptest.NewUnstartedServer(handler)
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.Client(), server.URL + procedure
}

func TestInteroperatesWithConnect(t *testing.T) {
	safe := connect.WithIdempotency(connect.IdempotencyNoSideEffects)
	for name, protocol := range map[string]connect.ClientOption{
		"binary": connect.WithClientOptions(),
		"JSON":   connect.WithProtoJSON(),
		"GET":    connect.WithClientOptions(connect.WithHTTPGet(), safe),
		"gRPC":   connect.WithGRPC(),
	} {
		t.Run(name+" client", func(t *testing.T) {
			httpClient, url := serve(t, connect.NewUnaryHandlerSimple(procedure, length, safe))
			client := NewClient[*number](httpClient, url, protocol)
			if res, err := client.Call(t.Context(), wrapperspb.String("abc")); err != nil || res.GetValue() != 3 {
				t.Errorf("got %v, %v; want 3", res, err)
			}
			if res, err := client.Call(t.Context(), (*text)(nil)); res != nil || connect.CodeOf(err) != connect.CodeInvalidArgument {
				t.Errorf("nil request: got %v, %v; want invalid_argument", res, err)
			}
		})
		t.Run(name+" handler", func(t *testing.T) {
			httpClient, url := serve(t, NewHandler(procedure, length, safe))
			client := connect.NewClient[text, number](httpClient, url, protocol)
			if res, err := client.CallUnary(t.Context(), connect.NewRequest(&text{Value: "abc"})); err != nil || res.Msg.GetValue() != 3 {
				t.Errorf("got %v, %v; want 3", res, err)
			}
			if _, err := client.CallUnary(t.Context(), connect.NewRequest(&text{})); connect.CodeOf(err) != connect.CodeInvalidArgument {
				t.Errorf("empty request: got %v, want invalid_argument", err)
			}
		})
	}
}

func TestInterceptorsCanEditAndReplaceMessages(t *testing.T) {
	for _, replace := range []bool{false, true} {
		intercept := connect.WithInterceptors(connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
			return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
				if got := req.Spec().Procedure; got != procedure {
					t.Errorf("got procedure %q, want %q", got, procedure)
				}
				req.Any().(*text).Value += "x"
				if replace {
					header := req.Header()
					req = connect.NewRequest(req.Any().(*text))
					maps.Copy(req.Header(), header)
				}
				res, err := next(ctx, req)
				if err != nil {
					return nil, err
				}
				res.Any().(*number).Value *= 10
				if replace {
					res = connect.NewResponse(res.Any().(*number))
				}
				res.Header().Set("Seen", "header")
				res.Trailer().Set("Seen", "trailer")
				return res, nil
			}
		}))
		httpClient, url := serve(t, NewHandler(procedure, length, intercept))
		ctx, info := connect.NewClientContext(t.Context())
		res, err := NewClient[*number](httpClient, url, intercept).Call(ctx, wrapperspb.String("abc"))
		if err != nil || res.GetValue() != 500 {
			t.Errorf("replace=%t: got %v, %v; want 500", replace, res, err)
		}
		if info.ResponseHeader().Get("Seen") != "header" || info.ResponseTrailer().Get("Seen") != "trailer" {
			t.Errorf("replace=%t: Seen is missing from %v or %v", replace, info.ResponseHeader(), info.ResponseTrailer())
		}
	}
}
