package admin

import (
	"context"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// emptyDirectory implements ProviderService, and finds nobody.
type emptyDirectory struct{}

func (emptyDirectory) ResolveUser(context.Context, *adminv1.ResolveUserRequest) (*adminv1.ResolveUserResponse, error) {
	return &adminv1.ResolveUserResponse{}, nil
}

func (emptyDirectory) ResolveGroup(context.Context, *adminv1.ResolveGroupRequest) (*adminv1.ResolveGroupResponse, error) {
	return &adminv1.ResolveGroupResponse{}, nil
}
