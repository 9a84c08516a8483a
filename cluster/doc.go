// Package cluster implements a Raft node. It replicates commands into meta.State, so that several nodes form one
// registry, and provides meta.Ledger on each of them.
//
// # Guarantees
//
//   - CLUSTER-1: An acknowledged write survives the loss of any minority of the voters, including kill -9 and power cuts.
//     A node syncs its Raft log before it acknowledges an entry, and its state reflects a prefix of that log.
//   - CLUSTER-2: After Propose returns, the next View on that node contains the write. A View on any node contains every
//     write that was acknowledged anywhere before the View began. The fallbacks of meta.Read.Content are the exception,
//     and View.Stale reports them. A caller can also request an older state with meta.Read.Recent or Local.
//   - CLUSTER-3: Two leaders never act at once. Every effect of a leader job (Duty) is a proposal that the state machine
//     validates again. Jobs start only after the term's OpenTerm command is applied, and their context ends with the
//     leadership.
//   - CLUSTER-4: A lock provides a fencing token (see meta.FencingTokens) and a context that ends with the lock: one
//     TTL after the last successful renewal was sent, by the monotonic clock.
//   - CLUSTER-5: Raft does not start if a reachable peer shows that the data directory is an outdated copy, or that the join
//     addresses serve another cluster. The decision is durable, and deletes no data.
//
// # Non-guarantees
//
//   - There is no progress without a majority of the voters. Writes fail with KIND_UNAVAILABLE after Config.Hold, and so
//     do reads unless a fallback is allowed.
//   - A lock alone does not ensure mutual exclusion, because a paused holder can resume after the lock has expired. The
//     guarded operation must carry the token and reject a stale one.
//   - The outcome of a write may be unknown. If a connection or the leader fails and the retries time out, the error is
//     KIND_OUTCOME_UNKNOWN, and the command may or may not have taken effect.
//   - A node that has missed more than half of Config.LogBytes may not catch up from the log. It receives a snapshot of
//     the whole state. The log exceeds LogBytes by the amount that is written during a compaction.
//   - A corrupt row that no command reads is not detected, because nodes compare only what commands have written
//     (META-9).
//   - A copy of a data directory is not detected while all nodes that know a later state of it are unreachable. Nodes
//     store each other's starts, but forget the lengths of each other's logs when all of them stop.
//   - There is no protection against a malicious peer that holds the cluster secret.
//
// DESIGN.md explains the mechanisms and their costs, and defines terms such as incarnation, witness, opened term and
// address book.
package cluster
