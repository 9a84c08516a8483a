package admin

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Storage reports the state of this node's stores.
type Storage interface {
	// StorageStatus returns the state of the replica. It does not set the index.
	StorageStatus(context.Context) *adminv1.GetStorageResponse
	// PlanSwap returns the request that makes the replica, which must be at the given location, the primary store. It returns
	// an error if the stores cannot be swapped now.
	PlanSwap(ctx context.Context, primary string) (*metav1.SwapStores, error)
}

// storageService implements StorageService.
type storageService struct {
	ledger  meta.Ledger
	storage Storage
	scrub   Scrub
}

func (s storageService) GetStorage(ctx context.Context, _ *adminv1.GetStorageRequest) (*adminv1.GetStorageResponse, error) {
	var index uint64
	var scrub *adminv1.ScrubStatus
	var roles *metav1.StoreRoles
	err := viewAsCaller(ctx, s.ledger, policy.Everything, func(v callerView) (err error) {
		if roles, err = v.StoreRoles(); err != nil {
			return err
		}
		index = v.Index()
		if s.scrub != nil {
			scrub, err = s.scrub.Status(v.View, "")
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	out := &adminv1.GetStorageResponse{}
	if s.storage != nil {
		out = s.storage.StorageStatus(ctx)
	}
	out.Index, out.Scrub, out.Swapping = index, scrub, roles.GetFinishing() || roles.GetRequested() != nil
	return out, nil
}

func (s storageService) ApproveReplicaDeletions(
	ctx context.Context, req *adminv1.ApproveReplicaDeletionsRequest,
) (*adminv1.ApproveReplicaDeletionsResponse, error) {
	_, err := s.ledger.Propose(ctx, &metav1.Command{
		Envelope: envelope(ctx),
		Kind: &metav1.Command_ApproveReplicaDeletions{
			ApproveReplicaDeletions: &metav1.ApproveReplicaDeletions{Through: req.GetThrough()},
		},
	})
	return &adminv1.ApproveReplicaDeletionsResponse{}, err
}

func (s storageService) SwapStores(ctx context.Context, req *adminv1.SwapStoresRequest) (*adminv1.SwapStoresResponse, error) {
	if s.storage == nil {
		return nil, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE, "swap stores: this node has no replica")
	}
	swap, err := s.storage.PlanSwap(ctx, req.GetPrimary())
	if err != nil {
		return nil, err
	}
	_, err = s.ledger.Propose(ctx, &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_SwapStores{SwapStores: swap}})
	return &adminv1.SwapStoresResponse{}, err
}
