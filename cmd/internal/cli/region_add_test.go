package cli

import (
	"context"
	"errors"
	"io"
	"testing"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// unlistedRegions is a node that adds stores, but fails to list them.
type unlistedRegions struct {
	regionClient
	added bool
}

func (*unlistedRegions) ListRegions(context.Context, *adminv1.ListRegionsRequest) (*adminv1.ListRegionsResponse, error) {
	return nil, errors.New("no leader")
}

func (n *unlistedRegions) AddRegions(context.Context, *adminv1.AddRegionsRequest) (*adminv1.AddRegionsResponse, error) {
	n.added = true
	return &adminv1.AddRegionsResponse{}, nil
}

func TestRegionAddChangesNothingIfTheStoresCannotBeListed(t *testing.T) {
	a, node := newTestApp(io.Discard), &unlistedRegions{}
	useConnection(a, connection{client: node})
	if err := a.execute(t.Context(), []string{"region", "add", "eu"}); err == nil || node.added {
		t.Errorf("got %v, added: %v", err, node.added)
	}
}
