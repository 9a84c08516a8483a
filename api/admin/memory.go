package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
)

const (
	// BusyHeader marks the response to a call that was rejected for lack of memory before it ran. Any such call is safe to retry.
	BusyHeader = "Pontoon-Busy"
	// pageCost is reserved before a listing runs, in bytes, because the size of its result is not known yet.
	pageCost = 2 << 20
	// responseCost is the memory for each byte of an encoded response, including the message.
	responseCost = 3
	// streamHoldTime is how long a stream may keep memory that other requests need. Some streams never end.
	streamHoldTime = time.Minute
	// drainTimeout limits the time for discarding the body of a rejected request.
	drainTimeout = 10 * time.Second
)

// withMemoryBudget reserves the memory of each call to next, whose requests have at most maxBytes. A Connect interceptor would run
// too late, after the request is decoded.
func withMemoryBudget(b budget.Budget, maxBytes int, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		method := descriptorOf(r.URL.Path)
		if method == nil {
			http.NotFound(w, r)
			return
		}
		request, response := b.AdminRequests.Reserve(), b.AdminResponses.Reserve()
		if method.IsStreamingServer() {
			response = b.AdminStreams.Reserve()
		}
		if isAnonymous(r.Context()) { // visitors must not delay operators
			response = b.Listings.Reserve()
		}
		defer request.Release()
		defer response.Release()
		buffered, err := bufferRequest(w, r, &request, method.Input(), int64(maxBytes))
		if err == nil && isListing(method) && !methods[r.URL.Path].worksDuringOutage {
			err = response.Grow(r.Context(), pageCost)
		}
		if err != nil {
			request.Release()
			rejectUndecoded(w, r, err)
			return
		}
		ctx, cancel := context.WithCancelCause(r.Context())
		defer cancel(nil)
		if method.IsStreamingServer() {
			abort := func() { cancel(budget.ErrExhausted) }
			stopRequest, stopResponse := request.AbortIfNeeded(streamHoldTime, abort), response.AbortIfNeeded(streamHoldTime, abort)
			defer stopRequest()
			defer stopResponse()
		}
		w = budgetedWriter{ResponseWriter: w, memory: &request}
		w = budgetedWriter{ResponseWriter: w, memory: &response, byteCost: responseCost}
		next.ServeHTTP(w, buffered.WithContext(ctx))
	})
}

// rejectUndecoded responds with an error in the protocol of the request.
func rejectUndecoded(w http.ResponseWriter, r *http.Request, err error) {
	if errors.Is(err, budget.ErrExhausted) {
		w.Header().Set("Retry-After", budget.RetryAfter)
		w.Header().Set(BusyHeader, "memory")
		err = connect.NewError(connect.CodeResourceExhausted, err)
	}
	if connect.CodeOf(err) == connect.CodeResourceExhausted && r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close") // an aborted read cancels the context of all later requests on the connection
		drain(w, r)
	}
	_ = connect.NewErrorWriter().Write(w, r, toConnectError(err)) // fails only if the client has disconnected
}

// drain discards the rest of a request body, because many clients read no response until they have sent it.
func drain(w http.ResponseWriter, r *http.Request) {
	if http.NewResponseController(w).SetReadDeadline(time.Now().Add(drainTimeout)) == nil {
		_, _ = io.Copy(io.Discard, r.Body) // unread bytes make net/http close the connection
	}
}

// descriptorOf returns the method with a URL path, or nil.
func descriptorOf(procedure string) protoreflect.MethodDescriptor {
	name := strings.ReplaceAll(strings.TrimPrefix(procedure, "/"), "/", ".")
	found, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name)) // nil if it is not found
	method, _ := found.(protoreflect.MethodDescriptor)
	return method
}

// isListing reports whether a method reserves pageCost: lists, searches, exports, and unary methods that are named Get or declared free of
// side effects. The results of other methods, such as PlanRetention and DownloadSbom, count only while they are sent.
func isListing(method protoreflect.MethodDescriptor) bool {
	name := string(method.Name())
	if strings.HasPrefix(name, "List") || strings.HasPrefix(name, "Search") || strings.HasPrefix(name, "Export") {
		return true
	}
	options, _ := method.Options().(*descriptorpb.MethodOptions)
	isRead := strings.HasPrefix(name, "Get") || options.GetIdempotencyLevel() == descriptorpb.MethodOptions_NO_SIDE_EFFECTS
	return isRead && !method.IsStreamingServer()
}

// budgetedWriter writes a response through a reservation, so that a slow client cannot keep that memory.
type budgetedWriter struct {
	http.ResponseWriter
	memory *budget.Reservation
	// byteCost is the minimum reservation for each byte of a write.
	byteCost int64
}

func (w budgetedWriter) Write(p []byte) (int, error) {
	before := w.memory.Size()
	w.memory.Resize(max(before, w.byteCost*int64(len(p))))
	defer w.memory.Resize(before)
	return w.memory.Send(w.ResponseWriter, p)
}

// Flush implements http.Flusher. The next write reports a failure.
func (w budgetedWriter) Flush() { _ = w.memory.Flush(w.ResponseWriter) }

// Unwrap returns the underlying writer for http.ResponseController.
func (w budgetedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
