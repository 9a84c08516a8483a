// Package owner tracks which cluster owns a blob store, and so decides whether anything may be deleted from it.
//
// A store has one ownership marker: an object that names a cluster, its epoch and its incarnation, and the log index up
// to which that cluster has collected garbage. The marker is changed only by conditional writes, so only one of two
// competing clusters gets it.
//
//   - [Mark] reads and creates the marker, for example when a cluster is created or restored.
//   - [HeldMark] is the marker as used by a running cluster. It authorizes the garbage collector's deletes.
//   - [Watch] checks that this node's store is the one that holds the cluster's layers, and not, say, an unmounted
//     directory.
//
// # Guarantees
//
//   - GC-9: nothing is deleted from a store unless its marker was just seen to name this cluster and to record that keys
//     marked for deletion up to the relevant log index may be deleted. A later owner has either been restored at or above
//     that index, or has searched for each of its layers.
//   - Another cluster's marker is taken over only when an operator names that cluster.
//   - Nothing is deleted from a store that lacks conditional writes, ignores their conditions, or does not enforce them
//     for concurrent writes, because two clusters could own it.
//   - A store that does not respond leaves the last known state unchanged.
//
// # Non-guarantees
//
//   - A cluster cannot be distinguished from a running copy of all its disks, because both have the same incarnation.
//   - Only a few layers are checked for existence. Package gc verifies all of them.
package owner
