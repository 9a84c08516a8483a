// Package owner tracks which cluster owns a blob store, and so decides whether anything may be deleted from it.
//
// A store has one ownership marker: an object that names a cluster, its epoch and its incarnation, and the log index up
// to which that cluster has collected garbage. The marker is changed only by conditional writes, so only one of two
// competing clusters gets it.
//
//   - [Mark] reads and creates the marker, for example when a cluster is created or restored.
//   - [HeldMark] is the marker as used by a running cluster. It authorizes the garbage collector's deletes.
//   - [Markers] provides the conditional writes, also for a store that lacks them.
//   - [Watch] checks that this node's store is the one that holds the cluster's layers, and not, say, an unmounted
//     directory.
//
// # Where a marker is kept
//
// The object with the marker's name is either the marker or a pointer to it:
//
//	the store can                   the object is    the marker is
//	replace an object by version    the marker       replaced in place, until [Markers.StopRewriting] moves it to a series
//	only create an absent object    a pointer        the highest of a numbered series of objects in the store
//	do neither                      a pointer        an object in a marker location, which the operator configures
//
// # Guarantees
//
//   - GC-9: nothing is deleted from a store unless its marker was just seen to name this cluster and to record that keys
//     marked for deletion up to the relevant log index may be deleted. A later owner has either been restored at or above
//     that index, or has searched for each of its layers.
//   - Another cluster's marker is taken over only when an operator names that cluster. The marker of an earlier
//     incarnation is taken over only at an operator's request too ([Ownership.PassesTo]).
//   - OWNER-1: a store has one marker. Every read starts at the object with the marker's name, so clusters that detect
//     different abilities of the store, or have different settings, never use different markers.
//   - OWNER-2: nothing is deleted unless the write that protects the marker has passed a test with racing writes. The
//     result of the test holds until the process ends, so that repeating it cannot turn a failure into a success.
//   - OWNER-3: only one write of each number of a series succeeds, even after that number has been deleted. A store may stop
//     enforcing its condition, as Alibaba OSS does when versioning is enabled, so the condition is tested again around each
//     write and after each read that authorizes a delete. That is unnecessary if the store also replaces by version.
//   - OWNER-4: a cluster that cannot follow a pointer deletes nothing, and does not replace the pointer. Earlier releases
//     read it as the marker of another incarnation. The marker of a replica whose series is empty counts as missing.
//   - OWNER-5: a running cluster creates its marker, or moves an unprotected one, only when an operator takes ownership. That is
//     also required before the first delete from a store that is known to have ignored conditions.
//   - OWNER-6: after [Markers.StopRewriting], no object of a bucket is rewritten regularly. Some services limit the versions of
//     an object, and a locked bucket keeps them all.
//   - A store that does not respond leaves the last known state unchanged.
//
// # Non-guarantees
//
//   - A cluster cannot be distinguished from a running copy of all its disks, because both have the same incarnation.
//   - A store without conditions cannot order two simultaneous writes of a pointer. Both writers may succeed, and the
//     later pointer then decides which cluster owns the store.
//   - If an operator runs `gc adopt --from` with an earlier release on a store that has conditions, that release replaces
//     the pointer with a marker. The store still has one owner, which this release asks to take ownership again.
//   - A marker location cannot be distinguished from a copy of it that has the same name.
//   - Racing writes can reveal that a condition is not atomic, but cannot prove that it is.
//   - Only a few layers are checked for existence. Package gc verifies all of them.
package owner
