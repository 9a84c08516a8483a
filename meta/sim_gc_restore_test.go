package meta

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// backupState holds the backups, and a cluster that was restored from one of them onto the same store.
type backupState struct {
	backups []*simBackup
	second  *world
	// point is the index of the original cluster from which this one was restored, or 0 in the original.
	point uint64
	// halted means that an operator has stopped the cluster permanently, and none of its requests are in flight.
	halted bool
	// neverRestored disables restores of this cluster.
	neverRestored bool
}

// simBackup is a stored backup.
type simBackup struct {
	id                               string
	opened, taken, complete, retired bool
	// openedAt is the index at which the backup was opened, and index that of its view.
	openedAt, index uint64
	// live are the storage keys that a restored registry reads.
	live map[string]Digest
	file []byte
}

// backUp performs one random step of one backup.
func (w *world) backUp() {
	if w.point != 0 {
		return
	}
	if len(w.backups) == 0 || w.rng.IntN(6) == 0 {
		b := &simBackup{id: fmt.Sprintf("%032x", w.rng.Uint64())}
		w.backups = append(w.backups, b)
		if w.broken == "GC-6 opened" {
			w.take(b)
		}
		return
	}
	b := w.backups[len(w.backups)-1-w.rng.IntN(min(len(w.backups), 4))]
	switch {
	case !b.opened:
		r, ok := w.proposeOne(&metav1.Command{Kind: &metav1.Command_OpenBackup{OpenBackup: &metav1.OpenBackup{Id: b.id, Place: "backup"}}})
		b.opened, b.openedAt = ok, r.GetIndex()
	case b.retired || w.rng.IntN(5) == 0:
		w.retire(b)
	case !b.taken:
		w.take(b)
	case !b.complete:
		_, b.complete = w.proposeOne(&metav1.Command{Kind: &metav1.Command_CompleteBackup{CompleteBackup: &metav1.CompleteBackup{
			Id: b.id, Index: max(b.index, b.openedAt), Name: "n", Sha256: make([]byte, 32),
		}}})
	}
}

// retire retires a backup or, if it is retired, deletes its row.
func (w *world) retire(b *simBackup) {
	if !b.retired {
		_, b.retired = w.proposeOne(&metav1.Command{Kind: &metav1.Command_RetireBackup{RetireBackup: &metav1.RetireBackup{Id: b.id}}})
		return
	}
	w.proposeOne(&metav1.Command{Kind: &metav1.Command_ForgetBackup{ForgetBackup: &metav1.ForgetBackup{Id: b.id}}})
}

// take exports the current state into a backup.
func (w *world) take(b *simBackup) {
	v := w.state.View()
	defer v.Close()
	b.taken, b.index, b.live = true, v.Index(), map[string]Digest{}
	v.scan(prefixKey(nil, rangeBlob), nil, func(k, value []byte) bool {
		var row metav1.Blob
		if v.decode(k, value, &row) && !row.GetLost() {
			b.live[row.GetKey()] = Digest(k[1:])
		}
		return true
	})
	var file bytes.Buffer
	if err := v.Export(&file); err != nil {
		w.t.Fatal(err)
	}
	b.file = file.Bytes()
}

// mustBeRestorable returns the guarantee that deleting a key would break, or "". A backup covers its own view and every
// later index, because the log is kept from the oldest backup on. index is the one at which the key was marked.
func (w *world) mustBeRestorable(key string, index uint64) string {
	if until, ok := w.urls[key]; ok && w.clock < until {
		return "a key was deleted that a presigned URL still reads: " + key
	}
	for _, b := range w.backups {
		if !b.opened || !b.taken || b.retired || w.mark.cluster != w.cluster {
			continue
		}
		if d := b.live[key]; d != "" {
			return fmt.Sprintf("key %s was deleted, the backup of index %d needs it for %s", key, b.index, d)
		}
		if w.everNeeded[key] && index >= b.index {
			return fmt.Sprintf("key %s was deleted, which lived until %d; a backup promises every moment from %d on", key, index, b.index)
		}
	}
	return ""
}

// restore creates a second cluster from a backup, even a retired one, of which copies may still exist. Later calls may
// let that cluster take over the store.
func (w *world) restore() {
	if w.neverRestored || w.point != 0 || len(w.backups) == 0 {
		return
	}
	if w.second != nil {
		switch w.rng.IntN(30) {
		case 0, 1, 2, 3, 4:
			if w.mark.swept > w.second.point || w.rng.IntN(20) == 0 {
				w.takeOwnership()
			}
		case 5:
			if w.mark.cluster == w.cluster && w.broken == "" {
				w.second = nil // the restore was a drill
				w.seen["drills"]++
			}
		case 6, 7:
			w.halt()
		}
		return
	}
	b := w.backups[w.rng.IntN(len(w.backups))]
	if w.rng.IntN(3) > 0 {
		return
	}
	if !b.taken || b.index < w.mark.swept && w.broken != "GC-9 point" {
		return
	}
	n := &world{
		simStore: w.simStore, t: w.t, rng: w.rng, broken: w.broken, cluster: fmt.Sprintf("n%d", w.index), epoch: fmt.Sprintf("e%d", w.index),
		backupState: backupState{point: b.index},
	}
	n.state = n.restoredFrom(b.file)
	n.index, n.clock = n.state.latest.Load().index, n.state.latest.Load().clock.GetClusterTime()
	n.initialize()
	maps.Copy(n.everPresent, w.everPresent)
	maps.Copy(n.deletedAt, w.deletedAt)
	n.violation() // records which manifests exist now
	w.second = n
	w.seen["restored"]++
}

// restoredFrom imports and restores an exported state.
func (w *world) restoredFrom(file []byte) *State {
	store, err := kv.OpenMemory()
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { closed(w.t, store.Close()) })
	if err := Import(store, bytes.NewReader(file)); err != nil {
		w.t.Fatal(err)
	}
	return restored(w.t, store, Restoration{ClusterID: w.cluster, Epoch: w.epoch, Life: "l", NodeID: "n", Configuration: []byte("c"), WallTime: w.now})
}

// halt stops the original cluster. Its deletions in flight complete now or never.
func (w *world) halt() {
	if w.halted || w.mark.cluster != w.cluster || w.broken == "GC-9 halt" {
		return
	}
	w.halted = true
	for len(w.deletes) > 0 && w.rng.IntN(3) > 0 {
		w.delete()
	}
	w.deletes = nil
}

// takeOwnership gives the store to the restored cluster. If the original has swept beyond the restore point, none of its
// requests may be in flight, and the missing blobs are marked as lost (BLOB-7).
func (w *world) takeOwnership() {
	n := w.second
	if w.mark.cluster != w.cluster {
		return
	}
	if w.mark.swept > n.point && w.broken != "GC-9 point" {
		if w.broken == "GC-9 halt" && !w.isDeletingFrom(n) || w.broken != "GC-9 halt" && !w.halted {
			return
		}
		n.markLost()
		w.seen["adopted beyond its point"]++
	}
	w.mark.cluster = n.cluster
	w.seen["adopted"]++
}

// isDeletingFrom reports whether a deletion in flight targets an object that the cluster n needs. That is the worst time
// to trust a check.
func (w *world) isDeletingFrom(n *world) bool {
	v := n.state.View()
	defer v.Close()
	for _, d := range w.deletes {
		for key := range d.keys {
			if v.object("main", key).GetLive() != nil {
				return true
			}
		}
	}
	return false
}

// markLost marks every blob that is missing from the store as lost.
func (w *world) markLost() {
	v := w.state.View()
	defer v.Close()
	var lost []*metav1.Command
	v.scan(prefixKey(nil, rangeBlob), nil, func(k, value []byte) bool {
		var row metav1.Blob
		if v.decode(k, value, &row) && w.objects[row.GetKey()] == nil {
			lost = append(lost, &metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: &metav1.MarkLost{Digest: slices.Clone(k[1:]), Store: "main", Key: row.GetKey()}}})
			for _, r := range []string{"r0", "r1"} {
				w.withdrawPromises(r, Digest(k[1:]))
			}
		}
		return true
	})
	if len(lost) > 0 {
		w.propose(lost...)
	}
}
