package storage

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Admin implements the admin API's operations on the stores: admin.Storage, admin.Regions and ReplicaService.
type Admin struct {
	Member *Member
	// FlushAudit archives the audit log.
	FlushAudit func(context.Context) error
	// Jobs returns the storage jobs of all reachable members.
	Jobs func(context.Context) []*adminv1.JobHealth
	// LackingRegions returns the members whose settings lack one of the regions.
	LackingRegions func(ctx context.Context, regions []string) []string
}

var _ adminv1connect.ReplicaServiceHandler = (*Admin)(nil)

// StorageStatus implements admin.Storage.
func (a *Admin) StorageStatus(ctx context.Context) *adminv1.GetStorageResponse {
	m, roles := a.Member, a.Member.Stores.Roles()
	out := &adminv1.GetStorageResponse{Primary: roles.Primary.Location, Jobs: a.Jobs(ctx), ListedLayers: m.Inventory.listedLayers.Load()}
	if !m.Stores.HasReplica() {
		return out
	}
	s := m.Replicas[roles.Primary].Status(ctx)
	notices := m.Replicas[roles.Primary].Notices(s, m.cfg.Cluster.NodeName)
	err := m.Identity.Right()
	if roles.requested || roles.finishing || m.Stores.Incomplete() { // The swap needs both stores.
		err = errors.Join(err, m.CheckPrimaryStore(ctx))
	}
	if err != nil {
		text := "the primary store: " + err.Error()
		s.Problems = append(s.Problems, text)
		notices = append(notices, &adminv1.Notice{Text: text, Origin: words.CheckOrigin(m.cfg.Cluster.NodeName, "same-store", "store")})
	}
	out.Replica = &adminv1.ReplicaStatus{
		Location: roles.Replica.Location, CompleteIndex: s.Complete.Index, PendingLayers: int64(s.Pending), Problems: s.Problems,
		Notices: notices,
	}
	if s.Complete.Index > 0 {
		out.Replica.CompleteTime = timestamppb.New(s.Complete.Time.Truncate(time.Millisecond))
	}
	if s.Held.Layers > 0 {
		out.Replica.Held = &adminv1.HeldDeletion{Layers: s.Held.Layers, Bytes: s.Held.Bytes, Through: s.Held.Through}
	}
	return out
}

// PlanSwap implements admin.Storage.
func (a *Admin) PlanSwap(ctx context.Context, primary string) (*metav1.SwapStores, error) {
	reject := func(reason string) error {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "cannot swap the stores: %s", reason)
	}
	if !a.Member.Stores.HasReplica() {
		return nil, reject("this node has no replica section in its configuration")
	}
	roles := a.Member.Stores.Roles()
	from, to := roles.Primary, roles.Replica
	switch {
	case to.Location != primary:
		return nil, reject("the requested primary store is not this node's replica: see `pontoon storage status`")
	case to.unsuitable != "":
		return nil, reject(to.unsuitable)
	}
	err := a.Member.Replicas[from].PrepareSwap(ctx)
	if err == nil {
		err = owner.NewHeldMark(to.Objects, a.Member.Owner.ownership, a.Member.log).Prove(ctx)
	}
	if err != nil {
		return nil, reject(err.Error())
	}
	return &metav1.SwapStores{Step: metav1.SwapStep_SWAP_STEP_REQUEST, Primary: to.Location, Replica: from.Location}, nil
}

// withReplica runs an operator's command, if this node has a replica and the right primary store.
func (a *Admin) withReplica(ctx context.Context, operation string, run func(*replica.Replica) error) error {
	if !a.Member.Stores.HasReplica() {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE,
			"%s: this node has no replica section in its configuration", operation)
	}
	if err := a.Member.Owner.requireClusterStore(ctx, operation); err != nil {
		return err
	}
	if err := run(a.Member.currentReplica()); err != nil {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "%s: %s", operation, err)
	}
	return nil
}

// CheckReplica implements ReplicaService.
func (a *Admin) CheckReplica(ctx context.Context, _ *adminv1.CheckReplicaRequest) (*adminv1.CheckReplicaResponse, error) {
	out := &adminv1.CheckReplicaResponse{}
	return out, a.withReplica(ctx, "check the replica", func(second *replica.Replica) (err error) {
		if err := a.FlushAudit(ctx); err != nil {
			out.Warnings = append(out.Warnings, err.Error())
		}
		out.Index, err = second.Compare(ctx)
		return err
	})
}

// ClaimReplica implements ReplicaService.
func (a *Admin) ClaimReplica(ctx context.Context, _ *adminv1.ClaimReplicaRequest) (*adminv1.ClaimReplicaResponse, error) {
	err := a.withReplica(ctx, "claim the replica", func(second *replica.Replica) error { return second.Claim(ctx) })
	return &adminv1.ClaimReplicaResponse{}, err
}

// PruneReplica implements ReplicaService.
func (a *Admin) PruneReplica(ctx context.Context, req *adminv1.PruneReplicaRequest) (*adminv1.PruneReplicaResponse, error) {
	out := &adminv1.PruneReplicaResponse{}
	return out, a.withReplica(ctx, "prune the replica", func(second *replica.Replica) (err error) {
		if out.Warnings, err = a.Member.Inventory.CheckPrunable(ctx); err != nil {
			return err
		}
		out.Layers, out.Bytes, err = second.Prune(ctx, req.GetDryRun())
		return err
	})
}

// RegionStatus implements admin.Regions.
func (a *Admin) RegionStatus(ctx context.Context) (*adminv1.ListRegionsResponse, error) {
	report, err := a.Member.ReadRegions(ctx)
	return report.ListRegionsResponse, err
}

// PrepareRegion implements admin.Regions.
func (a *Admin) PrepareRegion(ctx context.Context, region string) (*metav1.Command, error) {
	if a.Member.Regions == nil {
		return nil, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE, "this node has no regions setting")
	}
	command, err := a.Member.Regions.Prepare(ctx, region)
	// Pushes have one copy until the regions are added, so this does not wait for the leader's job. A node without the region
	// may still use the replica.
	if err == nil && a.Member.formerReplica != nil && len(a.LackingRegions(ctx, []string{region})) == 0 {
		err = a.Member.formerReplica.DiscardNow(ctx)
	}
	if _, classified := errors.AsType[*meta.Error](err); err == nil || classified {
		return command, err
	}
	// The operator can fix these errors, and the admin API would report them as internal.
	return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "%v; see `pontoon doctor`", err)
}

// NodesLackingRegions implements admin.Regions.
func (a *Admin) NodesLackingRegions(ctx context.Context, regions []string) []string {
	return a.LackingRegions(ctx, regions)
}
