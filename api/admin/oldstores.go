package admin

import (
	"context"
	"fmt"
	"sync"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Stores manages the stores of other registries that were imported in place. Package cluster/adopted implements it. It
// does not authorize callers.
type Stores interface {
	// Problems asks all nodes for their problems with a store.
	Problems(ctx context.Context, name string) []string
	Decide(ctx context.Context, by *metav1.Envelope, name string, verdict metav1.StoreVerdict) error
}

// oldStoreService implements OldStoreService, the API of stores that were imported in place.
type oldStoreService struct {
	ledger    meta.Ledger
	stores    Stores
	inventory Inventory
}

func newOldStoreService(c Config) adminv1connect.OldStoreServiceHandler {
	if c.Stores == nil {
		return adminv1connect.UnimplementedOldStoreServiceHandler{}
	}
	return oldStoreService{c.Ledger, c.Stores, c.Inventory}
}

// maxLostLayers limits the lost layers of one store in a response.
const maxLostLayers = 100

func (o oldStoreService) ListOldStores(ctx context.Context, req *adminv1.ListOldStoresRequest) (*adminv1.ListOldStoresResponse, error) {
	out := &adminv1.ListOldStoresResponse{}
	err := viewAsCaller(ctx, o.ledger, policy.Everything, func(v callerView) error {
		rows, err := v.AdoptedStores()
		if name := req.GetName(); name != "" {
			rows = make([]meta.Adopted, 1)
			rows[0], err = v.AdoptedStore(name)
		}
		for i := 0; i < len(rows) && err == nil; i++ {
			s := oldStoreOf(rows[i])
			out.Stores = append(out.Stores, s)
			if !req.GetBrief() {
				s.Faults, err = lostLayers(v.View, s.GetName())
			}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	var wg sync.WaitGroup
	for _, s := range out.GetStores() {
		hasLayers := s.GetServed().GetLayers() > 0 || (s.GetGivenUp() && s.GetUnused().GetLayers() > 0)
		if !req.GetBrief() && !s.GetGone() && hasLayers {
			wg.Go(func() { s.Problems = o.stores.Problems(ctx, s.GetName()) })
		}
		migrating := s.GetSettling() && s.GetServed().GetLayers() > 0
		if !req.GetBrief() && !migrating {
			wg.Go(func() { s.KeepReason = o.keepReason(ctx, s) })
		}
	}
	wg.Wait()
	return out, nil
}

// keepReason returns why the migrated layers must not be deleted from a store, or "".
func (o oldStoreService) keepReason(ctx context.Context, s *adminv1.OldStore) string {
	if o.inventory == nil || s.GetGone() || s.GetSettled().GetLayers() == 0 || s.GetUnused().GetLayers() == 0 {
		return ""
	}
	if err := o.inventory.CheckMigrated(ctx, s.GetName()); err != nil {
		return err.Error()
	}
	return ""
}

// checkDecommission returns an error if garbage collection could delete the last copy of a migrated layer from a store.
func (o oldStoreService) checkDecommission(ctx context.Context, name string) error {
	var row meta.Adopted
	err := viewAsCaller(ctx, o.ledger, policy.Everything, func(v callerView) (err error) {
		row, err = v.AdoptedStore(name)
		return err
	})
	if err != nil {
		return err
	}
	if reason := o.keepReason(ctx, oldStoreOf(row)); reason != "" {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "store %s is still needed: %s", name, reason)
	}
	return nil
}

func oldStoreOf(row meta.Adopted) *adminv1.OldStore {
	count := func(sum *metav1.BlobSum) *adminv1.LayerCount {
		return &adminv1.LayerCount{Layers: sum.GetBlobs(), Bytes: sum.GetBytes()}
	}
	return &adminv1.OldStore{
		Name: row.Name, Places: row.GetPlaces(), Adopted: timestampOf(row.GetAdopted().GetWallTime()),
		Served: count(row.GetServed()), Unverified: count(row.GetUnverified()), Lost: count(row.GetFaulty()),
		Settled: count(row.GetSettled()), Unused: count(row.GetUnused()),
		Settling: row.IsSettling, GivenUp: row.IsGivenUp, Gone: row.IsGone, NeededByBackup: row.Stay.Backup,
	}
}

func lostLayers(v *meta.View, store string) (out []*adminv1.LostLayer, err error) {
	rows, _, err := v.FaultyIn(store, "", maxLostLayers)
	for i := 0; i < len(rows) && err == nil; i++ {
		l := &adminv1.LostLayer{Digest: rows[i].Digest.String(), Size: rows[i].GetSize(), Fault: "missing"}
		if rows[i].Faulty.GetFault() == metav1.BlobFault_BLOB_FAULT_WRONG {
			l.Fault = "wrong"
		}
		l.Repositories, err = v.NeededBy(rows[i].Digest, maxNamesInMessage)
		out = append(out, l)
	}
	return out, err
}

func (o oldStoreService) DecideOldStore(ctx context.Context, req *adminv1.DecideOldStoreRequest) (*adminv1.DecideOldStoreResponse, error) {
	verdict, ok := map[string]metav1.StoreVerdict{
		"settle": metav1.StoreVerdict_STORE_VERDICT_SETTLE, "stop": metav1.StoreVerdict_STORE_VERDICT_STOP_SETTLING,
		"give-up": metav1.StoreVerdict_STORE_VERDICT_GIVE_UP, "gone": metav1.StoreVerdict_STORE_VERDICT_GONE,
	}[req.GetDecision()]
	if !ok {
		return nil, invalidField(metav1.Noun_NOUN_STORE, "decision", "got %.80q, expected settle, stop, give-up or gone", req.GetDecision())
	}
	if verdict == metav1.StoreVerdict_STORE_VERDICT_GIVE_UP {
		if err := o.checkDecommission(ctx, req.GetName()); err != nil {
			return nil, err
		}
	}
	return &adminv1.DecideOldStoreResponse{}, o.stores.Decide(ctx, envelope(ctx), req.GetName(), verdict)
}

// storeAdvice warns about layers that the old registry could still delete, and about lost layers.
func storeAdvice(v *meta.View) (out []string, err error) {
	rows, err := v.AdoptedStores()
	for _, s := range rows {
		if n := s.GetServed().GetBlobs(); n > 0 && !s.IsGivenUp && !s.IsGone {
			out = append(out, fmt.Sprintf("%d layers are served from the imported store %s, and new images may share them: "+
				"do not run the old registry's garbage-collect before `pontoon import migrate %[2]s` has copied them", n, s.Name))
		}
		if n := s.GetFaulty().GetBlobs(); n > 0 {
			out = append(out, fmt.Sprintf("%d layers of the imported store %s are missing or corrupt: `pontoon import status` lists them",
				n, s.Name))
		}
	}
	return out, err
}
