// Package transport provides gRPC over mutual TLS 1.3 between the nodes of a cluster, and a raft.Transport on top of it.
//
// Create a [Host] with [New], register services with [Host.Registrar], and then call [Host.Run]. [Host.Conn] returns a
// shared connection to a peer, and [Host.Dial] connects to an address. In a handler, [PeerID] identifies the caller.
// [Host.Raft] returns the endpoint for Raft RPCs, and [Raft.Instance] the transport for one raft.Raft.
//
// Incoming snapshots go to Config.Install and never to Raft. The library's own installation continues after it fails to
// clear the old log, deletes acknowledged entries above a snapshot that arrives late, and leaves a node that rejects the
// entries after the snapshot.
//
// # Guarantees
//
//   - TRANSPORT-1: Both ends of a gRPC connection hold a certificate that Credentials accepts. A connection dialed by node ID
//     reaches only that node.
//   - TRANSPORT-2: Every call carries the caller's cluster ID and incarnation. A mismatch is rejected with
//     FailedPrecondition before the handler runs, except for the methods in Config.Open, which serve nodes that have not
//     joined yet.
//   - TRANSPORT-3: Every Raft RPC has a deadline; for snapshots it is SnapshotTimeout without progress. An expired RPC
//     leaves behind no goroutine and no queued request that could run later.
//   - TRANSPORT-4: A peer's address is resolved on every dial. A lost connection is redialed within a second, and an
//     unresponsive one is closed.
//   - TRANSPORT-5: Heartbeats never wait behind log entries, either on the network or in Raft's main loop. Log entries
//     never wait behind bulk data on the network.
//   - TRANSPORT-6: While Config.Gate returns an error, this node sends no Raft RPCs and rejects heartbeats, votes,
//     pre-votes and TimeoutNow, so that the other nodes elect a leader whose disk works.
//   - TRANSPORT-7: A panic in a handler fails that call with Internal. It does not crash the process.
//   - TRANSPORT-8: An open connection that is no longer trusted is closed within RecheckEvery + 8 s, whichever end opened
//     it. A connection with superseded certificates is replaced first, so no call on it fails.
//   - TRANSPORT-9: Raft gets the response to an early append only when it sends the same entry in the same term. The
//     leader therefore never counts an entry that is not yet on its own disk.
//   - TRANSPORT-10: A client without a certificate reaches only the JoinHandler, and never a gRPC service. It has five seconds
//     for the handshake and its request, and at most eight such clients are served at a time.
//   - TRANSPORT-11: A [Frequent] call runs at most once, and gets only its own response. It has the deadline, the cluster check
//     and the errors of an ordinary call, which is used instead with peers of earlier releases.
//
// # Non-guarantees
//
//   - The package does not discover nodes (Config.Resolve does) or retry the calls of other services.
//   - AppendEntries is not pipelined, because a pipeline can deadlock after a rejected request (hashicorp/raft #612,
//     demonstrated by chaos/exhibits/pipelining.patch).
//   - A peer that was unreachable for more than about a minute may wait up to 10 s for its first entries. Raft doubles
//     its backoff after each failed AppendEntries, and each one waits at most AppendTimeout for the peer.
package transport
