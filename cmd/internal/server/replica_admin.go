package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var _ adminv1connect.ReplicaServiceHandler = (*registry)(nil)

// withReplica runs an operator's command, if this node has a replica and the right primary store.
func (r *registry) withReplica(ctx context.Context, operation string, run func(*replica.Replica) error) error {
	if !r.hasReplica() {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE,
			"%s: this node has no replica section in its configuration", operation)
	}
	if err := r.gc.requireClusterStore(ctx, operation); err != nil {
		return err
	}
	if err := run(r.currentReplica()); err != nil {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "%s: %s", operation, err)
	}
	return nil
}

// CheckReplica implements ReplicaService.
func (r *registry) CheckReplica(ctx context.Context, _ *adminv1.CheckReplicaRequest) (*adminv1.CheckReplicaResponse, error) {
	out := &adminv1.CheckReplicaResponse{}
	return out, r.withReplica(ctx, "check the replica", func(second *replica.Replica) (err error) {
		if err := r.audit.Flush(ctx); err != nil {
			out.Warnings = append(out.Warnings, err.Error())
		}
		out.Index, err = second.Compare(ctx)
		return err
	})
}

// ClaimReplica implements ReplicaService.
func (r *registry) ClaimReplica(ctx context.Context, _ *adminv1.ClaimReplicaRequest) (*adminv1.ClaimReplicaResponse, error) {
	err := r.withReplica(ctx, "claim the replica", func(second *replica.Replica) error { return second.Claim(ctx) })
	return &adminv1.ClaimReplicaResponse{}, err
}

// PruneReplica implements ReplicaService.
func (r *registry) PruneReplica(ctx context.Context, req *adminv1.PruneReplicaRequest) (*adminv1.PruneReplicaResponse, error) {
	out := &adminv1.PruneReplicaResponse{}
	return out, r.withReplica(ctx, "prune the replica", func(second *replica.Replica) (err error) {
		if out.Warnings, err = r.checkPrunable(ctx); err != nil {
			return err
		}
		out.Layers, out.Bytes, err = second.Prune(ctx, req.GetDryRun())
		return err
	})
}
