package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Regions gives access to this node's regional stores.
type Regions interface {
	// RegionStatus returns the state of the stores, from the local metadata. It returns nil if there are none.
	RegionStatus(context.Context) (*adminv1.ListRegionsResponse, error)
	// NodesLackingRegions returns the running members that do not have this node's buckets for the regions.
	NodesLackingRegions(ctx context.Context, regions []string) []string
	// PrepareRegion checks and marks a configured store, and returns the command that adds it.
	PrepareRegion(ctx context.Context, region string) (*metav1.Command, error)
}

const (
	// regionImpactPage is the number of layers in one view, and maxImpactImages the number of images in a RegionImpact.
	regionImpactPage, maxImpactImages = 2000, 100
	// twoCopyStores is the number of stores that the two-copy rule needs.
	twoCopyStores = 3
)

// regionService implements RegionService.
type regionService struct {
	ledger  meta.Ledger
	regions Regions
}

// regionState holds the replicated rows of the stores, and this node's report on them.
type regionState struct {
	rows   meta.RegionStores
	report *adminv1.ListRegionsResponse
}

func (s regionState) store(region string) *adminv1.RegionStore {
	for _, store := range s.report.GetStores() {
		if store.GetRegion() == region {
			return store
		}
	}
	return nil
}

// read authorizes the caller and returns the current state. It also evaluates the given commands, without applying them.
func (s regionService) read(ctx context.Context, try ...*metav1.Command) (state regionState, err error) {
	err = viewAsCaller(ctx, s.ledger, policy.Everything, func(v callerView) (err error) {
		state.rows = v.RegionStores()
		if len(try) > 0 {
			_, err = v.try(ctx, try...)
		}
		return err
	})
	if err == nil && s.regions != nil {
		state.report, err = s.regions.RegionStatus(ctx)
	}
	return state, err
}

func regionConflict(format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE, format, args...)
}

func (s regionService) ListRegions(ctx context.Context, _ *adminv1.ListRegionsRequest) (*adminv1.ListRegionsResponse, error) {
	state, err := s.read(ctx)
	return cmp.Or(state.report, &adminv1.ListRegionsResponse{}), err
}

func (s regionService) AddRegions(ctx context.Context, req *adminv1.AddRegionsRequest) (*adminv1.AddRegionsResponse, error) {
	state, err := s.read(ctx)
	if err := cmp.Or(err, state.checkAdd(req.GetRegions())); err != nil {
		return nil, err
	}
	if nodes := s.regions.NodesLackingRegions(ctx, req.GetRegions()); len(nodes) > 0 && !req.GetForce() {
		return nil, field.See(regionConflict("the regions setting on %s lacks one of these stores, or names another bucket: "+
			"correct it, and restart the nodes; `pontoon doctor` shows the differences", strings.Join(nodes, ", ")), "force")
	}
	// Only the store that has the layers can be the first, so the regions before it in the list are tried again.
	for waiting := req.GetRegions(); len(waiting) > 0; {
		var failed []string
		var firstErr error
		for _, region := range waiting {
			if err := s.add(ctx, region); err != nil {
				failed, firstErr = append(failed, region), cmp.Or(firstErr, err)
			}
		}
		if len(failed) == len(waiting) {
			return nil, firstErr
		}
		waiting = failed
	}
	return &adminv1.AddRegionsResponse{}, nil
}

func (s regionState) checkAdd(regions []string) error {
	if len(regions) == 0 || len(regions) > meta.MaxRegionStores {
		return invalidField(metav1.Noun_NOUN_STORE, "regions", "got %d, expected 1 to %d", len(regions), meta.MaxRegionStores)
	}
	for _, region := range regions {
		if s.store(region) == nil {
			return regionConflict("region %.64q is not in this node's regions setting: add its store there, and restart each node", region)
		}
	}
	return nil
}

func (s regionService) add(ctx context.Context, region string) error {
	command, err := s.regions.PrepareRegion(ctx, region)
	if err == nil {
		_, err = propose(ctx, s.ledger, command)
	}
	return err
}

// changeRegion returns the command for a step. With an ID, it fails if the store has been declared lost since.
func changeRegion(step metav1.RegionStoreStep, region string, id uint64) *metav1.Command {
	change := &metav1.ChangeRegionStore{Region: region, Step: step, Id: id}
	return &metav1.Command{Kind: &metav1.Command_ChangeRegionStore{ChangeRegionStore: change}}
}

func (s regionService) RemoveRegion(ctx context.Context, req *adminv1.RemoveRegionRequest) (*adminv1.RemoveRegionResponse, error) {
	const step = metav1.RegionStoreStep_REGION_STORE_STEP_REMOVE
	region := req.GetRegion()
	state, impact, err := s.preview(ctx, step, region)
	if err != nil {
		return nil, err
	}
	store := state.store(region)
	if impact.GetLayers() > 0 && store.GetProblem() != "" {
		return nil, regionConflict("the store of region %s has the only copy of %s, and cannot be read: "+
			"repair it, or see `pontoon region declare-lost %[1]s --dry-run`", region, units.Count(impact.GetLayers(), "layer"))
	}
	if len(store.GetNodes()) > 0 && !req.GetForce() {
		return nil, field.See(regionConflict("region %s still has nodes (%s), which would have no store: "+
			"remove them from the cluster first", region, strings.Join(store.GetNodes(), ", ")), "force")
	}
	remaining := slices.DeleteFunc(slices.Clone(state.rows.GetStores()), func(row *metav1.RegionStore) bool {
		return row.GetRegion() == region || row.GetState() == metav1.RegionStoreState_REGION_STORE_STATE_DRAINING
	})
	if state.rows.GetTwoCopies() && len(remaining) < twoCopyStores {
		impact.Warnings = append(impact.Warnings, "with fewer than three stores, pushes are acknowledged with one copy")
	}
	if !req.GetDryRun() {
		_, err = propose(ctx, s.ledger, changeRegion(step, region, state.rows.Named(region).GetId()))
	}
	return &adminv1.RemoveRegionResponse{Impact: impact}, err
}

func (s regionService) DeclareRegionLost(
	ctx context.Context, req *adminv1.DeclareRegionLostRequest,
) (*adminv1.DeclareRegionLostResponse, error) {
	const step = metav1.RegionStoreStep_REGION_STORE_STEP_LOSE
	region := req.GetRegion()
	state, impact, err := s.preview(ctx, step, region)
	if err != nil {
		return nil, err
	}
	if state.store(region).GetProblem() == "" {
		impact.Warnings = append(impact.Warnings, "the store of region "+region+" passed its last check, so it may be intact")
	}
	switch {
	case req.GetDryRun():
	case impact.GetLayers() > 0 && !req.GetAcceptLoss():
		err = field.See(regionConflict("the store of region %s has the only usable copy of %s: "+
			"`pontoon region declare-lost %[1]s --dry-run` lists the images",
			region, units.Count(impact.GetLayers(), "layer")), "accept_loss")
	default:
		_, err = propose(ctx, s.ledger, changeRegion(step, region, state.rows.Named(region).GetId()))
	}
	return &adminv1.DeclareRegionLostResponse{Impact: impact}, err
}

// preview checks that a step is possible, and reads all layers to find those that depend on the region's store. Copies in unusable
// stores do not count: after an outage, an operator could otherwise name the wrong region and discard the last intact copy.
func (s regionService) preview(
	ctx context.Context, step metav1.RegionStoreStep, region string,
) (regionState, *adminv1.RegionImpact, error) {
	state, err := s.read(ctx, changeRegion(step, region, 0))
	impact := &adminv1.RegionImpact{}
	var others []string
	for _, store := range state.report.GetStores() {
		switch {
		case store.GetRegion() == region:
		case store.GetProblem() == "":
			others = append(others, store.GetRegion())
		default:
			impact.Warnings = append(impact.Warnings,
				fmt.Sprintf("the copies in region %s are not counted: %s", store.GetRegion(), store.GetProblem()))
		}
	}
	var cursor *metav1.ScrubCursor
	for more := true; more && err == nil; {
		err = s.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			var page []meta.ScrubLayer
			page, more, err = v.ScrubLayers(cursor, meta.ScrubSlices, regionImpactPage)
			if more {
				cursor = page[len(page)-1].Cursor()
			}
			return cmp.Or(err, addImpact(impact, v, page, region, others), context.Cause(ctx))
		})
	}
	return state, impact, err
}

// addImpact adds the layers that the region has, and none of the others.
func addImpact(impact *adminv1.RegionImpact, v *meta.View, layers []meta.ScrubLayer, region string, others []string) error {
	rows := v.RegionStores()
	imported, err := v.AdoptedStores()
	if err != nil {
		return err
	}
	for _, l := range layers {
		has := func(region string) bool { return rows.Has(l.Blob, region) }
		inPlace := slices.ContainsFunc(imported, func(s meta.Adopted) bool { return s.Name == l.GetStore() })
		if l.GetLost() || inPlace || !has(region) || slices.ContainsFunc(others, has) {
			continue
		}
		impact.Layers++
		impact.Bytes += l.GetSize()
		if impact.GetMoreImages() {
			continue
		}
		images, more, err := v.AffectedImages(l.Digest, maxImpactImages)
		if err != nil {
			return err
		}
		images = append(images, impact.GetImages()...)
		slices.Sort(images)
		images = slices.Compact(images)
		impact.Images, impact.MoreImages = images[:min(len(images), maxImpactImages)], more || len(images) > maxImpactImages
	}
	return nil
}
