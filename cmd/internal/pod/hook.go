package pod

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	lookEvery = time.Second
	// askTime bounds one question to the node or the API server.
	askTime = 5 * time.Second
	// doubtTime is how long a silence must last: several elections.
	doubtTime = 10 * time.Second
	// leaveTime bounds a leave, which drains the node.
	leaveTime = 10 * time.Minute
)

// hook carries out what decide says, look after look.
type hook struct {
	set      string
	replicas func(context.Context) (int, error)
	node     Node
	out      io.Writer
}

// run returns when the node may be stopped, has left, or wait is over.
func (h hook) run(ctx context.Context, wait time.Duration) error {
	end, s := time.Now().Add(wait), scale{h.set, unknown}
	var last step
	var since time.Time
	for {
		var unread error
		if replicas, err := h.replicas(ctx); err == nil {
			s.replicas = replicas
		} else if s.replicas == unknown { // else the last answer stands
			unread = fmt.Errorf("the node stays a member, because the replica count of %s is unknown: %w", h.set, err)
		}
		node, status := h.node, h.look(ctx)
		next := decide(s, status)
		if next != last {
			last, since = next, time.Now()
			fmt.Fprintln(h.out, next.why)
		}
		var refused error
		switch {
		case next.doubtful && time.Since(since) < doubtTime:
		case next.action == stop:
			return unread
		case next.action == remove:
			_, refused = call(ctx, askTime, node.RemoveMember, &adminv1.RemoveMemberRequest{Node: next.member})
		case next.action == leave:
			if _, refused = call(ctx, askTime, node.LeaveCluster, &adminv1.LeaveClusterRequest{DryRun: true}); refused == nil {
				return depart(ctx, node)
			}
		}
		if !time.Now().Before(end) {
			if s.surplus(status.GetNode().GetName()) > 0 {
				return depart(ctx, node)
			}
			if refused != nil {
				next.why += ": " + refused.Error()
			}
			return errors.Join(fmt.Errorf("timed out after %v: %s", wait, next.why), unread)
		}
		select {
		case <-time.After(lookEvery):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// look asks the node. The status is nil if it does not answer.
func (h hook) look(ctx context.Context) *adminv1.GetStatusResponse {
	status, err := call(ctx, askTime, h.node.GetStatus, &adminv1.GetStatusRequest{})
	if err != nil {
		return nil
	}
	return status
}

// depart forces the leave. The pod ends either way, and a voter that is gone costs the cluster more than one that has left.
func depart(ctx context.Context, node Node) error {
	_, err := call(ctx, leaveTime, node.LeaveCluster, &adminv1.LeaveClusterRequest{Force: true})
	return err
}

func call[Req, Res any](ctx context.Context, most time.Duration, method func(context.Context, Req) (Res, error), req Req) (Res, error) {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	return method(ctx, req)
}
