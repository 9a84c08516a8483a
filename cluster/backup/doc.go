// Package backup backs up the cluster's metadata. It writes full snapshots of the state and segments of the Raft log to
// an archive, applies a retention policy, and loads the state at a chosen point in time.
//
// # Guarantees
//
//   - BACKUP-1: a backup is marked complete only after it was read back from storage and all checksums matched.
//   - BACKUP-2: snapshots of the same index are byte-identical on all nodes of one release, so two leaders can safely
//     write the same snapshot. Only damaged objects are ever replaced. With encryption, this holds for the decrypted
//     bytes, which are the ones that are compared.
//   - BACKUP-3: readers detect every missing or modified byte and name the file ([FileError]). They return only verified
//     data.
//   - BACKUP-4: memory use is limited to a few chunks, regardless of the size of the state.
//   - BACKUP-5: between any two steps, every backup that the metadata lists as restorable is in the archive (GC-6).
//     Objects in the archive that no row refers to are removed later.
//   - BACKUP-6: [Load] produces the state at the requested index or time, or fails. It replays the log on top of an
//     earlier snapshot and checks the result against the recorded hash chain (META-9). A point that is not archived is
//     rejected, never rounded.
//   - BACKUP-7: [LoadNewest] produces the newest readable state of a cluster, and reports any sign in the archive that a
//     newer one existed.
//   - BACKUP-8: a snapshot appears in a [Directory] only after its layers are durable there, and is removed before them.
//   - BACKUP-9: with a store in each region, every available store gets each object, and backups continue while any store is
//     available. A store that is new or has returned gets the objects that it lacks ([Regional]).
//   - BACKUP-10: after another copy of the cluster has written to the archive, the log continues beyond a gap, with a new full
//     backup. That deletes nothing, and a restore of the latest state reads no object of the other copy.
//   - BACKUP-11: objects of another cluster are deleted only if an operator has deleted its epoch, and it has written nothing for
//     [Config.KeepFor] and at least a week. Its audit records then expire, and its backups outlast them.
//
// # Non-guarantees
//
//   - A log whose last segments are lost cannot be distinguished from a log that ended there, unless the caller
//     knows its end ([Log.ExpectThrough]).
//   - An archive holds no layers, because they are already in the object store. [Layers] and [DeepLayers] find missing
//     ones. A [Directory] holds layers, and package replica copies them.
//   - Encryption is left to an archive of package crypt, and turning a loaded state into a running cluster is left to
//     packages cmd and cluster.
//
// # Object names
//
//	pontoon-backup/<cluster id>/<incarnation, 20 digits>/
//	    full/<index, 20 digits>-<backup id>/rows-00000.zst, rows-00001.zst, … manifest.json, written last
//	    log/<first index, 20 digits>-<last index, 20 digits>.zst
//
// # Full snapshots
//
// A snapshot is the export stream of package meta, compressed as one zstd stream by one goroutine at a fixed level, and
// split into chunks of 8 MiB. manifest.json lists the length and SHA-256 of each chunk and has its own checksum. A
// snapshot file is a tar archive (USTAR, without timestamps) of the same objects, with manifest.json last.
//
// # Log segments
//
// A segment holds the applied entries of a range of the log; segment.go describes the format. Raft's internal entries
// have no data. Consecutive ranges are adjacent, but may overlap after a leader change. If entries are compacted before
// they are archived, the log has a gap, and a full snapshot beyond the gap is taken immediately.
package backup
