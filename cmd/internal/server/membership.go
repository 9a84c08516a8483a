package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// errLeaving is the cause of the shutdown of a node that leaves the cluster.
var errLeaving = errors.New("this node is leaving the cluster")

// leaveTimeout limits the removal of a drained node from the cluster. Without a leader, the node remains a member.
const leaveTimeout = 30 * time.Second

// departure coordinates this node's leaving the cluster. The first request starts it, and all requests get its result.
//
//	LeaveCluster ─► the leader approves ─► drain ─► remove the member, mark the data directory ─► respond ─► stop
type departure struct {
	once *sync.Once
	// requested is closed by the first request. done is closed when leaving has succeeded or failed.
	requested, done chan struct{}
	// request is written before requested is closed, and result before done is closed.
	request *leaveRequest
	result  *error
}

// leaveRequest holds the arguments of a request to leave.
type leaveRequest struct {
	force bool
	by    *metav1.Envelope
}

func newDeparture() departure {
	return departure{
		once:      new(sync.Once),
		requested: make(chan struct{}),
		done:      make(chan struct{}),
		request:   &leaveRequest{},
		result:    new(error),
	}
}

// start begins the departure, unless it has already begun, and waits for its result.
func (d departure) start(ctx context.Context, req leaveRequest) error {
	d.once.Do(func() {
		*d.request = req
		close(d.requested)
	})
	select {
	case <-d.done:
		return *d.result
	case <-ctx.Done():
		return fmt.Errorf("the node is still draining requests, and will leave afterwards: %w", context.Cause(ctx))
	}
}

// stopServingOnRequest calls fail, which shuts the node down, when a departure is requested.
func (d departure) stopServingOnRequest(serving context.Context, fail context.CancelCauseFunc) error {
	select {
	case <-d.requested:
		fail(errLeaving)
	case <-serving.Done():
	}
	return nil
}

// Remove implements admin.Membership.
func (r *registry) Remove(ctx context.Context, node string, force, dryRun bool, by *metav1.Envelope) (string, error) {
	return r.node.Remove(ctx, node, force, dryRun, by)
}

// Leave implements admin.Membership. If the leader approves, the node drains as on SIGTERM, is removed from the cluster, and
// stops, even if the caller disconnects. Otherwise it keeps running.
func (r *registry) Leave(ctx context.Context, force, dryRun bool, by *metav1.Envelope) (string, error) {
	if dryRun {
		return r.node.ID(), r.node.MayLeave(ctx, force, by)
	}
	if err := r.node.PrepareLeave(ctx, force, by); err != nil {
		return r.node.ID(), err
	}
	r.log.Info("an operator is removing this node from the cluster", "by", by.GetActor().GetName(), "forced", force)
	return r.node.ID(), r.departure.start(ctx, leaveRequest{force, by})
}

// Transfer implements admin.Membership.
func (r *registry) Transfer(ctx context.Context, node string, by *metav1.Envelope) (string, error) {
	return r.node.Transfer(ctx, node, by)
}

// Finalize implements admin.Membership.
func (r *registry) Finalize(ctx context.Context, by *metav1.Envelope) (before, version uint32, err error) {
	return r.node.Finalize(ctx, by)
}

// leaveIfRequested removes this node from the cluster if a departure was requested. If that fails, the node still stops,
// because it has already drained. It then remains a member and can be started again.
func (r *registry) leaveIfRequested(ctx context.Context) error {
	d := r.departure
	d.once.Do(func() { // there was no request, so reject later ones
		*d.result = meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
			"this node is shutting down and remains a member: start it again, then run `pontoon cluster leave`")
		close(d.done)
	})
	select {
	case <-d.requested:
	default:
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	err := r.node.Leave(ctx, d.request.force, d.request.by)
	if err == nil {
		r.log.Info("this node left the cluster; empty its data directory to join as a new node")
	}
	*d.result = err
	close(d.done)
	return err
}
