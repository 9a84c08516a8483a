package console

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func visitOf(ctx context.Context) *visit {
	return &visit{w: httptest.NewRecorder(), r: httptest.NewRequestWithContext(ctx, http.MethodGet, home, nil)}
}

// clientsWithListTrash returns API clients for a server with the given ListTrash implementation.
func clientsWithListTrash(do func(context.Context, *connect.ServerStream[adminv1.ListTrashResponse]) error) apiClients {
	return newAPIClients(connect.NewServerStreamHandlerSimple(adminv1connect.HistoryServiceListTrashProcedure,
		func(ctx context.Context, _ *adminv1.ListTrashRequest, out *connect.ServerStream[adminv1.ListTrashResponse]) error {
			return do(ctx, out)
		}))
}

//test:race
func TestAbandonedStreamWaitsForItsHandler(t *testing.T) {
	ended := false
	c := clientsWithListTrash(func(_ context.Context, out *connect.ServerStream[adminv1.ListTrashResponse]) error {
		defer func() { ended = true }()
		for {
			if err := out.Send(&adminv1.ListTrashResponse{}); err != nil {
				return err
			}
		}
	})
	taken := 0
	err := invokeStream(visitOf(t.Context()), c.History.ListTrash, &adminv1.ListTrashRequest{}, func(*adminv1.ListTrashResponse) bool {
		taken++
		return taken < 3
	})
	if err != nil || taken != 3 || !ended {
		t.Errorf("got %v after %d messages; the handler has ended: %t", err, taken, ended)
	}
}

//test:race
func TestCallIsCanceledWithPageRequest(t *testing.T) {
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	c := clientsWithListTrash(func(ctx context.Context, _ *connect.ServerStream[adminv1.ListTrashResponse]) error {
		leave()
		<-ctx.Done()
		return ctx.Err()
	})
	err := invokeStream(visitOf(ctx), c.History.ListTrash, &adminv1.ListTrashRequest{}, func(*adminv1.ListTrashResponse) bool { return true })
	if connect.CodeOf(err) != connect.CodeCanceled {
		t.Errorf("got %v", err)
	}
}
