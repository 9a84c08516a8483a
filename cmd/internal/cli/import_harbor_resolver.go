package cli

import (
	"context"
	"fmt"
	"sync"

	"connectrpc.com/connect"
	"golang.org/x/sync/semaphore"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type providerClient = adminv1connect.ProviderServiceClient

var providerService = newService(adminv1connect.NewProviderServiceClient)

// maxParallelCalls leaves most connections of the admin socket to other commands.
const maxParallelCalls = 4

// nodeResolver implements harbor.Resolver with the admin API.
type nodeResolver struct {
	a     *app
	calls *semaphore.Weighted
	// connect sets up the connection that parallel calls share, and checks that a node responds.
	// It is not called for a Harbor with local users, which needs no node.
	connect func() error
}

func (a *app) newResolver(ctx context.Context) nodeResolver {
	return nodeResolver{a, semaphore.NewWeighted(maxParallelCalls), sync.OnceValue(func() error {
		_, err := call(ctx, a, providerService, providerClient.ResolveGroup, &adminv1.ResolveGroupRequest{})
		if connect.IsWireError(err) || connect.CodeOf(err) == connect.CodeUnimplemented {
			return nil
		}
		return err
	})}
}

func (r nodeResolver) ResolveUser(ctx context.Context, req *adminv1.ResolveUserRequest) (*adminv1.ResolveUserResponse, error) {
	return resolveIdentity(ctx, r, providerClient.ResolveUser, req)
}

func (r nodeResolver) ResolveGroup(ctx context.Context, req *adminv1.ResolveGroupRequest) (*adminv1.ResolveGroupResponse, error) {
	return resolveIdentity(ctx, r, providerClient.ResolveGroup, req)
}

func resolveIdentity[Req, Res any](
	ctx context.Context, r nodeResolver, method func(providerClient, context.Context, *Req) (*Res, error), req *Req,
) (*Res, error) {
	if err := r.connect(); err != nil {
		return nil, fmt.Errorf("%w: %s", harbor.ErrUnresolved, errorMessage(err))
	}
	if err := r.calls.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer r.calls.Release(1)
	res, err := call(ctx, r.a, providerService, method, req)
	switch connect.CodeOf(err) {
	case connect.CodeFailedPrecondition, connect.CodePermissionDenied, connect.CodeUnauthenticated:
		return nil, fmt.Errorf("%w: %s", harbor.ErrUnresolved, errorMessage(err))
	case connect.CodeUnimplemented:
		return nil, fmt.Errorf("%w: the node has no logins, or runs an earlier release", harbor.ErrUnresolved)
	}
	return res, err
}
