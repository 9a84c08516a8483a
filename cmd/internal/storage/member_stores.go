package storage

import (
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// listedStore is an entry of allStores.
type listedStore struct {
	store *Store
	role  succession.Role
	// region is empty unless the role is Regional.
	region string
	// admit returns an error while this node must not use the store, for example because it is not mounted.
	admit func(context.Context) error
}

// allStores returns the cluster's own stores, from the local state and without a request. The first is the primary store,
// or the nearest usable regional store. Stores that are lost, removed or missing from this node's settings are left out.
func (m *Member) allStores(ctx context.Context) (all []listedStore) {
	for _, regional := range m.RegionalStores(ctx) {
		if s := m.Stores.Regional[regional.Region]; s != nil {
			admit := func(context.Context) error { return regional.Err }
			all = append(all, listedStore{store: s, role: succession.Regional, region: regional.Region, admit: admit})
		}
	}
	if len(all) > 0 {
		return all
	}
	roles := m.Stores.Roles()
	all = []listedStore{{store: roles.Primary, role: succession.Primary, admit: m.Identity.AdmitWrite}} // A new head would hide a copy.
	if roles.Replica != nil {
		all = append(all, listedStore{store: roles.Replica, role: succession.Replica, admit: roles.Replica.CheckMounted})
	}
	return all
}

// RegionalStores returns the regional stores that may hold data, the usable ones first. It returns none if this node's store
// is the only one, because Identity then checks it.
func (m *Member) RegionalStores(ctx context.Context) []replica.RegionStore {
	if m.Regions == nil {
		return nil
	}
	all := m.Regions.Stores(ctx)
	if len(all) == 1 && all[0].Region == m.Regions.Home() {
		return nil
	}
	isNew := func(s replica.RegionStore) bool { return s.State == metav1.RegionStoreState_REGION_STORE_STATE_NEW }
	return slices.DeleteFunc(all, isNew)
}

// ServingImports returns the settings of the imported stores from which layers are served.
func (m *Member) ServingImports(ctx context.Context) (serving []config.OldStoreConfig) {
	rows, _ := readLocal(ctx, m.node, (*meta.View).AdoptedStores) // Health checks report an unreadable state.
	for _, c := range m.cfg.Stores {
		serves := func(row meta.Adopted) bool {
			return row.Name == c.Name && row.GetServed().GetBlobs() > 0 && !row.IsGone
		}
		if slices.ContainsFunc(rows, serves) {
			serving = append(serving, c)
		}
	}
	return serving
}

// Locations returns the places that may have a newer state of the cluster.
func (m *Member) Locations() (all []outdated.Location) {
	for _, s := range m.allStores(context.Background()) {
		check := s.admit
		if s.role == succession.Regional { // A store that a successor has taken is not admitted, and has the evidence of that.
			check = s.store.CheckMounted
		}
		all = append(all, outdated.Location{
			Name: s.store.Location, Role: s.role, Check: check, Heads: s.store.Archive, Backups: m.Backups.decrypted(s.store.Archive),
			Markers: s.store.Objects, Objects: s.store.driverObjects,
		})
	}
	if archive := m.Backups.Archive; archive != nil && !BackupsFollowLayers(m.cfg) {
		all = append(all, outdated.Location{
			Name: "backups", Role: succession.Backups, Heads: archive, Backups: m.Backups.decrypted(archive),
			Check: func(context.Context) error { return nil }, // The archive checks each request.
		})
	}
	return all
}
