// Package outdated compares a cluster with its stores, and enforces the decision of package succession: it pauses the cluster, or
// holds back its backups and deletions.
//
// The leader describes its history in a small immutable object in each store, the head. Each node reads the heads, the markers and
// the end of the backups at its start. The leader reads the heads and markers every ten seconds. The pause is in the replicated
// state ([meta.View.Outdated]), and only an operator ends it.
//
// # Guarantees
//
//   - OUTDATED-1: no job starts before the node has tried to compare each location. Nothing is sent before one attempt succeeded.
//   - OUTDATED-2: no backup is written to a location, and nothing is deleted from it, before that location has been compared.
//   - OUTDATED-3: an outdated cluster rejects pushes, because restoring the newer state would lose them. It stops its jobs
//     within a second. Below command version 11, which cannot resume, only the upgraded nodes do that.
//   - OUTDATED-4: after [Config.MaxAge], it is unready and serves only the local socket. Restarts do not extend that time.
//     That applies at once if a head of the cluster or of its successor shows a revocation that the cluster lacks. Below command
//     version 12, every change of access counts. From that version on, a revocation of its original pauses a cluster.
//     That of another copy is reported with the conflict.
//     With [Config.IgnoreRevocations], only the time applies.
//   - OUTDATED-5: resuming starts a new incarnation, so it overwrites no newer backup.
//   - OUTDATED-6: a recovered cluster is a guest until it takes ownership of the store. A guest writes no audit file, backs up under
//     [backup.GuestID], and writes heads only for OUTDATED-9, to a separate folder. So a drill never pauses the original.
//     If the store has no marker of the cluster, resuming ends that wait.
//   - OUTDATED-7: a pause that only a copy of the primary store has caused is recorded as such. With the original store, the
//     cluster serves pulls again, and resumes without a loss.
//   - OUTDATED-8: a cluster pauses if a cluster that was restored from it has revoked access while it was stopped, as before a
//     canceled restore. It must have been stopped since the restore, or for ten minutes. That needs command version 12.
//     A copy with backups turned off pauses nothing, and neither does one whose original was still in use a day after the restore.
//   - OUTDATED-9: any other revocation of a restored copy or a guest may be that of a drill, and restricts nothing. Each node
//     reports it in [Guard.Notices] for 30 days, or until the copy's heads are deleted. That also needs command version 12.
//
// # Non-guarantees
//
//   - A location that cannot be read does not stop pushes. If only that location is newer, the cluster then has two histories.
//   - Below command version 12, logs are compared by single entries. An entry that the node has compacted counts as its own.
//   - Nothing is detected if all locations were reverted together with the nodes, or if a running machine was cloned with its memory.
//   - Below command version 12, a recovered cluster waits only if the store has a marker of another incarnation.
package outdated
