package pod

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	pollInterval = time.Second
	// requestTimeout limits one request to the node or the API server.
	requestTimeout = 5 * time.Second
	// confirmDelay is how long an uncertain step must persist. It spans several elections.
	confirmDelay = 10 * time.Second
	// leaveTimeout limits the call that makes the node leave, which includes draining it.
	leaveTimeout = 10 * time.Minute
)

// hook polls the node and carries out the steps that decide returns.
type hook struct {
	set      string
	replicas func(context.Context) (int, error)
	node     Node
	out      io.Writer
	log      *slog.Logger
}

// run returns when the node can be stopped or has left, or when wait has passed.
func (h hook) run(ctx context.Context, wait time.Duration) error {
	end, s := time.Now().Add(wait), scale{h.set, unknownReplicas}
	var last step
	var since time.Time
	for {
		var replicasErr error
		if replicas, err := h.replicas(ctx); err == nil {
			s.replicas = replicas
		} else if s.replicas == unknownReplicas && !isUninstalled(err) { // otherwise keep the last known count
			replicasErr = fmt.Errorf("the node stays a member, because the replica count of %s is unknown: %w", h.set, err)
		}
		node, status := h.node, h.nodeStatus(ctx)
		next := decide(s, status)
		if next != last {
			last, since = next, time.Now()
			fmt.Fprintln(h.out, next.reason)
			h.log.Info("preStop hook", "step", next.reason)
		}
		var rejected error
		switch {
		case next.uncertain && time.Since(since) < confirmDelay:
		case next.action == stop:
			if replicasErr == nil || mayHaveToLeave(h.set, status) {
				return replicasErr
			}
			fmt.Fprintln(h.out, replicasErr)
			h.log.Warn("preStop hook", "error", replicasErr)
			return nil
		case next.action == remove:
			_, rejected = withTimeout(ctx, requestTimeout, node.RemoveMember, &adminv1.RemoveMemberRequest{Node: next.member})
		case next.action == leave:
			_, rejected = withTimeout(ctx, leaveTimeout, node.LeaveCluster, &adminv1.LeaveClusterRequest{})
			if rejected == nil {
				return nil
			}
		}
		if !time.Now().Before(end) {
			if s.surplusOrdinal(status.GetNode().GetName()) > 0 {
				return forceLeave(ctx, node)
			}
			if rejected != nil {
				next.reason += ": " + rejected.Error()
			}
			return errors.Join(fmt.Errorf("timed out after %v: %s", wait, next.reason), replicasErr)
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// isUninstalled reports whether the StatefulSet or the pod's service account was deleted. No node has to leave then.
func isUninstalled(err error) bool {
	return hasStatus(err, http.StatusNotFound) || hasStatus(err, http.StatusUnauthorized)
}

// nodeStatus returns the status of the node, or nil if it does not respond.
func (h hook) nodeStatus(ctx context.Context) *adminv1.GetStatusResponse {
	status, err := withTimeout(ctx, requestTimeout, h.node.GetStatus, &adminv1.GetStatusRequest{})
	if err != nil {
		return nil
	}
	return status
}

// forceLeave makes the node leave despite the safety checks. The pod stops either way, and a dead voter harms the cluster
// more than one that has left.
func forceLeave(ctx context.Context, node Node) error {
	_, err := withTimeout(ctx, leaveTimeout, node.LeaveCluster, &adminv1.LeaveClusterRequest{Force: true})
	return err
}

func withTimeout[Req, Res any](
	ctx context.Context, timeout time.Duration, method func(context.Context, Req) (Res, error), req Req,
) (Res, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return method(ctx, req)
}
