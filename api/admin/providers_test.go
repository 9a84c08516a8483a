package admin

import (
	"context"
	"testing"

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

func TestOnlyAdminsReadOtherDirectoryAttributes(t *testing.T) {
	f := newAccessFixture(t)
	f.want("auditor", "ResolveUser", "{'membershipAttribute':'memberOf'}")
	f.want("auditor", "ResolveUser", "{'membershipAttribute':'ismemberof'}")
	const other = "{'membershipAttribute':'manager'}"
	f.want("auditor", "ResolveUser", other, "permission_denied")
	f.want("root", "ResolveUser", other)
	f.want("socket", "ResolveUser", other)
}
