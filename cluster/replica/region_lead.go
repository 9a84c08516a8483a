package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	regionActor = "system:regions"
	// markTimeout limits the writing of a store's markers, which includes tests of its conditional writes.
	markTimeout = time.Minute
	// scanPause is the pause between the steps of a scan, which leaves the log to pushes.
	scanPause = 20 * time.Millisecond
)

// Prepare checks a region's store and writes its markers. It returns the command that adds the store to the cluster.
// If the region's entry has been changed to an empty store, the command declares the old store lost, which starts the refill.
func (r *Regions) Prepare(ctx context.Context, region string) (*metav1.Command, error) {
	if r.watched[region] == nil {
		return nil, storeError(region, errNotConfigured)
	}
	system, stores, err := r.currentStores(ctx)
	if err != nil {
		return nil, err
	}
	if !stores.Enabled() {
		err = r.checkFirstStore(ctx, system.GetClusterId(), region)
	}
	if all := stores.GetStores(); len(all) == 1 { // After a restore, its marker names the old cluster.
		_, err = r.mark(ctx, all[0].GetRegion(), false)
	}
	// A store with recorded copies is not marked again, because a missing marker means that it has lost them.
	row := stores.Named(region)
	if len(stores.GetStores()) > 1 && meta.Accepts(row) && r.isMovedToEmptyStore(ctx, row) {
		return r.change(region, row.GetId(), metav1.RegionStoreStep_REGION_STORE_STEP_LOSE), nil
	}
	command := r.change(region, row.GetId(), metav1.RegionStoreStep_REGION_STORE_STEP_ADD)
	if err == nil && isUnclaimed(row) {
		command.GetChangeRegionStore().MarkerId, err = r.markForOperator(ctx, region)
	}
	if err != nil {
		return nil, err
	}
	return command, nil
}

// isMovedToEmptyStore reports whether this node's entry for a row names another location, which has no marker.
func (r *Regions) isMovedToEmptyStore(ctx context.Context, row *metav1.RegionStore) bool {
	store := r.watched[row.GetRegion()]
	if store.Location == row.GetLocation() {
		return false
	}
	found := store.probe(ctx)
	return found.err == nil && found.marker == regionMarker{}
}

// isUnclaimed reports whether a row, which may be nil, has no store yet or has lost its store.
func isUnclaimed(row *metav1.RegionStore) bool {
	return row == nil || row.GetState() == metav1.RegionStoreState_REGION_STORE_STATE_NEW
}

func (r *Regions) currentStores(ctx context.Context) (system *metav1.System, stores meta.RegionStores, err error) {
	err = r.cfg.Ledger.View(ctx, meta.Read{ForWrite: true}, func(v *meta.View) (err error) {
		if v.Stale() {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum: cannot read the list of stores")
		}
		stores = v.RegionStores()
		system, err = v.System()
		return err
	})
	return system, stores, err
}

// mark writes the ownership marker and the region marker of a store, and returns the ID in the latter. byOperator allows the
// creation of a missing directory, and the use of a store that was declared lost.
func (r *Regions) mark(ctx context.Context, region string, byOperator bool) (id string, err error) {
	defer func() { err = storeError(region, err) }()
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	store := r.watched[region]
	if store == nil {
		return "", errNotConfigured
	}
	found := store.readMarker(ctx, byOperator) // first, so that the state is not older than the marker
	if found.err != nil {
		return "", found.err
	}
	system, stores, err := r.currentStores(ctx)
	if err != nil {
		return "", err
	}
	want, err := found.marker.next(system, stores, region, byOperator)
	if err == nil && byOperator {
		err = r.checkDistinct(ctx, region)
	}
	if err != nil {
		return "", err
	}
	if !meta.Accepts(stores.Named(region)) { // An emptied store must not be claimed while it has recorded copies.
		err = r.cfg.Claim(ctx, region)
	} else if err := owner.MarkIn(store.Objects, r.cfg.Log).Holds(ctx, want.Cluster); err != nil {
		return "", fmt.Errorf("%w; after a restore, see `pontoon gc take-ownership --help`", err)
	}
	if err != nil || found.marker == want {
		return want.ID, err
	}
	if err := store.writeMarker(ctx, want, found.version); err != nil {
		return "", fmt.Errorf("write %s: %w", regionMarkerName, err)
	}
	if stores.Enabled() { // All nodes should have seen the markers before the store is used.
		pace.Sleep(ctx, 2*probeInterval)
	}
	return want.ID, nil
}

// writeMarker replaces the given version of the marker, which is empty if there is none.
func (w *watchedStore) writeMarker(ctx context.Context, marker regionMarker, version string) error {
	body, err := json.Marshal(marker)
	switch {
	case err != nil:
	case version == "":
		_, err = w.Objects.PutIfAbsent(ctx, regionMarkerName, body)
	default:
		_, err = w.Objects.PutIfMatch(ctx, regionMarkerName, body, version)
	}
	return err
}

func (r *Regions) change(region string, id uint64, step metav1.RegionStoreStep) *metav1.Command {
	c := &metav1.ChangeRegionStore{Region: region, Id: id, Step: step, Location: r.cfg.Stores[region].Location}
	return &metav1.Command{Kind: &metav1.Command_ChangeRegionStore{ChangeRegionStore: c}}
}

func (r *Regions) propose(ctx context.Context, c *metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := job.Propose(ctx, r.cfg.Ledger, regionActor, c)
	return err
}

// Lead is the leader's job: it advances fills and removals, and starts the refill of lost stores. It returns nil when ctx is canceled.
func (r *Regions) Lead(ctx context.Context) error {
	r.leads.Store(true)
	defer r.leads.Store(false)
	health.Done(ctx, nil, time.Time{})
	var wg sync.WaitGroup
	for region := range r.watched {
		if region != r.cfg.Home { // They are idle unless the region has no members.
			r.startCopiers(ctx, &wg, region)
		}
	}
	wg.Go(func() { runStep(ctx, "start the refill of lost stores", r.claimLostStores) })
	r.kept.compared.Store(nil)
	wg.Go(func() { runStep(ctx, "copy the deleted layers that backups need", r.copyKeptLayers) })
	wg.Go(func() { runStep(ctx, "confirm the backups of new stores", r.confirmBackups) })
	check := &removalCheck{
		Regions:       r,
		reads:         map[string]*readProgress{},
		comparisons:   map[uint64]*keptProgress{},
		withoutCopies: map[uint64]bool{},
		history:       storeHistory{},
	}
	wg.Go(func() { runStep(ctx, "remove stores", check.advanceRemovals) })
	runStep(ctx, "queue the layers that stores lack", func(ctx context.Context) error { return r.scan(ctx, r.mayAdvanceFill) })
	wg.Wait()
	return nil
}

// claimLostStores starts to fill the replacements of lost stores.
func (r *Regions) claimLostStores(ctx context.Context) (failures error) {
	for _, s := range r.Stores(ctx) {
		if !errors.Is(s.Err, errDeclaredLost) || r.watched[s.Region].last.Load().err != nil { // Check reports it.
			continue
		}
		id, err := r.mark(ctx, s.Region, false)
		if err == nil {
			claim := r.change(s.Region, s.ID, metav1.RegionStoreStep_REGION_STORE_STEP_CLAIM)
			claim.GetChangeRegionStore().MarkerId = id
			err = r.propose(ctx, claim)
		}
		failures = errors.Join(failures, err)
	}
	return failures
}

// confirmBackups records that the new stores have received the backups, their layers and the audit archive (REGION-9).
func (r *Regions) confirmBackups(ctx context.Context) error {
	var rows meta.RegionStores
	err := r.localView(ctx, func(v *meta.View) error {
		rows = v.RegionStores()
		return nil
	})
	for _, row := range rows.GetStores() {
		// A layer that is deleted during the fill leaves the queue. The end of the fill starts the comparison that finds it.
		if row.GetAwaitsBackups() && !r.mayLackBackups(ctx, r.Stores(ctx)) {
			confirm := r.change(row.GetRegion(), row.GetId(), metav1.RegionStoreStep_REGION_STORE_STEP_CONFIRM_BACKUPS)
			err = errors.Join(err, r.propose(ctx, confirm))
		}
	}
	return err
}

// mayAdvanceFill reports whether a store is not draining and its scan may continue (REGION-9). While a filled store is usable, it
// does not wait for other stores that are unusable, because the layers of the last step would meanwhile lack a copy.
func (r *Regions) mayAdvanceFill(ctx context.Context, row *metav1.RegionStore) (bool, error) {
	var mustAwait bool
	err := r.localView(ctx, func(v *meta.View) error {
		mustAwait = v.ScanMustAwaitBackups(row)
		return v.Err()
	})
	if err != nil {
		return false, err
	}
	if !mustAwait {
		return !isDraining(row), nil
	}
	stores := r.Stores(ctx)
	isSource := func(s RegionStore) bool {
		return s.Err == nil && s.State == metav1.RegionStoreState_REGION_STORE_STATE_FILLED
	}
	isTarget := func(s RegionStore) bool { return s.ID == row.GetId() && s.Writable() }
	if slices.ContainsFunc(stores, isSource) && slices.ContainsFunc(stores, isTarget) {
		return !r.backupsPending(ctx, stores), nil
	}
	return !r.mayLackBackups(ctx, stores), nil
}

// scan proposes the steps of the selected stores' fills or removals until none can make progress.
func (r *Regions) scan(ctx context.Context, selects func(context.Context, *metav1.RegionStore) (bool, error)) error {
	for {
		var rows []*metav1.RegionStore
		failures := r.localView(ctx, func(v *meta.View) error {
			for _, row := range v.RegionStores().GetStores() {
				if v.CanScanRegion(row) || meta.IsDrained(row) {
					rows = append(rows, row)
				}
			}
			return nil
		})
		advanced := false
		for _, row := range rows {
			selected, err := selects(ctx, row)
			if selected && err == nil {
				advanced = true
				err = r.advance(ctx, row)
			}
			failures = errors.Join(failures, err)
		}
		if failures != nil || !advanced || !pace.Sleep(ctx, scanPause) {
			return failures
		}
		health.Progress(ctx)
	}
}

// advance proposes the next step of a store's fill or removal.
func (r *Regions) advance(ctx context.Context, row *metav1.RegionStore) error {
	if meta.IsDrained(row) {
		return r.propose(ctx, r.change(row.GetRegion(), 0, metav1.RegionStoreStep_REGION_STORE_STEP_FINISH_REMOVAL))
	}
	if s, usable := usableStore(r.Stores(ctx), row); usable && len(row.GetScannedThrough()) == 0 {
		if err := r.recoverUnrecorded(ctx, s); err != nil {
			return err
		}
	}
	return r.propose(ctx, r.change(row.GetRegion(), 0, metav1.RegionStoreStep_REGION_STORE_STEP_SCAN))
}

func isDraining(row *metav1.RegionStore) bool {
	return row.GetState() == metav1.RegionStoreState_REGION_STORE_STATE_DRAINING
}

// mayLackBackups reports whether a store that accepts layers may lack backups, their layers or audit records that another store has.
// A store that is unusable may be destroyed, or have the only copy. Check and the job that copies the backups report the causes.
func (r *Regions) mayLackBackups(ctx context.Context, stores []RegionStore) bool {
	isUncertain := func(s RegionStore) bool { return errors.Is(s.Err, errNotProbed) || (s.accepts() && !s.Writable()) }
	return slices.ContainsFunc(stores, isUncertain) || r.backupsPending(ctx, stores)
}

// backupsPending is like mayLackBackups, but considers only the usable stores.
func (r *Regions) backupsPending(ctx context.Context, stores []RegionStore) bool {
	return !r.kept.covers(stores) || r.cfg.BackupsPending(ctx)
}
