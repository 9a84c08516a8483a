package ledger

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

const (
	// forwardCalls limits the concurrent RPCs that forward commands to the leader.
	forwardCalls = 4
	// forwardTimeout limits an RPC to a leader that hangs but keeps its leadership.
	forwardTimeout = 5 * time.Second
)

// forwarder sends a follower's queued commands to the leader in batches. The leader commits or rejects them, and never
// forwards them again.
type forwarder struct {
	*Config
	queue *queue
}

// run is one of forwardCalls workers.
func (f *forwarder) run(ctx context.Context) error {
	for {
		calls, err := f.queue.take(ctx)
		if err != nil {
			f.queue.drain()
			return nil
		}
		f.send(ctx, calls)
	}
}

// send forwards one batch and delivers an outcome to every call.
func (f *forwarder) send(ctx context.Context, calls []*call) {
	id, tenure := f.Leaders.Now()
	if id == "" || id == f.NodeID {
		finishAll(calls, outcome{err: refusal.Unavailable("the leader changed before the command was sent")})
		return
	}
	service, err := f.Peer(id)
	if err != nil {
		finishAll(calls, outcome{err: refusal.Unavailable("no connection to the leader %s: %v", id, err)})
		return
	}
	traceDequeued(calls)
	request := &clusterv1.ProposeRequest{Commands: make([][]byte, len(calls)), Traceparents: traceparents(calls)}
	for i, c := range calls {
		request.Commands[i] = c.command
	}
	ctx, cancel := withTenure(ctx, tenure, forwardTimeout)
	defer cancel()
	var reached peer.Peer // set by gRPC once the RPC has a connection
	response, err := service.Propose(ctx, request, grpc.Peer(&reached), transport.Frequent())
	if err == nil && len(response.GetOutcomes()) != len(calls) {
		err = refusal.UnknownOutcome("the leader returned results for %d of %d commands", len(response.GetOutcomes()), len(calls))
	}
	if err != nil {
		finishAll(calls, outcome{err: refusal.LostCall(id, err, reached.Addr != nil)})
		return
	}
	var last uint64
	for i, o := range response.GetOutcomes() {
		calls[i].done <- outcomeOf(o)
		last = max(last, o.GetResult().GetIndex())
	}
	f.Learn(ctx, transport.Commit{Leader: id, Term: response.GetTerm(), Index: last, EntryTerm: response.GetTerm()})
}
