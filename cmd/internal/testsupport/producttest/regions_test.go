package producttest

import (
	"context"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// regionSettings gives the main site a store in each of model.Regions.
var regionSettings = map[string]string{
	"cluster.region": model.HomeRegion,
	"regions": `[{name: home}, {name: near, filesystem: {rootdirectory: "$dir/store-near", shared: true}},
		{name: far, filesystem: {rootdirectory: "$dir/store-far", shared: true}}]`,
}

func regionExecutors(executors executorTable) {
	executors["add-regions"] = func(ctx context.Context, c *call) ([]string, error) {
		if _, err := c.regions().AddRegions(ctx, &adminv1.AddRegionsRequest{Regions: model.Regions}); err != nil {
			return nil, err
		}
		return c.filledRegions(ctx)
	}
	executors["remove-region"] = func(ctx context.Context, c *call) ([]string, error) {
		if err := startRegionRemoval(ctx, c.regions(), c.Name); err != nil {
			return nil, err
		}
		return c.filledRegions(ctx)
	}
	executors["destroy-store"] = destroyStore
}

func (c *call) regions() adminv1connect.RegionServiceClient {
	return site.API(c.client, adminv1connect.NewRegionServiceClient)
}

func (c *call) regionDir(region string) string {
	if region == model.HomeRegion {
		return c.site.StoreDir
	}
	return c.site.StoreDir + "-" + region
}

// destroyStore empties a store only after it has seen that the user can declare it lost.
func destroyStore(ctx context.Context, c *call) ([]string, error) {
	if _, err := c.regions().DeclareRegionLost(ctx, &adminv1.DeclareRegionLostRequest{Region: c.Name, DryRun: true}); err != nil {
		return nil, err
	}
	if err := emptyDir(c.regionDir(c.Name)); err != nil {
		return nil, err
	}
	lost := &adminv1.DeclareRegionLostRequest{Region: c.Name}
	_, err := c.regions().DeclareRegionLost(ctx, lost)
	if err != nil && strings.Contains(err.Error(), "from before a restore") {
		time.Sleep(2 * time.Second) // The store counts as intact until its next probe.
		_, err = c.regions().DeclareRegionLost(ctx, lost)
	}
	if err != nil {
		return nil, err
	}
	return c.filledRegions(ctx)
}

// filledRegions waits for model.FillTime. It returns the region of each complete store, and describes the other added stores.
func (c *call) filledRegions(ctx context.Context) (values []string, _ error) {
	time.Sleep(model.FillTime)
	res, err := c.asOperator().regions().ListRegions(ctx, &adminv1.ListRegionsRequest{})
	for _, s := range res.GetStores() {
		if s.GetState() == "filled" && s.GetProblem() == "" && s.GetPendingLayers() == 0 {
			values = append(values, s.GetRegion())
		} else if s.GetState() != "not added" {
			values = append(values, s.String())
		}
	}
	return values, err
}

// startRegionRemoval removes a region, and gives up the backups from before a restore.
func startRegionRemoval(ctx context.Context, api adminv1connect.RegionServiceClient, region string) error {
	_, err := api.RemoveRegion(ctx, &adminv1.RemoveRegionRequest{Region: region})
	if err != nil && strings.Contains(err.Error(), "from before a restore") && !strings.Contains(err.Error(), "still has nodes") {
		_, err = api.RemoveRegion(ctx, &adminv1.RemoveRegionRequest{Region: region, Force: true})
	}
	return err
}
