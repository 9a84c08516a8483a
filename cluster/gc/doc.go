// Package gc implements online garbage collection. It finds blobs that nothing references, marks them for deletion in the
// metadata, and deletes them from the store once they are due, while pushes and pulls continue. In exported names,
// "condemn" means to mark for deletion.
//
// [Collector.Run] and [Collector.DeleteSuperseded] run on the leader. [Collector.Plan] is a dry run of a cycle,
// [Collector.Verify] independently recomputes all references, and [Collector.Holds] explains what keeps unneeded bytes in
// the store. DESIGN.md explains the design and its trade-offs.
//
// # Guarantees
//
//   - Two collectors may run at once, for example on a deposed leader and its successor. Every effect is either a command
//     whose conditions Apply checks again, or a delete of a key that can never be reused (CLUSTER-3).
//   - The collector only proposes candidates. Apply decides again whether a blob or an untagged manifest is unneeded
//     (GC-3).
//   - A key marked for deletion is deleted only if one view of the metadata shows that no backup can need it and that its
//     deletion delay has passed, or that it is a superseded piece of an upload (GC-6).
//   - GC-7: an object that the metadata does not record is deleted only if it was listed before the view began, is older
//     than 24 h by the store's timestamp, and belongs to this cluster's epoch or to an epoch that an operator released
//     for deletion. A cycle must be running in that view. Test objects (blobs.TestKey) hold no data, and need only the age.
//   - Nothing is deleted until the ownership marker has proved that the store belongs to this cluster, and records the
//     log index up to which keys may have been deleted (GC-9).
//   - GC-10: a key is deleted from a region's store only after that region's nodes have applied its marking, so a region that
//     is cut off keeps the layers of its last state. The other stores do not wait. The key's row stays until all have deleted it.
//   - GC-11: an orphan of this cluster's epoch is deleted only if the process that wrote it has sealed its attempt in this history,
//     or if an operator has released it. No copy of the cluster therefore deletes a key that only another copy has recorded.
//     The other orphans are counted as leftovers, as is the object of an abandoned upload from an earlier timeline.
//   - A cycle resumes after the loss of the leader at any point, and completed work is counted once.
//
// # Non-guarantees
//
//   - One cycle may not free everything. Data kept by the grace period, the deletion delay or a backup, and data that the
//     store fails to delete, is left for a later cycle. Cycle.kept and Cycle.trouble say how much and why.
//   - The counts of orphans and aborted multipart uploads may be too low after the loss of a leader, because no row
//     records them.
//   - A wrong wall clock is not detected, although the age of orphans is measured with it. The checks against the
//     metadata (GC-1, GC-7) do not depend on the clock.
package gc
