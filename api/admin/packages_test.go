package admin

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// noPackages is an empty index for the permission tests. The tests of the CLI use the real one.
type noPackages struct{}

func (noPackages) Search(context.Context, *meta.View, func(string) bool, *adminv1.SearchPackagesRequest, int) (*adminv1.SearchPackagesResponse, error) {
	return &adminv1.SearchPackagesResponse{}, nil
}

func (noPackages) List(context.Context, *meta.View, meta.Digest, *adminv1.ListPackagesRequest, int) (*adminv1.ListPackagesResponse, error) {
	return &adminv1.ListPackagesResponse{}, nil
}
