// Package succession decides what a cluster may do with each of its stores when other copies of the cluster exist: clones of its
// disks, its own later state after a revert, and restored or recovered clusters. It performs no I/O. Package outdated collects the
// facts and enforces the decision.
//
// # Guarantees
//
// model_test.go checks these in all states of a bounded model, and requires a counterexample when any rule is removed.
//
//   - SUCCESSION-1: only the owner deletes from a store. It deletes nothing while any store shows client changes that it lacks,
//     or a copy that continued first and is not silent. It deletes no layers until every other copy is silent.
//   - SUCCESSION-2: a cluster pauses if it only lacks the changes of a copy that continued before it, if it lacks a revocation
//     of its original ([History.YieldsTo]), or if a store was taken while it could not see that.
//   - SUCCESSION-3: nothing else pauses a cluster: no guest, no idle copy, no unreachable store, and no later history.
//   - SUCCESSION-4: of two running copies, one writes backups. The later copy never supersedes a backup with changes that it
//     lacks. A copy without changes never stops the backups of a copy with changes.
//   - SUCCESSION-5: an owner that has no other copies, or only silent ones without changes, deletes without an operator. If it
//     needs an operator, it reports a problem.
//
// # Non-guarantees
//
//   - The copy that continued the common log first counts as the original. That can be a clone of a stopped cluster.
//   - If both copies have restarted since they diverged, their wall clocks decide which continued first. An error exchanges a
//     pause for a report of two histories, or the reverse. Nothing is deleted in either case.
//   - If both have restarted and have changes, a revocation that one makes after the other's start is only reported.
//   - The model has no revocations, no earlier releases, no failed requests, and no delay between reading a store and acting.
package succession
