package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// regions holds the region of each node, for Config.Regions.
var regions = [nodeCount]string{"eu", "us", "ap"}

func (d *demo) regionalStore(region string) string { return filepath.Join(d.dir, "store-"+region) }

// createRegionalStores creates a directory for each region, and returns the settings that list them.
func (d *demo) createRegionalStores() (string, error) {
	lines := []string{"regions:"}
	for _, region := range regions {
		dir := d.regionalStore(region)
		if err := os.Mkdir(dir, 0o700); err != nil {
			return "", err
		}
		lines = append(lines, fmt.Sprintf("  - {name: %s, filesystem: {rootdirectory: %q, shared: true}}", region, dir))
	}
	return strings.Join(lines, "\n") + "\n", nil
}

// regionSteps returns the scenario in which a region is destroyed directly after a push, and then rebuilt.
func (d *demo) regionSteps(before, after *Image) []step {
	var lost *node
	say := func(format string) func() string { return func() string { return fmt.Sprintf(format, lost.region) } }
	pullBoth := func(ctx context.Context, nodes ...*node) error {
		return errors.Join(d.pullFrom(ctx, nodes, "before", before), d.pullFrom(ctx, nodes, "after", after))
	}
	return []step{
		{say("the regions eu, us and ap formed one registry, each with a node and a store; the leader is in %s"),
			func(ctx context.Context) (err error) { lost, err = d.startCluster(ctx); return err }},
		{say("pushed an image in %s; it was acknowledged when two regions had its layers"),
			func(ctx context.Context) error {
				return d.client.Push(ctx, []string{lost.url()}, repository, "before", before)
			}},
		{say("destroyed %s: killed its node, and deleted its store"), func(context.Context) error {
			lost.kill()
			return d.destroyStore(lost.region)
		}},
		{say("pushed another image through the load balancer, without %s and without an operator"),
			func(ctx context.Context) error { return d.pushWithRetry(ctx, "after", after) }},
		{say("pulled and verified both images in the other regions: nothing was lost with %s"),
			func(ctx context.Context) error { return pullBoth(ctx, d.others(lost)...) }},
		{say("created an empty store, and declared the old one lost, as `pontoon region declare-lost %s` does"),
			func(ctx context.Context) error { return d.replaceStore(ctx, lost) }},
		{say("restarted the node in %s, and pulled both images there"), func(ctx context.Context) error {
			if _, err := d.restart(ctx, lost); err != nil {
				return err
			}
			return pullBoth(ctx, lost)
		}},
		{say("the store in %s has been refilled: every region has all layers again"), d.waitFilled},
	}
}

// destroyStore deletes a store. It retries, because the other nodes may still be writing to it.
func (d *demo) destroyStore(region string) (err error) {
	for range 10 {
		if err = os.RemoveAll(d.regionalStore(region)); err == nil {
			break
		}
	}
	return err
}

// addRegions adds all stores. Only the node in the first leader's region is ready before that.
func (d *demo) addRegions(ctx context.Context) error {
	leader, err := d.waitForLeader(ctx)
	if err != nil {
		return err
	}
	client, err := d.cfg.RegionClient(ctx, leader.dir)
	if err != nil {
		return err
	}
	var last error
	err = leader.waitUntil(ctx, "able to add the stores", func(ctx context.Context) bool { // The nodes may not be registered yet.
		_, last = client.AddRegions(ctx, &adminv1.AddRegionsRequest{Regions: regions[:]})
		return last == nil
	})
	if err != nil {
		return errors.Join(last, err)
	}
	return d.waitFilled(ctx)
}

func (d *demo) replaceStore(ctx context.Context, lost *node) error {
	client, err := d.cfg.RegionClient(ctx, d.others(lost)[0].dir)
	if err != nil {
		return err
	}
	if _, err := client.DeclareRegionLost(ctx, &adminv1.DeclareRegionLostRequest{Region: lost.region}); err != nil {
		return err
	}
	return os.MkdirAll(d.regionalStore(lost.region), 0o700)
}

// waitFilled waits until the nodes can use all stores, and the stores have all layers.
func (d *demo) waitFilled(ctx context.Context) error {
	incomplete := func(s *adminv1.RegionStore) bool {
		return s.GetState() != "filled" || s.GetProblem() != "" || s.GetPendingLayers() > 0
	}
	for _, n := range d.nodes {
		client, err := d.cfg.RegionClient(ctx, n.dir)
		if err != nil {
			return err
		}
		err = n.waitUntil(ctx, "using three filled stores", func(ctx context.Context) bool {
			res, err := client.ListRegions(ctx, &adminv1.ListRegionsRequest{})
			return err == nil && !slices.ContainsFunc(res.GetStores(), incomplete)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
