package meta

import metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"

const rangeStoreRoles byte = 0xd4 // -> StoreRoles

// maxStoreLocation limits the length of a store's location, in bytes.
const maxStoreLocation = 8192

func (r *rows) storeRoles() *metav1.StoreRoles {
	return lookup[metav1.StoreRoles](r, prefixKey(r.key[:0], rangeStoreRoles))
}

// StoreRoles returns the roles of the primary store and the replica, or nil if no swap has been requested.
func (v *View) StoreRoles() (*metav1.StoreRoles, error) { return v.storeRoles(), v.err }

func (t replicas) swapStores(c *metav1.SwapStores) (*metav1.Result, error) {
	primary, replica := c.GetPrimary(), c.GetReplica()
	if primary == "" || replica == "" || primary == replica || max(len(primary), len(replica)) > maxStoreLocation {
		return nil, invalid(metav1.Noun_NOUN_STORE,
			"swap stores: got %q and %q, expected two different locations", clip(primary), clip(replica))
	}
	row := t.tx.storeRoles()
	if row == nil {
		row = &metav1.StoreRoles{}
	}
	requested := row.GetRequested().GetPrimary() == primary && row.GetRequested().GetReplica() == replica
	switch step := c.GetStep(); {
	case step == metav1.SwapStep_SWAP_STEP_REQUEST && t.tx.replica().GetCompared() == nil:
		return nil, conflict(metav1.Noun_NOUN_STORE, "swap stores: the replica has not been filled: run `pontoon storage status --wait 1h`")
	case step == metav1.SwapStep_SWAP_STEP_REQUEST && !row.GetFinishing() && (requested || row.GetRequested() == nil):
		row.Requested = &metav1.SwapStores{Primary: primary, Replica: replica}
	case step == metav1.SwapStep_SWAP_STEP_CANCEL && requested:
		row.Requested = nil
	case step == metav1.SwapStep_SWAP_STEP_SWITCH && requested:
		row = &metav1.StoreRoles{Primary: primary, Replica: replica, Index: t.tx.index, Finishing: true}
	case step == metav1.SwapStep_SWAP_STEP_FINISH && row.GetFinishing() && row.GetPrimary() == primary,
		step == metav1.SwapStep_SWAP_STEP_RESTORE && row.GetPrimary() == "" && row.GetRequested() == nil:
		row = &metav1.StoreRoles{Primary: primary, Replica: replica, Index: t.tx.index}
	default:
		return nil, conflict(metav1.Noun_NOUN_STORE, "swap stores: another swap or step has come first: see `pontoon storage status`")
	}
	t.tx.put(prefixKey(nil, rangeStoreRoles), row)
	return nil, nil
}
