package server

import (
	"context"
	"slices"
	"strconv"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
)

// storeRole is the purpose that a store currently has in the cluster.
type storeRole string

const (
	rolePrimary  storeRole = "primary"
	roleReplica  storeRole = "replica"
	roleRegional storeRole = "regional"
	roleImported storeRole = "imported"
)

// listedStore is an entry of allStores.
type listedStore struct {
	// name is unique on this node, and does not change with the role.
	name string
	role storeRole
	// region is empty unless the role is roleRegional.
	region string
	// id identifies the store in the replicated state. A replica has none until it is claimed. A replica or a regional store gets
	// a new ID when it is replaced.
	id string
	// serves is true for an imported store from which layers are served.
	serves bool
	// store is never nil. That of an imported store has only a name, a location and read-only blobs.
	store *store
	// admit returns an error while this node must not use the store, for example because it is not mounted.
	admit func(context.Context) error
}

// allStores returns the stores of a member's cluster, from the local state and without a request. The first is the primary store,
// or the nearest usable regional store. Stores that are lost, removed or missing from this node's settings are left out.
func (r *registry) allStores(ctx context.Context) []listedStore {
	own := r.listRegionalStores(ctx)
	if len(own) == 0 {
		own = r.listPrimaryAndReplica(ctx)
	}
	return slices.Concat(own, r.listImportedStores(ctx))
}

func (r *registry) listRegionalStores(ctx context.Context) (all []listedStore) {
	for _, regional := range r.regionalStores(ctx) {
		s := r.regionStores[regional.Region]
		if s == nil {
			continue
		}
		all = append(all, listedStore{
			name: s.location, role: roleRegional, region: regional.Region, id: strconv.FormatUint(regional.ID, 10), store: s,
			admit: func(context.Context) error { return regional.Err },
		})
	}
	return all
}

func (r *registry) listPrimaryAndReplica(ctx context.Context) []listedStore {
	i := r.roles.state.Load().primary
	primary, second := r.roles.stores[i], r.roles.stores[1-i]
	all := []listedStore{{name: primary.location, role: rolePrimary, id: primary.name, store: primary, admit: r.storeIdentity.Admit}}
	if second == nil {
		return all
	}
	var id string
	_ = r.node.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // Health checks report an unreadable state.
		row, err := v.Replica()
		id = row.GetId()
		return err
	})
	return append(all, listedStore{name: second.location, role: roleReplica, id: id, store: second, admit: second.checkMounted})
}

func (r *registry) listImportedStores(ctx context.Context) (all []listedStore) {
	var rows []meta.Adopted
	_ = r.node.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) { // Health checks report an unreadable state.
		rows, err = v.AdoptedStores()
		return err
	})
	for _, s := range r.store.legacy.Stores {
		i := slices.IndexFunc(rows, func(row meta.Adopted) bool { return row.Name == s.Name })
		if i < 0 {
			continue
		}
		all = append(all, listedStore{
			name: "imported store " + s.Name, role: roleImported, id: s.Name, serves: rows[i].GetServed().GetBlobs() > 0 && !rows[i].IsGone,
			store: &store{name: s.Name, location: s.Place, blobs: blobs.ReadOnly(s.Blobs)},
			admit: func(context.Context) error { return r.legacyStores.Unreadable(s.Name) },
		})
	}
	return all
}

// servingImports returns the settings of the imported stores from which layers are served.
func (r *registry) servingImports(ctx context.Context) (serving []config.OldStoreConfig) {
	listed := r.listImportedStores(ctx)
	for _, c := range r.cfg.Stores {
		if slices.ContainsFunc(listed, func(s listedStore) bool { return s.id == c.Name && s.serves }) {
			serving = append(serving, c)
		}
	}
	return serving
}

// checkMounted returns an error if the store is a directory that does not exist.
func (s *store) checkMounted(context.Context) error {
	if s.reopenDir == nil {
		return nil
	}
	_, err := s.reopenDir()
	return err
}
