package api

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// requestState is the server's state for one request. Functions such as RequestID, Phase and NoteUser find it in the
// request's context, and may be called from any goroutine.
type requestState struct {
	id     string
	begin  time.Time
	route  route
	timing timing
	// trace is nil unless the request is traced and sampled.
	trace *requestTrace
	user  atomic.Pointer[string]
	// caller and failure are recorded in the audit log.
	caller  atomic.Pointer[caller]
	failure atomic.Pointer[meta.Error]
	// clientWait is the time spent in body reads and response writes, in nanoseconds.
	clientWait atomic.Int64
}

type requestStateKey struct{}

func newRequestState(r *http.Request) *requestState {
	return &requestState{id: requestID(r.Header), begin: time.Now(), route: classify(r.URL.Path)}
}

func requestStateOf(ctx context.Context) *requestState {
	state, _ := ctx.Value(requestStateKey{}).(*requestState)
	return state
}

// RequestID returns the ID of the request that ctx belongs to, or "" outside a request. An ID consists of at most 128
// letters, digits and characters from "-_.:/+=@". It is passed to other nodes in the envelope of Raft commands.
func RequestID(ctx context.Context) string {
	if state := requestStateOf(ctx); state != nil {
		return state.id
	}
	return ""
}

// NoteUser records the user name for the access log. It does nothing outside a request.
func NoteUser(ctx context.Context, name string) {
	if state := requestStateOf(ctx); state != nil && name != "" {
		state.user.Store(&name)
	}
}

// NoteRepository records the repository for the audit log and webhooks, if it differs from the name in the request path.
// It must be called from the goroutine that serves the request.
func NoteRepository(ctx context.Context, name string) {
	if state := requestStateOf(ctx); state != nil {
		state.route.name = name
	}
}

func (state *requestState) userName() string {
	if p := state.user.Load(); p != nil {
		return *p
	}
	return ""
}

// serverTime returns total minus the time spent waiting for the client.
func (state *requestState) serverTime(total time.Duration) time.Duration {
	return max(total-time.Duration(state.clientWait.Load()), 0)
}
