package admin

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// interceptor wraps every call. It checks the caller's identity and permission, sets a timeout, maps the error to a
// Connect code, and writes the audit record.
type interceptor struct {
	// closed is Config.Closed.
	closed func() error
	ledger meta.Ledger
	audit  Audit
	// creators is Config.ProjectCreators.
	creators []string
}

// checkCall returns an error if the caller may not make the call, or if the node is not ready to serve it.
func (i interceptor) checkCall(ctx context.Context) error {
	if err := authorizeMethod(ctx, i.ledger); err != nil {
		return err
	}
	if i.closed == nil || methodOf(ctx).worksDuringOutage {
		return nil
	}
	return i.closed()
}

// authorizeBeforeDecoding checks a method's permission before the request is decoded, which a Connect interceptor cannot
// do. It protects the methods that accept large requests: a policy of empty entries takes many times its encoded size in
// memory.
func (i interceptor) authorizeBeforeDecoding(procedure string, next http.Handler) (string, http.Handler) {
	errWriter := connect.NewErrorWriter()
	return procedure, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := i.runCall(r.Context(), procedure, requestTimeout, func(ctx context.Context) error {
			return viewAsCaller(ctx, i.ledger, "", func(callerView) error { return nil })
		})
		if err != nil {
			i.recordCall(r.Context(), procedure, nil, err)
			_ = errWriter.Write(w, r, err) // fails only if the client has disconnected
			return
		}
		next.ServeHTTP(w, r)
	})
}

// WrapUnary implements connect.Interceptor.
func (i interceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		var res connect.AnyResponse
		err := i.runCall(ctx, req.Spec().Procedure, requestTimeout, func(ctx context.Context) (err error) {
			if err := i.prepareRequest(ctx, req.Any()); err != nil {
				return err
			}
			if res, err = next(ctx, req); err != nil {
				return err
			}
			i.warnOfAliases(ctx, req, res)
			i.warnIfOutdated(ctx, res)
			if !isAnonymous(ctx) {
				return nil
			}
			return hideUsers(res.Any())
		})
		i.recordCall(ctx, req.Spec().Procedure, req.Any(), err)
		if err != nil {
			return nil, err
		}
		return res, nil
	}
}

// warnIfOutdated adds a warning to the response to a change, such as a revocation, that the newer state of the cluster will lack.
func (i interceptor) warnIfOutdated(ctx context.Context, res connect.AnyResponse) {
	response, ok := res.Any().(proto.Message)
	if !ok || i.ledger == nil || methodOf(ctx).eventAction == "" {
		return
	}
	_ = i.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // The call has succeeded in any case.
		if cause, _ := v.Outdated(); cause != "" {
			addWarnings(response.ProtoReflect(), []string{"this cluster is outdated and paused: repeat this change in the newer state"})
		}
		return nil
	})
}

// WrapStreamingHandler implements connect.Interceptor.
func (i interceptor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		if isAnonymous(ctx) {
			conn = anonymousStream{conn}
		}
		stream := &recordingStream{StreamingHandlerConn: conn}
		err := i.runCall(ctx, conn.Spec().Procedure, streamTimeout, func(ctx context.Context) error {
			return next(ctx, preparedStream{stream, func(request any) error { return i.prepareRequest(ctx, request) }})
		})
		i.recordCall(ctx, conn.Spec().Procedure, stream.request, err)
		return err
	}
}

// WrapStreamingClient implements connect.Interceptor. It does nothing, because the interceptor is used only by handlers.
func (interceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (i interceptor) runCall(ctx context.Context, procedure string, timeout time.Duration, call func(context.Context) error) error {
	if _, ok := identityOf(ctx); !ok {
		return toConnectError(meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED,
			"this call requires the admin socket of the node"))
	}
	m := methods[procedure]
	m.creators = i.creators
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, methodKey{}, m), cmp.Or(m.timeout, timeout))
	defer cancel()
	if err := i.checkCall(ctx); err != nil {
		return toConnectError(err)
	}
	if err := call(ctx); err != nil {
		if cause := context.Cause(ctx); errors.Is(cause, budget.ErrExhausted) {
			return connect.NewError(connect.CodeResourceExhausted, cause)
		}
		if isAnonymous(ctx) {
			err = hideUsersInError(err)
		}
		return toConnectError(err)
	}
	return nil
}
