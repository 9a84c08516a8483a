package admin

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// admission wraps every call: identity and right first, a deadline around it, a kind's code on its error, a record at its end.
type admission struct {
	// closed is Config's.
	closed func() error
	ledger meta.Ledger
	audit  Audit
}

// refusal says why the caller may not make a call, or why a node that is not open does not take it; nil: it goes on.
func (a admission) refusal(ctx context.Context, procedure string) error {
	if err := judgeMethod(ctx, a.ledger, procedure); err != nil {
		return err
	}
	if a.closed == nil || tellsOfOutage(procedure) {
		return nil
	}
	return a.closed()
}

// beforeBody judges a method's right before its message is decoded, which an interceptor cannot: a policy of empty entries
// takes many times its size in memory.
func (a admission) beforeBody(procedure string, next http.Handler) (string, http.Handler) {
	refusals := connect.NewErrorWriter()
	return procedure, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := a.admit(r.Context(), procedure, requestTime, func(ctx context.Context) error {
			return look(ctx, a.ledger, "", func(sight) error { return nil })
		})
		if err != nil {
			a.record(r.Context(), procedure, nil, err)
			_ = refusals.Write(w, r, err) // fails only for a caller who is gone
			return
		}
		next.ServeHTTP(w, r)
	})
}

// WrapUnary implements connect.Interceptor.
func (a admission) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		var res connect.AnyResponse
		err := a.admit(ctx, req.Spec().Procedure, requestTime, func(ctx context.Context) (err error) {
			if res, err = next(ctx, req); err != nil || !isAnonymous(ctx) {
				return err
			}
			return hideUsers(res.Any())
		})
		a.record(ctx, req.Spec().Procedure, req.Any(), err)
		if err != nil {
			return nil, err
		}
		return res, nil
	}
}

// WrapStreamingHandler implements connect.Interceptor.
func (a admission) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		if isAnonymous(ctx) {
			conn = anonymousStream{conn}
		}
		stream := &heard{StreamingHandlerConn: conn}
		err := a.admit(ctx, conn.Spec().Procedure, streamTime, func(ctx context.Context) error {
			return next(ctx, stream)
		})
		a.record(ctx, conn.Spec().Procedure, stream.request, err)
		return err
	}
}

// WrapStreamingClient implements connect.Interceptor; nobody calls from here.
func (admission) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (a admission) admit(ctx context.Context, procedure string, most time.Duration, call func(context.Context) error) error {
	if _, ok := identityOf(ctx); !ok {
		return codeOf(meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED,
			"this call requires the admin socket of the node"))
	}
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, rightKey{}, rights[procedure]), most)
	defer cancel()
	if err := a.refusal(ctx, procedure); err != nil {
		return codeOf(err)
	}
	if err := call(ctx); err != nil {
		if isAnonymous(ctx) {
			err = hideUsersInError(err)
		}
		return codeOf(err)
	}
	return nil
}
