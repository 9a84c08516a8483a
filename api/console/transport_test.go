package console

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func visitOf(ctx context.Context) *visit {
	return &visit{w: httptest.NewRecorder(), r: httptest.NewRequestWithContext(ctx, http.MethodGet, home, nil)}
}

// trashThat are the calls over a ListTrash that does what it is told.
func trashThat(log *slog.Logger, do func(context.Context, *connect.ServerStream[adminv1.ListTrashResponse]) error) calls {
	return newCalls(connect.NewServerStreamHandlerSimple(adminv1connect.HistoryServiceListTrashProcedure,
		func(ctx context.Context, _ *adminv1.ListTrashRequest, out *connect.ServerStream[adminv1.ListTrashResponse]) error {
			return do(ctx, out)
		}), log)
}

func TestAStreamThatIsLeftEndsItsHandlerBeforeThePageGoesOn(t *testing.T) {
	ended := false
	c := trashThat(nil, func(_ context.Context, out *connect.ServerStream[adminv1.ListTrashResponse]) error {
		defer func() { ended = true }()
		for {
			if err := out.Send(&adminv1.ListTrashResponse{}); err != nil {
				return err
			}
		}
	})
	taken := 0
	err := each(visitOf(t.Context()), c.History.ListTrash, &adminv1.ListTrashRequest{}, func(*adminv1.ListTrashResponse) bool {
		taken++
		return taken < 3
	})
	if err != nil || taken != 3 || !ended {
		t.Errorf("got %v after %d messages; the handler has ended: %t", err, taken, ended)
	}
}

func TestACallEndsWithItsPage(t *testing.T) {
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	c := trashThat(nil, func(ctx context.Context, _ *connect.ServerStream[adminv1.ListTrashResponse]) error {
		leave()
		<-ctx.Done()
		return ctx.Err()
	})
	err := each(visitOf(ctx), c.History.ListTrash, &adminv1.ListTrashRequest{}, func(*adminv1.ListTrashResponse) bool { return true })
	if connect.CodeOf(err) != connect.CodeCanceled {
		t.Errorf("got %v", err)
	}
}

func TestACallThatPanicsFailsItsPageAndNotTheNode(t *testing.T) {
	var logged strings.Builder
	c := trashThat(slog.New(slog.NewTextHandler(&logged, nil)), func(context.Context, *connect.ServerStream[adminv1.ListTrashResponse]) error {
		panic("a defect")
	})
	err := each(visitOf(t.Context()), c.History.ListTrash, &adminv1.ListTrashRequest{}, func(*adminv1.ListTrashResponse) bool { return true })
	if err == nil || statusOf(err) != http.StatusInternalServerError || !strings.Contains(logged.String(), "a defect") {
		t.Errorf("got %v, and the log %q", err, &logged)
	}
}
