package admin

import (
	"cmp"
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/pkgquery"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

const packagePageSize = 50

// Packages is this node's index of the packages in images.
type Packages interface {
	// Search returns at most size images, in the repositories for which covers returns true.
	Search(
		ctx context.Context, v *meta.View, covers func(repository string) bool, req *adminv1.SearchPackagesRequest, size int,
	) (*adminv1.SearchPackagesResponse, error)
	// List returns at most size packages of the image d, which the request's reference resolves to.
	List(
		ctx context.Context, v *meta.View, d meta.Digest, req *adminv1.ListPackagesRequest, size int,
	) (*adminv1.ListPackagesResponse, error)
}

// PackageAliases provides the names of packages that scan reports lack.
type PackageAliases interface {
	// WithAliases calls search once, and returns the coverage of the package lists in the repositories for which covers returns true.
	WithAliases(
		ctx context.Context, v *meta.View, covers func(repository string) bool, q pkgquery.Query, search func(meta.PackageAliases) error,
	) (*adminv1.PackageCoverage, error)
}

// packageService implements PackageService.
type packageService struct {
	ledger meta.Ledger
	index  Packages
}

func newPackageService(c Config) adminv1connect.PackageServiceHandler {
	if c.Packages == nil {
		return adminv1connect.UnimplementedPackageServiceHandler{}
	}
	return packageService{c.Ledger, c.Packages}
}

func (s packageService) SearchPackages(
	ctx context.Context, req *adminv1.SearchPackagesRequest,
) (out *adminv1.SearchPackagesResponse, err error) {
	_, patternErr := parsePattern(cmp.Or(req.GetRepositories(), "**"))
	size, sizeErr := pageSize(cmp.Or(req.GetPageSize(), packagePageSize))
	if err := cmp.Or(checkProject(req.GetProject()), patternErr, sizeErr); err != nil {
		return nil, err
	}
	err = viewAsCaller(ctx, s.ledger, "", func(v callerView) (err error) {
		scope := meta.Scope{Project: req.GetProject(), Pattern: req.GetRepositories()}
		out, err = s.index.Search(ctx, v.View, v.coversFunc(scope), req, size)
		if out.GetCoverage() != nil {
			out.Coverage.Access = v.accessTo(scope)
		}
		return err
	})
	return out, err
}

func (s packageService) ListPackages(ctx context.Context, req *adminv1.ListPackagesRequest) (out *adminv1.ListPackagesResponse, err error) {
	size, err := pageSize(cmp.Or(req.GetPageSize(), packagePageSize))
	if err := cmp.Or(meta.ParseRepository(req.GetRepository()), err); err != nil {
		return nil, err
	}
	err = viewAsCaller(ctx, s.ledger, req.GetRepository(), func(v callerView) error {
		d, err := v.resolveExisting(req.GetRepository(), req.GetReference())
		if err == nil {
			out, err = s.index.List(ctx, v.View, d, req, size)
		}
		return err
	})
	return out, err
}
