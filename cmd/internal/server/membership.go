package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/join"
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
	once sync.Once
	// requested is closed by the first request. done is closed when leaving has succeeded or failed.
	requested, done chan struct{}
	// request is written before requested is closed, and result before done is closed.
	request leaveRequest
	result  error
}

// leaveRequest holds the arguments of a request to leave.
type leaveRequest struct {
	force bool
	by    *metav1.Envelope
}

// start begins the departure, unless it has already begun, and waits for its result.
func (d *departure) start(ctx context.Context, req leaveRequest) error {
	d.once.Do(func() {
		d.request = req
		close(d.requested)
	})
	select {
	case <-d.done:
		return d.result
	case <-ctx.Done():
		return fmt.Errorf("the node is still draining requests, and will leave afterwards: %w", context.Cause(ctx))
	}
}

// stopServingOnRequest calls fail, which shuts the node down, when a departure is requested.
func (d *departure) stopServingOnRequest(serving context.Context, fail context.CancelCauseFunc) error {
	select {
	case <-d.requested:
		fail(errLeaving)
	case <-serving.Done():
	}
	return nil
}

// membership implements admin.Membership and admin.Trust. The node itself provides Remove, Transfer and Finalize.
type membership struct {
	*cluster.Node
	departure *departure
	log       *slog.Logger
}

// Leave implements admin.Membership. If the leader approves, the node drains as on SIGTERM, is removed from the cluster, and
// stops, even if the caller disconnects. Otherwise it keeps running.
func (m membership) Leave(ctx context.Context, force, dryRun bool, by *metav1.Envelope) (string, error) {
	if dryRun {
		return m.ID(), m.MayLeave(ctx, force, by)
	}
	if err := m.PrepareLeave(ctx, force, by); err != nil {
		return m.ID(), err
	}
	m.log.Info("an operator is removing this node from the cluster", "by", by.GetActor().GetName(), "forced", force)
	return m.ID(), m.departure.start(ctx, leaveRequest{force, by})
}

// leaveIfRequested removes this node from the cluster if a departure was requested. If that fails, the node still stops,
// because it has already drained. It then remains a member and can be started again.
func (d *departure) leaveIfRequested(ctx context.Context, node *cluster.Node, log *slog.Logger) error {
	d.once.Do(func() { // there was no request, so reject later ones
		d.result = meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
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
	err := node.Leave(ctx, d.request.force, d.request.by)
	if err == nil {
		log.Info("this node left the cluster; empty its data directory to join as a new node")
	}
	d.result = err
	close(d.done)
	return err
}

// joins issues join tokens, and shares this node's configuration with the hosts that redeem them.
type joins struct {
	node     *cluster.Node
	settings *config.Reread
}

// openJoins lets new hosts redeem join tokens on the cluster port, if the node is configured for a cluster.
func (r *registry) openJoins(context.Context) error {
	if host := r.node.Transport(); host != nil && !r.cfg.Cluster.Alone() {
		j := joins{r.node, &r.settings.source}
		host.HandleJoins(&join.Server{Ledger: r.ledger, Trust: r.node.Trust(), Share: j.sharedConfig, Log: r.log})
		r.adminConfig.NewJoinToken = j.newJoinToken
	}
	return nil
}

// newJoinToken generates a token. It fails if the node could not serve the configuration, while the operator is at this node.
func (j joins) newJoinToken() (string, error) {
	shared, err := j.sharedConfig()
	if err != nil {
		return "", meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_NODE, "this node cannot share its configuration: %v", err)
	}
	address, _ := j.node.Addresses()
	return join.NewToken(j.node.Trust().CAPins()[0], address, shared.ClusterSecrets()).Encode(), nil
}

// sharedConfig reads the configuration again if it can, because credentials may have changed since the start.
func (j joins) sharedConfig() (_ *config.Bundle, err error) {
	current := j.settings.First
	if j.settings.Once() == "" {
		if current, err = j.settings.Read(); err != nil {
			return nil, err
		}
	}
	_, gossip := j.node.Addresses()
	return current.Share(j.settings.Host, gossip)
}
