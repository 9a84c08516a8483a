package replica

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// next returns the marker that makes a store with the marker m the store of a region, or an error if it must not become that.
func (m regionMarker) next(system *metav1.System, stores meta.RegionStores, region string, byOperator bool) (regionMarker, error) {
	row := stores.Named(region)
	want := regionMarker{Cluster: system.GetClusterId(), Region: region, Claim: cmp.Or(row.GetId(), stores.GetLast()+1)}
	ours := m.Cluster == want.Cluster
	same := ours && m.Region == region
	switch {
	case ours && !same && stores.Named(m.Region) != nil:
		return m, fmt.Errorf("it is also the store of region %s, or a copy of it: give each region its own empty bucket or directory",
			m.Region)
	case !isUnclaimed(row) && same:
		return m, m.checkID(row)
	case !isUnclaimed(row):
		want.ID = row.GetMarkerId()
	case same && m.Claim == want.Claim:
		return m, nil
	case ours && !byOperator && system.GetVersion() >= meta.StoreIdentityVersion:
		return m, fmt.Errorf("it is the store that was declared lost: configure an empty store, "+
			"or use it again with `pontoon region add %s`", region)
	case system.GetVersion() >= meta.StoreIdentityVersion:
		want.ID = job.NewID()
	}
	return want, nil
}

// checkID returns an error if the state records another store for the marker's region (REGION-6).
func (m regionMarker) checkID(row *metav1.RegionStore) error {
	if row.GetMarkerId() == "" || row.GetMarkerId() == m.ID {
		return nil
	}
	return fmt.Errorf("it has been replaced by %s (according to %s): correct this node's settings or mount",
		row.GetLocation(), regionMarkerName)
}

// ExplainRemoved returns a problem if the cluster has a single store, and store is another of its former regional stores (REGION-6).
// Such a store keeps the ownership marker, and lacks no layer until the next push. location is that of store.
func ExplainRemoved(ctx context.Context, ledger meta.Ledger, store blobs.Objects, location string) (problem string, err error) {
	var stores meta.RegionStores
	var inUse *metav1.RegionStore
	var system *metav1.System
	var roles *metav1.StoreRoles
	err = ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		stores = v.RegionStores()
		inUse = stores.GetFormer()
		if len(stores.GetStores()) == 1 {
			inUse = stores.GetStores()[0]
		}
		roles, err = v.StoreRoles()
		if err == nil && inUse != nil {
			system, err = v.System()
		}
		return err
	})
	swappedIn := roles.GetPrimary() == location && roles.GetIndex() > inUse.GetChanged().GetIndex() // It was the replica since.
	if err != nil || inUse == nil || swappedIn {
		return "", err
	}
	body, _, err := store.Get(ctx, regionMarkerName)
	if err != nil && !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, blobs.ErrCorrupt) {
		return "", fmt.Errorf("read %s: %w", regionMarkerName, err)
	}
	var m regionMarker
	_ = json.Unmarshal(body, &m) // A damaged marker counts as missing.
	isInUse := m.Region == inUse.GetRegion() && m.checkID(inUse) == nil
	isBeingAdded := m.Claim > stores.GetLast()
	if m.Cluster != system.GetClusterId() || isInUse || isBeingAdded {
		return "", nil
	}
	return fmt.Sprintf("%s is a former store of region %.80q, and the cluster now uses %s: name that store in this node's settings, "+
		"and restart the node. If the layers were moved back to the former store, delete its object _objects/%s",
		location, m.Region, inUse.GetLocation(), regionMarkerName), nil
}

// checkFirstStore returns an error unless a region's store is the one in use, and no other entry names it (REGION-5).
func (r *Regions) checkFirstStore(ctx context.Context, cluster, region string) error {
	first, err := r.findStoreInUse(ctx, cluster)
	if err != nil {
		return err
	}
	if err := r.checkDistinct(ctx, first); err != nil {
		return storeError(first, err)
	}
	if region != first {
		return storeError(region, fmt.Errorf("add the region of the cluster's current store first, which is %s", first))
	}
	return nil
}

// findStoreInUse returns the region whose store has the cluster's layers. Copies of that store have the ownership marker too, so
// a sample of the layers decides. This node's store is preferred, also if all stores have lost layers.
func (r *Regions) findStoreInUse(ctx context.Context, cluster string) (string, error) {
	layers, err := owner.Layers(ctx, r.cfg.Ledger, r.cfg.StoreName)
	if err != nil {
		return "", err
	}
	inspect := func(region string) (complete bool, err error) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		store := r.watched[region]
		if err := owner.MarkIn(store.Objects, r.cfg.Log).Holds(ctx, cluster); err != nil {
			return false, err
		}
		return owner.HasLayers(ctx, store.Blobs, layers)
	}
	complete, homeErr := inspect(r.cfg.Home)
	if complete {
		return r.cfg.Home, nil
	}
	var found []string
	for _, region := range r.othersThan(r.cfg.Home) {
		if complete, _ := inspect(region); complete { // New stores are expected to fail.
			found = append(found, region)
		}
	}
	const advice = "run the command on a node that uses the cluster's current store"
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return "", fmt.Errorf("the stores of the regions %s all have the cluster's layers: %s", strings.Join(found, ", "), advice)
	case homeErr != nil:
		return "", storeError(r.cfg.Home, fmt.Errorf("%w: %s", homeErr, advice))
	}
	return r.cfg.Home, nil
}

// othersThan returns the other configured regions, except those whose store failed its last probe.
func (r *Regions) othersThan(region string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.watched)), func(other string) bool {
		err := r.watched[other].last.Load().err
		return other == region || (err != nil && !errors.Is(err, errNotProbed))
	})
}

// checkDistinct returns an error if a new object in a region's store can be read through another entry. An entry that does not
// respond is rejected later, by the region marker.
func (r *Regions) checkDistinct(ctx context.Context, region string) error {
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	archive, name := r.watched[region].Archive, "pontoon-probe/"+job.NewID()
	if err := archive.Put(ctx, name, []byte(region)); err != nil {
		return err
	}
	defer func() { _ = archive.Delete(ctx, name) }() // A leftover test object is harmless.
	for _, other := range r.othersThan(region) {
		readCtx, cancel := context.WithTimeout(ctx, probeTimeout)
		_, err := r.watched[other].Archive.Get(readCtx, name)
		cancel()
		if err == nil {
			return fmt.Errorf("it is also the store of region %s: give each region its own bucket or directory", other)
		}
	}
	return nil
}

// markForOperator repeats mark if the leader's job has written one of the two markers first.
func (r *Regions) markForOperator(ctx context.Context, region string) (id string, err error) {
	const attempts = 3
	for range attempts {
		id, err = r.mark(ctx, region, true)
		if meta.KindOf(err) != metav1.Kind_KIND_CONFLICT && !errors.Is(err, blobs.ErrExists) && !errors.Is(err, blobs.ErrChanged) {
			break
		}
	}
	return id, err
}

// RecognizesHome reports whether this node's store is that of its region, without its ownership marker. If the region marker is
// missing too, a sample of the recorded copies decides.
func (r *Regions) RecognizesHome(ctx context.Context) (bool, error) {
	system, stores, err := r.currentStores(ctx)
	row, store := stores.Named(r.cfg.Home), r.watched[r.cfg.Home]
	if err != nil || isUnclaimed(row) {
		return false, err
	}
	found := store.probe(ctx)
	if m := found.marker; found.err != nil || m != (regionMarker{}) {
		return m.Cluster == system.GetClusterId() && m.Region == r.cfg.Home && m.checkID(row) == nil, found.err
	}
	sample, err := owner.Layers(ctx, r.cfg.Ledger, r.cfg.StoreName)
	if err == nil && len(sample) == 0 {
		page, next, err := readLayers(ctx, r.cfg.Ledger, r.cfg.StoreName, "")
		return err == nil && len(page) == 0 && next == "", err // A registry without layers has none to lose.
	}
	sample = slices.DeleteFunc(sample, func(l owner.Layer) bool {
		located, err := r.locate(ctx, meta.Read{Local: true}, l.Key())
		return err == nil && !located.isIn(r.cfg.Home)
	})
	if err != nil || len(sample) == 0 {
		return false, err
	}
	return owner.HasLayers(ctx, store.Blobs, sample)
}

// MarkHome writes a missing region marker to a store that RecognizesHome accepts. The cluster must own the store.
func (r *Regions) MarkHome(ctx context.Context) error {
	recognized, err := r.RecognizesHome(ctx)
	if recognized {
		_, err = r.mark(ctx, r.cfg.Home, false)
	}
	return err
}
