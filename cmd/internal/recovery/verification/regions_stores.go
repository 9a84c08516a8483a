package verification

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// safeCopies is the number of copies that survives the loss of a region.
	safeCopies = 2
	// maxQueueRows limits the layers that a report reads from one store's queue.
	maxQueueRows = 1000
	// maxCopyDelay is how long a layer may wait for a copy before that is a problem.
	maxCopyDelay = 15 * time.Minute

	notAdded      = "not added"
	declaredLost  = "lost"
	filling       = "filling"
	draining      = "draining"
	storeNotAdded = "waits for `pontoon region add`"
	seeRegions    = "see `pontoon region list`"
)

// storeStates holds the values of RegionStore.state.
var storeStates = map[metav1.RegionStoreState]string{
	metav1.RegionStoreState_REGION_STORE_STATE_UNSPECIFIED: notAdded,
	metav1.RegionStoreState_REGION_STORE_STATE_NEW:         declaredLost,
	metav1.RegionStoreState_REGION_STORE_STATE_FILLING:     filling,
	metav1.RegionStoreState_REGION_STORE_STATE_FILLED:      "filled",
	metav1.RegionStoreState_REGION_STORE_STATE_DRAINING:    draining,
}

// ConfiguredStore is a regional store in a node's settings. Err is why the node cannot use it.
type ConfiguredStore struct {
	Location string
	Err      error
	// NodesDown is true if the region has members, and none of them responds.
	NodesDown bool
}

// Regions is one node's report on the regional stores.
type Regions struct {
	*adminv1.ListRegionsResponse
	// Added is false while the stores are only configured.
	Added bool
	// Problems holds the conditions that need an operator, except for unusable stores, which each node reports itself.
	Problems []error
	// writable is the number of usable stores that accept layers.
	writable int
	// withBackups is the number of those whose fill is complete.
	withBackups int
}

// ReadRegions returns the report for a view and the stores by region. Its cost does not depend on the number of layers.
func ReadRegions(v *meta.View, configured map[string]ConfiguredStore, now time.Time) (Regions, error) {
	rows := v.RegionStores()
	names := slices.Collect(maps.Keys(configured))
	for _, row := range rows.GetStores() {
		names = append(names, row.GetRegion())
	}
	if len(names) == 0 {
		return Regions{}, nil
	}
	slices.Sort(names)
	nodes, err := v.Nodes()
	if err != nil {
		return Regions{}, err
	}
	r := Regions{ListRegionsResponse: &adminv1.ListRegionsResponse{TwoCopies: rows.Required() >= safeCopies}, Added: rows.Enabled()}
	var usable []*metav1.RegionStore
	for _, name := range slices.Compact(names) {
		row := rows.Named(name)
		store := describeStore(name, row, configured[name], nodes)
		r.Stores = append(r.Stores, store)
		if row != nil && store.GetProblem() == "" {
			usable = append(usable, row)
		}
		if configured[name].NodesDown && row.GetState() == metav1.RegionStoreState_REGION_STORE_STATE_FILLING {
			r.addProblem("start a node in that region, or remove its members",
				"the store of region %s is not being filled, because no node of the region responds", name)
		}
		if err := r.checkProgress(v, row, now); err != nil {
			return Regions{}, err
		}
	}
	imported, err := v.AdoptedStores()
	for _, store := range imported {
		r.ImportedLayers += store.GetServed().GetBlobs()
	}
	err = cmp.Or(err, r.countSingleCopies(v, usable))
	if rows.GetTwoCopies() {
		r.checkRule()
	}
	return r, err
}

// describeStore returns the entry of a region. row is nil if the store has not been added.
func describeStore(region string, row *metav1.RegionStore, c ConfiguredStore, nodes []*metav1.Node) *adminv1.RegionStore {
	out := &adminv1.RegionStore{
		Region: region, Location: cmp.Or(c.Location, row.GetLocation()), State: storeStates[row.GetState()],
		PendingLayers: row.GetPending().GetBlobs(), PendingBytes: row.GetPending().GetBytes(),
	}
	if row.GetAwaitsBackups() { // Operators rely on a filled store when they replace the next one.
		out.State = filling
	}
	if c.Location == "" {
		out.Problem = "it is missing from the regions setting of this node"
	} else if c.Err != nil {
		out.Problem = c.Err.Error()
	}
	for _, n := range nodes {
		if n.GetRegion() == region {
			out.Nodes = append(out.Nodes, n.GetName())
		}
	}
	slices.Sort(out.Nodes)
	return out
}

func (r *Regions) addProblem(advice, format string, args ...any) {
	r.Problems = append(r.Problems, health.Advise(fmt.Errorf(format, args...), advice))
}

// checkProgress adds a problem if a filled store has fallen behind, or layers wait for the backups. A fill may take days.
func (r *Regions) checkProgress(v *meta.View, row *metav1.RegionStore, now time.Time) error {
	if now.Sub(time.Unix(0, row.GetChanged().GetWallTime())) > maxCopyDelay && v.ScanMustAwaitBackups(row) {
		r.addProblem("repair unusable stores and failed copies, or wait; `pontoon cluster finalize` lets the layers be copied first, "+
			"but makes a rollback impossible",
			"the fill of region %s waits for the backups and the audit archive before it copies its last layers", row.GetRegion())
	}
	if row.GetState() != metav1.RegionStoreState_REGION_STORE_STATE_FILLED {
		return nil
	}
	queue, _, err := v.RegionCopies(row.GetRegion(), nil, maxQueueRows)
	if slices.ContainsFunc(queue, func(c *metav1.ReplicaCopy) bool { return now.Sub(time.Unix(0, c.GetWallTime())) > maxCopyDelay }) {
		r.addProblem("check the store, the network between the regions, and the region's bandwidth setting",
			"the store of region %s is more than %.0f minutes behind, and lacks %s",
			row.GetRegion(), maxCopyDelay.Minutes(), units.Count(row.GetPending().GetBlobs(), "layer"))
	}
	return err
}

// checkRule adds a problem if a cluster that has had three filled stores cannot make two copies.
func (r *Regions) checkRule() {
	if !r.GetTwoCopies() {
		r.addProblem("create the lost stores again, or remove their regions",
			"pushes are acknowledged with one copy, because the other stores are lost")
	} else if r.writable < safeCopies {
		r.addProblem("repair the stores; for a destroyed store, see `pontoon region declare-lost --help`",
			"pushes fail, because fewer than two stores are usable")
	}
}

// countSingleCopies counts the layers that fewer than two usable stores have. Of any two usable stores, at least one lacks such a
// layer and has it in its queue, so the two shortest queues are sufficient. A queue is incomplete during a scan.
func (r *Regions) countSingleCopies(v *meta.View, usable []*metav1.RegionStore) error {
	queues := slices.DeleteFunc(slices.Clone(usable), func(s *metav1.RegionStore) bool { return !meta.Accepts(s) })
	r.writable = len(queues)
	for _, store := range queues {
		if meta.FillIsComplete(store) {
			r.withBackups++
		}
	}
	queues = slices.DeleteFunc(queues, (*metav1.RegionStore).GetScanning)
	slices.SortFunc(queues, func(a, b *metav1.RegionStore) int {
		return cmp.Compare(a.GetPending().GetBlobs(), b.GetPending().GetBlobs())
	})
	r.MoreSingleCopies = len(queues) < safeCopies
	rows, single := v.RegionStores(), map[meta.Digest]bool{}
	for _, store := range queues[:min(len(queues), safeCopies)] {
		queue, more, err := v.RegionCopies(store.GetRegion(), nil, maxQueueRows)
		if err != nil {
			return err
		}
		r.MoreSingleCopies = r.GetMoreSingleCopies() || more
		for _, c := range queue {
			d := meta.Digest(c.GetDigest())
			blob, err := v.StoredBlob(d)
			if err != nil {
				return err
			}
			holders := slices.DeleteFunc(slices.Clone(usable), func(s *metav1.RegionStore) bool { return !rows.Has(blob, s.GetRegion()) })
			if len(holders) < safeCopies {
				single[d] = true
			}
		}
	}
	r.SingleCopyLayers = int64(len(single))
	return nil
}

// Err returns the problems as one error, or nil.
func (r Regions) Err() error { return errors.Join(r.Problems...) }

// storeLoss returns whether the registry would keep all layers, and accept pushes, without any one store.
func (r Regions) storeLoss() *adminv1.Loss {
	l := &adminv1.Loss{Kind: lossOfRegionalStore, Advice: seeRegions}
	switch {
	case !r.GetTwoCopies():
		l.Detail, l.Advice = "pushes are acknowledged with one copy", "fill the stores of three regions; "+seeRegions
	case r.GetSingleCopyLayers() > 0:
		l.Detail = "there is no second copy of " + units.Count(r.GetSingleCopyLayers(), "layer")
	case r.GetMoreSingleCopies():
		l.Detail = "some layers may have no second copy"
	case r.GetImportedLayers() > 0:
		l.Detail, l.Advice = "layers that were imported in place have one copy", "see `pontoon import migrate --help`"
	case r.writable <= safeCopies:
		l.Detail = "every layer has two copies, but pushes would stop, because only two stores are usable"
	case r.withBackups < safeCopies:
		l.Detail = "backups and audit records may have no second copy, because fewer than two usable stores are filled"
	default:
		l.Survivable, l.AtRisk = true, durationpb.New(0)
		l.Detail, l.Advice = "the other regions have every layer", ""
	}
	return l
}

// AddLosses replaces AddRegionLoss once stores have been added. It removes the losses that assume a single store.
// ownBackups is true if the backups are in one location instead of every store.
func (r Regions) AddLosses(p *adminv1.Protection, members []*adminv1.Member, ownBackups bool) {
	store := r.storeLoss()
	var sharedSite *adminv1.Loss
	for _, verified := range p.GetLosses() {
		switch {
		case verified.GetDetail() == noReplica:
			store = worse(store, notChecked("the leader has not verified the regional stores", "wait, or upgrade all nodes"))
		case verified.GetKind() == lossOfBucket:
			store = worse(store, verified)
		case verified.GetKind() == lossOfSite && verified.GetNotChecked():
			sharedSite = verified
		}
	}
	region := regionLoss(members, true)
	if region == nil {
		region = &adminv1.Loss{Detail: "all nodes are in one region", Advice: "run nodes in three regions"}
	} else if region.GetSurvivable() {
		region = worse(store, sharedSite)
	}
	recovery := "the other regions continue"
	if ownBackups {
		recovery += " (backups depend on their one location)"
	}
	p.Losses = slices.DeleteFunc(p.GetLosses(), func(l *adminv1.Loss) bool {
		return l.GetKind() == lossOfBucket || l.GetKind() == lossOfSite
	})
	p.Losses = slices.Insert(p.GetLosses(), 1, store, asLoss(lossOfWholeRegion, region, recovery))
}
