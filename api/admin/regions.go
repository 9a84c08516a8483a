package admin

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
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
	// PrepareRegion checks and marks a configured store, and returns the command that adds it or declares its predecessor lost.
	PrepareRegion(ctx context.Context, region string) (*metav1.Command, error)
}

// Inventory checks what the cluster's stores contain.
type Inventory interface {
	// OnlyInRegion lists the stores of the other regions, and calls visit for each of the region's layers that none of them has.
	// d is empty for a deleted layer that is kept for backups.
	OnlyInRegion(ctx context.Context, region string, visit func(d meta.Digest, size int64) error) (warnings []string, err error)
	// VerifyOtherRegions reads the other regions' copies of a store's layers. It returns an error if a layer has only damaged ones.
	VerifyOtherRegions(ctx context.Context, store *metav1.RegionStore) error
	// ImportedInRegion returns the imported stores that serve layers from the region's bucket or directory.
	ImportedInRegion(ctx context.Context, region string) ([]string, error)
	// BackupsInRegion reports whether the only location of the backups may be in the region's bucket or directory.
	BackupsInRegion(ctx context.Context, region string) bool
	// PredecessorsInRegion returns the IDs of the clusters from before a restore whose backups may need the region's store. Neither those
	// backups nor the layers that only they need are copied between regions.
	PredecessorsInRegion(ctx context.Context, region string) []string
	// ArchivedOnlyInRegion counts the files of the backups and the audit archive that have not been copied from the region's store.
	// After an error, the count covers the files that were listed.
	ArchivedOnlyInRegion(ctx context.Context, region string) (int, error)
	// RepairArchivedFrom compares those files with their copies in another region, and replaces the damaged copies.
	RepairArchivedFrom(ctx context.Context, region string) error
	// CanReadRegion reports whether this node can read the region's store. A full store has a problem, but can be read.
	CanReadRegion(ctx context.Context, region string) bool
	// CheckMigrated lists the cluster's own stores, and returns an error unless they have the layers that were migrated from a store.
	CheckMigrated(ctx context.Context, store string) error
}

const (
	// regionImpactPage is the number of layers in one view, and maxImpactImages the number of images in a RegionImpact.
	regionImpactPage, maxImpactImages = 2000, 100
	// twoCopyStores is the number of stores that the two-copy rule needs.
	twoCopyStores = 3
)

// regionService implements RegionService.
type regionService struct {
	ledger    meta.Ledger
	regions   Regions
	inventory Inventory
}

// regionState holds the replicated rows of the stores, and this node's report on them.
type regionState struct {
	rows   meta.RegionStores
	nodes  []*metav1.Node
	report *adminv1.ListRegionsResponse
	// Only preview sets these: the imported stores inside the region's store, and whether that store can be read.
	imported []string
	readable bool
	// risks holds the reasons to keep the store that the operator can override, such as backups that are never copied.
	risks []string
	// recordsDiffer is true if the listing has not confirmed all recorded copies.
	recordsDiffer bool
	version       uint32
}

func (s regionState) store(region string) *adminv1.RegionStore {
	for _, store := range s.report.GetStores() {
		if store.GetRegion() == region {
			return store
		}
	}
	return nil
}

// mayBeIntact reports whether a region's store can be read, or is only no longer configured, as in a move.
func (s regionState) mayBeIntact(region string) bool {
	clean := func(location string) string { return filepath.Clean(strings.TrimPrefix(location, "filesystem ")) }
	return s.readable || clean(s.store(region).GetLocation()) != clean(s.rows.Named(region).GetLocation())
}

// needsVerification reports whether giving up a store that may be intact would leave layers with a single copy.
func (s regionState) needsVerification(region string) bool {
	others := 0
	for _, store := range s.report.GetStores() {
		isFilled := meta.FillIsComplete(s.rows.Named(store.GetRegion()))
		if store.GetRegion() != region && isFilled && store.GetProblem() == "" {
			others++
		}
	}
	return others <= 1 && s.mayBeIntact(region)
}

// verifyLastCopies checks the copies that remain without a region's store, while that store can still repair them. It reports whether
// it has compared the backups and audit files.
func (s regionService) verifyLastCopies(ctx context.Context, state regionState, region string, impact *adminv1.RegionImpact) (bool, error) {
	riskErr := state.checkRisks("accept_loss") // It is returned last, because its advice skips all checks.
	if s.inventory == nil || !state.needsVerification(region) {
		return false, riskErr
	}
	compared := state.readable
	if state.readable {
		if err := s.inventory.RepairArchivedFrom(ctx, region); err != nil { // The store may have been destroyed since its last check.
			impact.Warnings = append(impact.Warnings, "the other copies of backups and audit files may be damaged: "+err.Error())
			compared = false
		}
	}
	if err := s.inventory.VerifyOtherRegions(ctx, state.rows.Named(region)); err != nil {
		return false, regionConflict("%v: with the store %s configured for region %s, run `pontoon storage scrub --wait`, and try again; "+
			"if that store is destroyed, run `pontoon region declare-lost %[3]s --accept-loss`",
			err, state.rows.Named(region).GetLocation(), region)
	}
	_, latest, err := s.preview(ctx, metav1.RegionStoreStep_REGION_STORE_STEP_LOSE, region)
	if latest.GetLayers() > 0 {
		err = regionConflict("the store of region %s has the only copy of layers that were pushed meanwhile: try again", region)
	}
	return compared, cmp.Or(err, riskErr)
}

// read authorizes the caller and returns the current state. It also evaluates the given commands, without applying them.
func (s regionService) read(ctx context.Context, try ...*metav1.Command) (state regionState, err error) {
	err = viewAsCaller(ctx, s.ledger, policy.Everything, func(v callerView) (err error) {
		state.nodes, err = v.Nodes()
		if err != nil {
			return err
		}
		system, err := v.System()
		state.rows, state.version = v.RegionStores(), system.GetVersion()
		if err == nil && len(try) > 0 {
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

func (s regionService) ListRegions(ctx context.Context, req *adminv1.ListRegionsRequest) (*adminv1.ListRegionsResponse, error) {
	state, err := s.read(ctx)
	if err == nil && state.report != nil && req.GetCountLost() {
		err = s.eachLayer(ctx, func(v *meta.View, l meta.ScrubLayer) error {
			if !l.GetLost() {
				return nil
			}
			images, more, err := v.AffectedImages(l.Digest, 1)
			if len(images) > 0 || more {
				state.report.LostLayers++
			}
			return err
		})
	}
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
	if step := command.GetChangeRegionStore().GetStep(); step == metav1.RegionStoreStep_REGION_STORE_STEP_LOSE {
		var state regionState
		var impact *adminv1.RegionImpact
		state, impact, err = s.preview(ctx, step, region)
		if impact.GetLayers() > 0 || len(impact.GetWarnings()) > 0 {
			err = regionConflict("the previous store of region %s may still be needed: "+
				"`pontoon region declare-lost %[1]s` shows the reason, and replaces it after a confirmation", region)
		} else if err == nil {
			_, err = s.verifyLastCopies(ctx, state, region, impact)
		}
	}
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
	if len(state.rows.GetStores()) == 1 {
		return s.removeLast(ctx, state, req)
	}
	if len(state.imported) > 0 {
		return nil, regionConflict("the store of region %s may have the only copy of layers that were imported in place: "+
			"run `pontoon import migrate %s --wait` first; if they are destroyed, run `pontoon import decommission %[2]s --store-lost`",
			region, state.imported[0])
	}
	if impact.GetLayers() > 0 && !state.readable {
		return nil, regionConflict("the store of region %s has the only copy of %s, and cannot be read: "+
			"repair it, or see `pontoon region declare-lost %[1]s --dry-run`", region, units.Count(impact.GetLayers(), "layer"))
	}
	if impact.GetLayers() > 0 && state.recordsDiffer && state.version < meta.StoreIdentityVersion {
		return nil, regionConflict("the other stores lack layers of region %s, which a leader of the previous release would not copy: "+
			"run `pontoon storage scrub --wait`, or finish the upgrade", region)
	}
	if nodes := state.store(region).GetNodes(); len(nodes) > 0 {
		state.risks = append(state.risks, fmt.Sprintf("region %s still has nodes (%s), which would have no store: "+
			"remove them from the cluster first", region, strings.Join(nodes, ", ")))
	}
	if err := state.checkRisks("force"); err != nil && !req.GetForce() {
		return nil, err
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

// removeLast returns the cluster to a single store, which stays in use.
func (s regionService) removeLast(
	ctx context.Context, state regionState, req *adminv1.RemoveRegionRequest,
) (_ *adminv1.RemoveRegionResponse, err error) {
	region := req.GetRegion()
	inOtherRegion := func(n *metav1.Node) bool { return n.GetRegion() != "" && !strings.EqualFold(n.GetRegion(), region) }
	switch {
	case slices.ContainsFunc(state.nodes, inOtherRegion): // They would use their outdated stores again.
		err = regionConflict("region %s has the last store, but other regions still have nodes: remove them from the cluster first", region)
	case !req.GetForce():
		err = field.See(regionConflict("region %s has the last store: removing the region turns regional stores off", region), "force")
	case !req.GetDryRun():
		id := state.rows.Named(region).GetId()
		_, err = propose(ctx, s.ledger, changeRegion(metav1.RegionStoreStep_REGION_STORE_STEP_REMOVE, region, id))
	}
	const advice = "do NOT delete the store, which stays in use: on every node, name it in the storage section, and delete `regions`"
	return &adminv1.RemoveRegionResponse{Impact: &adminv1.RegionImpact{Warnings: []string{advice}}}, err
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
	for _, name := range state.imported {
		impact.Warnings = append(impact.Warnings, fmt.Sprintf("the imported store %s is in this store, and is not refilled: "+
			"run `pontoon import migrate %[1]s`; if it is destroyed, run `pontoon import decommission %[1]s --store-lost`", name))
	}
	var uncopied string
	var compared bool
	if state.readable && s.inventory != nil {
		files, err := s.inventory.ArchivedOnlyInRegion(ctx, region)
		if err != nil { // The store may have been destroyed since its last check.
			impact.Warnings = append(impact.Warnings, "the backups and the audit archive were not compared completely: "+err.Error())
		}
		if files > 0 {
			uncopied = fmt.Sprintf("the store of region %s has the only usable copy of %s of the backups and the audit archive: "+
				"wait until the leader has made the copies", region, units.Count(int64(files), "file"))
			impact.Warnings = append(impact.Warnings, uncopied)
		}
	}
	switch {
	case req.GetDryRun(), req.GetAcceptLoss():
	case impact.GetLayers() > 0:
		err = field.See(regionConflict("the store of region %s has the only usable copy of %s: "+
			"`pontoon region declare-lost %[1]s --dry-run` lists the images",
			region, units.Count(impact.GetLayers(), "layer")), "accept_loss")
	case uncopied != "":
		err = field.See(regionConflict("%s", uncopied), "accept_loss")
	default:
		compared, err = s.verifyLastCopies(ctx, state, region, impact)
	}
	if state.mayBeIntact(region) {
		impact.Warnings = append(impact.Warnings, keepStoreAdvice(region, compared))
	}
	if err == nil && !req.GetDryRun() {
		_, err = propose(ctx, s.ledger, changeRegion(step, region, state.rows.Named(region).GetId()))
	}
	return &adminv1.DeclareRegionLostResponse{Impact: impact}, err
}

// checkRisks returns an error that names all risks, because the request field override accepts all of them.
func (s regionState) checkRisks(override string) error {
	if len(s.risks) == 0 {
		return nil
	}
	return field.See(regionConflict("%s", strings.Join(s.risks, "; ")), override)
}

// keepStoreAdvice says how long a replaced store is needed. compared is true if its backups and audit files have verified copies.
func keepStoreAdvice(region string, compared bool) string {
	advice := "the store of region " + region + " may be intact: keep it until it is replaced and the current backups have expired, "
	if compared {
		return advice + "because the other copies of deleted layers are not verified"
	}
	return advice + "and its audit archive while you need those records, because not all other copies are verified"
}

// preview checks that a step is possible, and finds the layers that depend on the region's store. Copies in unusable stores do not
// count: after an outage, an operator could otherwise name the wrong region and discard the last intact copy.
func (s regionService) preview(
	ctx context.Context, step metav1.RegionStoreStep, region string,
) (regionState, *adminv1.RegionImpact, error) {
	state, err := s.read(ctx, changeRegion(step, region, 0))
	if err != nil || len(state.rows.GetStores()) == 1 { // The last store is never released.
		return state, nil, err
	}
	impact := &adminv1.RegionImpact{}
	if s.inventory == nil {
		state.readable = state.store(region).GetProblem() == ""
		impact.Warnings = []string{"the other stores were not listed, and those that are unusable are not counted"}
		return state, impact, s.addLayers(ctx, impact, state.recordedOnlyIn(region))
	}
	state.readable = s.inventory.CanReadRegion(ctx, region)
	if state.imported, err = s.inventory.ImportedInRegion(ctx, region); err != nil {
		return state, nil, err
	}
	impact.Warnings, err = s.inventory.OnlyInRegion(ctx, region, func(d meta.Digest, size int64) error {
		return s.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { return addImpact(impact, v, d, size) })
	})
	state.recordsDiffer = len(impact.GetWarnings()) > 0
	addRisk := func(risk string, stops bool) {
		impact.Warnings = append(impact.Warnings, risk)
		if stops {
			state.risks = append(state.risks, risk)
		}
	}
	if state.mayBeIntact(region) {
		if clusters := s.inventory.PredecessorsInRegion(ctx, region); len(clusters) > 0 {
			addRisk(fmt.Sprintf(earlierBackupsAtRisk, strings.Join(clusters, " and ")), true)
		}
	}
	if s.inventory.BackupsInRegion(ctx, region) { // A destroyed store has already lost them.
		addRisk(fmt.Sprintf(backupsAtRisk, region), state.readable || step == metav1.RegionStoreStep_REGION_STORE_STEP_REMOVE)
	}
	if err == nil && len(state.imported) > 0 {
		err = s.addLayers(ctx, impact, func(_ *meta.View, b *metav1.Blob) bool { return slices.Contains(state.imported, b.GetStore()) })
	} else if state.report.GetImportedLayers() > 0 {
		impact.Warnings = append(impact.Warnings,
			"layers that were imported in place have no copy in any region: keep the locations that `pontoon import status` shows")
	}
	return state, impact, err
}

const (
	earlierBackupsAtRisk = "the backups of cluster %s, from before a restore, are not copied and may need this store: " +
		"do NOT delete it while you need them"
	backupsAtRisk = "the bucket or directory of region %s may have the only copy of the backups and the audit archive: do NOT delete it " +
		"before you set another location in the backup section, restart each node, run `pontoon backup save`, and copy the audit archive"
)

// recordedOnlyIn returns a test for the layers that have a recorded copy in a region, and none in another usable store.
func (s regionState) recordedOnlyIn(region string) func(*meta.View, *metav1.Blob) bool {
	return func(v *meta.View, blob *metav1.Blob) bool {
		if _, err := v.AdoptedStore(blob.GetStore()); err == nil || !s.rows.Has(blob, region) {
			return false
		}
		return !slices.ContainsFunc(s.report.GetStores(), func(other *adminv1.RegionStore) bool {
			return other.GetRegion() != region && other.GetProblem() == "" && s.rows.Has(blob, other.GetRegion())
		})
	}
}

// addLayers adds the selected layers to impact, except those that are already lost.
func (s regionService) addLayers(ctx context.Context, impact *adminv1.RegionImpact, selects func(*meta.View, *metav1.Blob) bool) error {
	return s.eachLayer(ctx, func(v *meta.View, l meta.ScrubLayer) error {
		if l.GetLost() || !selects(v, l.Blob) {
			return nil
		}
		return addImpact(impact, v, l.Digest, l.GetSize())
	})
}

func (s regionService) eachLayer(ctx context.Context, visit func(*meta.View, meta.ScrubLayer) error) (err error) {
	var cursor *metav1.ScrubCursor
	for more := true; more && err == nil; {
		err = s.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			var page []meta.ScrubLayer
			page, more, err = v.ScrubLayers(cursor, meta.ScrubSlices, regionImpactPage)
			if more {
				cursor = page[len(page)-1].Cursor()
			}
			for _, l := range page {
				if err == nil {
					err = visit(v, l)
				}
			}
			return cmp.Or(err, context.Cause(ctx))
		})
	}
	return err
}

// addImpact adds a layer and the images that need it.
func addImpact(impact *adminv1.RegionImpact, v *meta.View, d meta.Digest, size int64) error {
	impact.Layers++
	impact.Bytes += size
	if d == "" || impact.GetMoreImages() {
		return nil
	}
	images, more, err := v.AffectedImages(d, maxImpactImages)
	images = append(images, impact.GetImages()...)
	slices.Sort(images)
	images = slices.Compact(images)
	impact.Images, impact.MoreImages = images[:min(len(images), maxImpactImages)], more || len(images) > maxImpactImages
	return err
}
