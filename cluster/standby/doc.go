// Package standby follows a cluster from its replica store, without Raft, and fails over to a new cluster.
//
// A [Standby] loads the newest snapshot in the replica, and applies the log as far as the replica's marker reports it. It is a
// read-only meta.Ledger. [Standby.Failover] turns its state into the first node of a new cluster, whose primary store is the
// replica.
//
// # Guarantees
//
//   - STANDBY-1: the log is applied without waiting for layers, so revocations and deletions take effect at once. A tag keeps
//     its previous digest until the layers of the new one have arrived.
//   - STANDBY-2: nothing is served from a state that is older than [Config.MaxAge]. If the primary site is idle and has a
//     higher setting, a limit below six minutes is extended until its next heartbeat.
//   - STANDBY-3: nothing is written to the replica before a failover. A preview writes nothing.
//   - STANDBY-4: of several failovers, one succeeds, unless another is forced. It copies no layer. It looks for every layer
//     that was waiting to be copied, and for older layers for up to 15 seconds. It warns if that search is incomplete.
//   - STANDBY-5: a missing or damaged log segment ends the state before that segment, and prevents neither pulls nor a failover.
//     No other error makes a failover drop a part of the log.
//   - STANDBY-6: the new cluster uses the replica's copies of the layers that were imported in place, also of those whose
//     migration had not reached the replica. It needs no imported store.
//   - STANDBY-7: a replica that is emptied or rolled back does not roll the state back, unless the primary site continues from
//     the older state.
//   - STANDBY-8: a node that is killed during a failover starts again. It finishes the failover, or reports it as unfinished.
//   - STANDBY-9: nothing is served from a state that has been known to lack a revocation for 30 seconds, or since the node's start,
//     unless [Config.IgnoreRevocations] is set. That also applies to a node that can no longer follow.
//
// # Non-guarantees
//
//   - A failover checks only the size of a layer, unless its object is too long or a pull has found it damaged.
//   - The age of the state depends on the clocks of both sites.
//   - Changes that had not reached the replica are lost in a failover. If the replica records that they include a revocation, the
//     failover requires [Options.KeepSecrets].
//   - The state is loaded again at each start.
package standby
