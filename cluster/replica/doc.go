// Package replica maintains the replica: a second store that holds a copy of every layer, of the backups and of the archived
// audit log, under the same keys as the primary store.
//
// The leader copies the layers that the metadata queues, copies the backups, and publishes its progress in the replica's
// ownership marker ([Marker]). When it starts, and once a day, it compares the replica with the metadata and deletes expired
// objects. Every node reads the marker, and serves a layer from the replica if the primary store cannot.
//
// [Regions] uses the same copier and fallback for a cluster with a store in each region. There, each layer is copied by one node of
// the region that lacks it, and the region's readers follow that download.
//
// # Guarantees
//
//   - REPLICA-1: if the marker reports the replica as complete up to an index, the replica has received a backup that restores
//     that index, and every layer of that state that was not lost. Each of them was read back and verified.
//   - REPLICA-2: a layer is deleted from the replica only after the primary store has deleted it, and after all backups that
//     need it have been deleted from the replica. Backups are kept for at least [Config.KeepFor] of cluster time, and the backup
//     of the last complete moment is kept, unless an operator calls [Replica.Prune].
//     Objects that another program has written are never deleted. Other unknown objects must be sealed or released (GC-11).
//   - REPLICA-3: an unusually large share of the layers is deleted only after an operator has approved it.
//   - REPLICA-4: nothing is copied or deleted unless the marker was recently seen to name this cluster, and the replica
//     was seen not to be a primary store. A restored or recovered cluster takes the marker only at an operator's request, and
//     only if it owns the primary store. While the marker is unavailable, only the running copies of layers continue.
//   - REPLICA-5: no push waits for the replica.
//   - REPLICA-6: if the replica has a default retention, the leader extends the locks of the live layers and of the newest
//     backup before they end. A locked object is deleted after its lock has ended ([Versions]).
//   - REPLICA-7: when the leader finds that a standby site has taken the marker, it stops copying and deleting, and freezes
//     all repositories.
//   - REPLICA-8: a swap of the roles loses no layer. A layer that was pushed to the old primary store stays in the queue until
//     the new one has it, and reads fall back meanwhile. Every step is in the metadata, so the next leader continues. A leader
//     without the old store keeps the queue. A canceled swap leaves the replica as it was. [Replica.PrepareSwap] first copies
//     the deleted layers that backups need.
//   - REPLICA-9: an interrupted copy, read-back or repair of a large layer continues at its last checkpoint, also on the next
//     leader.
//   - REPLICA-10: a directory that has lost its marker is filled again only after an operator has confirmed it, because it may
//     be an empty mount point. No layer is marked as lost until then.
//   - REPLICA-11: a segment of the audit log is deleted from the replica only after the audit retention has passed.
//   - REGION-1: the copier records a copy only after it has read it back, and writes only to a store that was recently seen to have
//     the marker of its region. Clients are redirected only to recorded copies that can be read.
//   - REGION-2: a layer crosses to a region once, however many of its nodes read it meanwhile.
//   - REGION-3: a read succeeds while any store with an intact recorded copy responds, unless it has returned wrong bytes.
//   - REGION-4: the removal of a store advances only while all stores that accept layers are usable and have the backups,
//     after they have been listed, and while no imported layer is served from it. A store that has failed its verification is read.
//     The store itself must be usable too, unless it was declared lost.
//   - REGION-5: the first store is the one in use, not a copy of it. A store that two entries name is not added.
//   - REGION-6: from command version 12, a store that was declared lost is used again only if an operator adds it.
//     No node uses a store that was replaced or removed, also after the removal of the last region.
//   - REGION-7: an older copy of a store gets the layers that it lacks. A region's nodes list its store when they start and when it
//     returns, and every node lists a store that fails a sample. A node stops using a store that the repair does not reach.
//   - REGION-8: the leader copies the deleted layers that are kept for backups to every store. An object that is too long is no
//     source for a fill. A removal waits until a remaining store has an equal copy of each one that the removed store can supply.
//     The removal compares the layers again when a remaining store changes, or when that store's verification has recorded new damage.
//     The last comparison starts after enough copies of all live layers have been found, so it includes every layer that was
//     deleted before then. From command version 12, the scan finds these copies. Before that version, a preview of the scan does.
//   - REGION-9: from command version 12, a filled store awaits backups until all stores that accept layers are writable and have
//     the backups, their layers and the audit archive. Before version 12, the last step of a fill's scan waits until the usable
//     stores have them.
//   - REGION-10: a node that drops a copy after a listing or a failed pull reads it once more, and records it again if it is intact,
//     unless the store is being removed.
//   - REGION-11: before the first and the last step, a removal searches the removed store for unrecorded copies of the layers that
//     are lost, or that lack copies in the remaining stores. If the listing of a remaining store finds that all recorded copies of a
//     layer are missing, the removal searches for that layer too. Unless a remaining store has an intact recorded copy, it recovers
//     the intact copies, and waits while a copy is unreadable. A store that was declared lost is not searched from command version 12,
//     and may be omitted before that version.
//
// # Non-guarantees
//
//   - A copy of a region's store is accepted as that store until a listing or a sample misses a layer.
//   - A removal does not replace a remaining store's copy that is lost after the last check. Before command version 12, a layer
//     that is deleted just before the last step is checked like one that is deleted just after it: by its recorded copies.
//   - A layer crosses to a region again if a node or store fails during the download, or if a reader has waited 20 s for its next
//     bytes. That can happen to a range far ahead of the download, and to a layer for which the node's disk has no room.
//   - An object that is deleted from the replica externally is noticed only by the next comparison, unless the marker is
//     deleted or rolled back too. The comparison reads only objects that are too long.
//   - Backups from before the replica was first complete may need layers that were deleted before they could be copied.
//   - Downloads that are redirected to the primary store do not fall back to the replica.
//   - A read of a part of a layer is not verified. A read of a large damaged layer fails at its end; the next read is served
//     from the replica.
package replica
