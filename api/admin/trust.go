package admin

import (
	"context"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// trustService implements TrustService.
type trustService struct{ source Trust }

func (t *trustService) GetTrust(ctx context.Context, _ *adminv1.GetTrustRequest) (*adminv1.GetTrustResponse, error) {
	return t.source.Trust(ctx)
}
