package meta

import (
	"cmp"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeReplica         byte = 0xc0 // -> Replica
	rangeReplicaCopy     byte = 0xc1 // u64 index, name key -> ReplicaCopy
	rangeReplicaDeletion byte = 0xc2 // name key -> ReplicaDeletion
)

// replicaFeature declares the commands and key ranges of the replica store. Apply queues a copy whenever a storage key becomes
// live, and a deletion whenever it stops being live, so the replica job cannot miss either.
var replicaFeature = feature{
	commands: []commandSpec{
		command(version10, adminOfAll, withChange(replicas.setReplica)),
		command(version10, adminOfAll, withChange(replicas.noteReplica)),
		command(version10, adminOfAll, withChange(replicas.approveDeletions), idempotent),
		command(version10, adminOfAll, withChange(replicas.swapStores)),
	},
	ranges: []keyRange{
		{rangeReplica, "replica", restoreKeep},
		{rangeReplicaCopy, "replica copy", restoreKeep},
		{rangeReplicaDeletion, "replica deletion", restoreKeep},
		{rangeStoreRoles, "store roles", restoreDrop},
	},
}

// ReplicaVersion is the first cluster version that supports a replica.
const ReplicaVersion = version10

// ImportedKeyPrefix starts the replica's keys of layers that were imported in place.
const ImportedKeyPrefix = "imported/"

// replicaCleanupRows limits the rows of each range that one SetReplica deletes.
const replicaCleanupRows = 1000

// ReplicaKey returns the key under which the replica holds a layer. It is the layer's storage key, unless the layer was
// imported in place: distribution's ".../blobs/ALGORITHM/XX/HEX/data" becomes "imported/ALGORITHM/HEX".
func ReplicaKey(key string) string {
	if e := strings.Split(key, "/"); len(e) > 4 && e[len(e)-1] == "data" {
		return ImportedKeyPrefix + e[len(e)-4] + "/" + e[len(e)-2]
	}
	return key
}

// ImportedKey returns the ReplicaKey that a layer has while it is imported in place.
func ImportedKey(d Digest) string {
	return ImportedKeyPrefix + strings.Replace(d.String(), ":", "/", 1)
}

// replicas implements the commands for the replica.
type replicas struct{ tx *change }

func (r *rows) replica() *metav1.Replica {
	return lookup[metav1.Replica](r, prefixKey(r.key[:0], rangeReplica))
}

// hasReplica reports whether Apply must maintain the replica's queues.
func (t *change) hasReplica() bool {
	return t.system.GetVersion() >= version10 && t.has(prefixKey(nil, rangeReplica))
}

func replicaCopyKey(c *metav1.ReplicaCopy) []byte {
	return addName(indexKey(nil, rangeReplicaCopy, c.GetIndex()), c.GetKey())
}

// queueReplicaCopy records that a storage key has become live.
func (t *change) queueReplicaCopy(store, key string, d Digest) {
	if !t.hasReplica() {
		return
	}
	row := &metav1.ReplicaCopy{Index: t.index, Store: store, Key: key, Digest: d.Bytes(), WallTime: t.stamp().GetWallTime()}
	t.put(replicaCopyKey(row), row)
	if key := ReplicaKey(key); strings.HasPrefix(key, ImportedKeyPrefix) { // Only these keys can become live again.
		t.del(nameKey(nil, rangeReplicaDeletion, key))
	}
}

// queueReplicaDeletion records that no state from this index on needs an object of the replica.
func (t *change) queueReplicaDeletion(key string, size int64) {
	if t.hasReplica() {
		t.put(nameKey(nil, rangeReplicaDeletion, key), &metav1.ReplicaDeletion{Key: key, Size: size, Index: t.index})
	}
}

func (t replicas) setReplica(c *metav1.SetReplica) (*metav1.Result, error) {
	if roles := t.tx.storeRoles(); roles.GetRequested() != nil && t.tx.replica().GetId() != c.GetId() {
		roles.Requested = nil // The request was for the previous replica.
		t.tx.put(prefixKey(nil, rangeStoreRoles), roles)
	}
	if c.GetId() != "" {
		if len(t.tx.regionStores().GetStores()) > 1 {
			return nil, conflict(metav1.Noun_NOUN_STORE, "a replica cannot be combined with regional stores: see `pontoon region list`")
		}
		if !isUploadID(c.GetId()) {
			return nil, invalid(metav1.Noun_NOUN_STORE,
				"replica id: got %q, expected %d lowercase hexadecimal digits", clip(c.GetId()), idLength)
		}
		if t.tx.replica().GetId() != c.GetId() {
			t.tx.put(prefixKey(nil, rangeReplica), &metav1.Replica{Id: c.GetId(), Started: t.tx.stamp()})
		}
		return nil, nil
	}
	t.tx.del(prefixKey(nil, rangeReplica))
	for _, r := range []byte{rangeReplicaCopy, rangeReplicaDeletion} {
		keys, _, _ := list(&t.tx.rows, prefixKey(nil, r), nil, replicaCleanupRows, func(rest, _ []byte) ([]byte, bool) {
			return append(prefixKey(nil, r), rest...), true
		})
		for _, key := range keys {
			t.tx.del(key)
		}
	}
	return nil, nil
}

func (t replicas) noteReplica(c *metav1.NoteReplica) (*metav1.Result, error) {
	row := t.tx.replica()
	if row == nil || row.GetId() != c.GetId() {
		return nil, conflict(metav1.Noun_NOUN_STORE, "replica %s: is no longer the cluster's replica", clip(c.GetId()))
	}
	if err := checkReplicaNote(c); err != nil {
		return nil, err
	}
	for _, done := range c.GetCopied() {
		t.tx.del(replicaCopyKey(done))
	}
	for _, m := range c.GetMissing() {
		if live := t.tx.object(m.GetStore(), m.GetKey()).GetLive(); live != nil {
			missing := &metav1.ReplicaCopy{Store: m.GetStore(), Key: m.GetKey(), Digest: live.GetDigest()}
			t.tx.put(replicaCopyKey(missing), missing)
		}
	}
	for _, unknown := range c.GetUnknown() {
		if !t.tx.has(nameKey(nil, rangeReplicaDeletion, unknown.GetKey())) {
			t.tx.queueReplicaDeletion(unknown.GetKey(), unknown.GetSize())
		}
	}
	for _, key := range c.GetDeleted() {
		t.tx.del(nameKey(nil, rangeReplicaDeletion, key))
	}
	switch {
	case c.GetCompared():
		row.Compared, row.ComparedThrough = t.tx.stamp(), ""
		row.LeftoverObjects = cmp.Or(c.GetLeftoverObjects(), row.GetLeftoverObjects())
	case c.GetLeftoverMultiparts() != nil:
		row.LeftoverMultiparts = c.GetLeftoverMultiparts()
	case c.GetComparedThrough() != "":
		row.ComparedThrough = c.GetComparedThrough()
	default:
		return nil, nil
	}
	t.tx.put(prefixKey(nil, rangeReplica), row)
	return nil, nil
}

func checkReplicaNote(c *metav1.NoteReplica) error {
	names := append([]string{c.GetComparedThrough()}, c.GetDeleted()...)
	for _, copies := range [][]*metav1.ReplicaCopy{c.GetCopied(), c.GetMissing()} {
		for _, item := range copies {
			names = append(names, item.GetStore()+item.GetKey())
		}
	}
	for _, item := range c.GetUnknown() {
		names = append(names, item.GetKey())
	}
	for _, name := range names {
		if hasNUL(name) || len(name) > 2*maxKey {
			return invalid(metav1.Noun_NOUN_STORE, "storage key: got %q, expected at most %d bytes without NUL", clip(name), maxKey)
		}
	}
	return checkLength("keys", len(names)-1)
}

func (t replicas) approveDeletions(c *metav1.ApproveReplicaDeletions) (*metav1.Result, error) {
	row := t.tx.replica()
	if row == nil {
		return nil, unknown(metav1.Noun_NOUN_STORE, "the cluster has no replica")
	}
	if c.GetThrough() > t.tx.index {
		return nil, invalid(metav1.Noun_NOUN_STORE,
			"replica: cannot approve deletions up to index %d, which is in the future", c.GetThrough())
	}
	row.ApprovedThrough = max(row.GetApprovedThrough(), c.GetThrough())
	t.tx.put(prefixKey(nil, rangeReplica), row)
	return nil, nil
}

// Replica returns the state of the replica, or nil if the cluster has none.
func (v *View) Replica() (*metav1.Replica, error) { return v.replica(), v.err }

// ReplicaCopies lists at most n layers that wait to be copied, in the order of their index. It starts after the given copy,
// which may be nil.
func (v *View) ReplicaCopies(after *metav1.ReplicaCopy, n int) (copies []*metav1.ReplicaCopy, more bool, err error) {
	var start []byte
	if after != nil {
		start = replicaCopyKey(after)
	}
	return list(&v.rows, prefixKey(nil, rangeReplicaCopy), start, n, func(rest, value []byte) (*metav1.ReplicaCopy, bool) {
		row := &metav1.ReplicaCopy{}
		return row, v.decode(rest, value, row)
	})
}

// ReplicaDeletions lists at most n objects that wait to be deleted from the replica, in key order, after the given key.
func (v *View) ReplicaDeletions(after string, n int) (deletions []*metav1.ReplicaDeletion, more bool, err error) {
	prefix := prefixKey(nil, rangeReplicaDeletion)
	return list(&v.rows, prefix, afterName(prefix, after), n, func(rest, value []byte) (*metav1.ReplicaDeletion, bool) {
		row := &metav1.ReplicaDeletion{}
		return row, v.decode(rest, value, row)
	})
}

// AwaitsReplicaDeletion reports whether ReplicaDeletions lists the key.
func (v *View) AwaitsReplicaDeletion(key string) (bool, error) {
	return v.has(nameKey(nil, rangeReplicaDeletion, key)), v.err
}
