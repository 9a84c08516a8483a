// Package outdated pauses a cluster whose state is older than its stores, or that another cluster has replaced.
//
// After its start, each node compares its log with the backups and markers in the primary store, the backup location and the
// replica. If the log is not archived in the primary store, the leader keeps its position in a small object there. The pause
// is in the replicated state ([meta.View.Outdated]), and only an operator ends it.
//
// # Guarantees
//
//   - OUTDATED-1: no job starts before the node has tried to compare each location. Nothing is sent before one attempt succeeded.
//   - OUTDATED-2: no backup is written to a location, and nothing is deleted from it, before that location has been compared.
//   - OUTDATED-3: an outdated cluster rejects pushes, because restoring the newer state would lose them. It stops its jobs
//     within a second.
//   - OUTDATED-4: after [Config.MaxAge], it is unready and serves only the local socket. Restarts do not extend that time.
//   - OUTDATED-5: resuming starts a new incarnation, so it overwrites no newer backup.
//   - OUTDATED-6: a recovered cluster is a guest until it takes ownership of the store. A guest writes no backup, position or
//     audit file, so a drill never pauses the original. If the store has no marker of the cluster, resuming ends that wait.
//
// # Non-guarantees
//
//   - A location that cannot be read does not stop pushes. If only that location is newer, the pause begins when it returns.
//   - Logs are compared by index alone if the node has compacted the entry, or cannot decrypt the archived one.
//   - Nothing is detected if all locations were reverted together with the nodes.
//   - Below command version 12, a recovered cluster waits only if the store has a marker of another incarnation.
//   - Two separate recoveries do not pause each other. The ownership marker decides which of them may delete (GC-9).
package outdated
