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
//     [backup.GuestID], and writes heads only for its revocations, to a separate folder. So it never pauses a running original.
//     If the store has no marker of the cluster, resuming ends that wait.
//   - OUTDATED-7: a pause that only a copy of the primary store has caused is recorded as such. With the original store, the
//     cluster serves pulls again, and resumes without a loss.
//   - OUTDATED-8: a cluster pauses if a restored copy or a guest has revoked access in its place, as before a canceled restore. It must
//     have been stopped since the copy was made, or for ten minutes. A drill ([Config.BackupsOff]) pauses nothing, and neither
//     does a copy whose original was still in use a day later. That needs command version 12.
//   - OUTDATED-9: any other revocation of such a copy is a problem until an operator resumes the cluster, except that of a drill
//     next to the running cluster. It is in the replicated state, so it outlasts a failover. That also needs command version 12.
//
// # Non-guarantees
//
//   - A location that cannot be read does not stop pushes. If only that location is newer, the cluster then has two histories.
//   - Below command version 12, logs are compared by single entries. An entry that the node has compacted counts as its own.
//   - Nothing is detected if all locations were reverted together with the nodes, or if a running machine was cloned with its memory.
//   - Below command version 12, a recovered cluster waits only if the store has a marker of another incarnation.
package outdated
