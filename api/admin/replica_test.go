package admin

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// idleStorage responds to the calls about the replica and its verification, for tests of permissions.
type idleStorage struct{}

func (idleStorage) StorageStatus(context.Context) *adminv1.GetStorageResponse {
	return &adminv1.GetStorageResponse{}
}

func (idleStorage) VerifyProtection(context.Context, func(*adminv1.VerifyProtectionResponse) error) error {
	return nil
}

func (idleStorage) CheckReplica(context.Context, *adminv1.CheckReplicaRequest) (*adminv1.CheckReplicaResponse, error) {
	return &adminv1.CheckReplicaResponse{}, nil
}

func (idleStorage) ClaimReplica(context.Context, *adminv1.ClaimReplicaRequest) (*adminv1.ClaimReplicaResponse, error) {
	return &adminv1.ClaimReplicaResponse{}, nil
}

func (idleStorage) PruneReplica(context.Context, *adminv1.PruneReplicaRequest) (*adminv1.PruneReplicaResponse, error) {
	return &adminv1.PruneReplicaResponse{}, nil
}

func (idleStorage) PlanSwap(context.Context, string) (*metav1.SwapStores, error) {
	return nil, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_UNSPECIFIED, "no replica is configured")
}
