package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// providerService adds the permission checks that depend on the request to Config.Providers.
type providerService struct {
	adminv1connect.ProviderServiceHandler
	ledger meta.Ledger
}

func newProviderService(c Config) providerService {
	providers := cmp.Or[adminv1connect.ProviderServiceHandler](c.Providers, adminv1connect.UnimplementedProviderServiceHandler{})
	return providerService{providers, c.Ledger}
}

// ResolveUser requires an admin for an unusual membership attribute, because the node reads it with the directory's service account.
func (s providerService) ResolveUser(ctx context.Context, req *adminv1.ResolveUserRequest) (*adminv1.ResolveUserResponse, error) {
	attribute := req.GetMembershipAttribute()
	if !slices.Contains([]string{"", "memberof", "ismemberof"}, strings.ToLower(attribute)) {
		err := viewAsCaller(ctx, s.ledger, policy.Everything, func(v callerView) error {
			return v.authorize(policy.Administer, policy.Everything)
		})
		if err != nil {
			return nil, fmt.Errorf("read the directory attribute %.80q: %w", attribute, err)
		}
	}
	return s.ProviderServiceHandler.ResolveUser(ctx, req)
}
