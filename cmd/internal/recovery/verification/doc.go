// Package verification implements the leader job that verifies backups and stores, and reports which losses the registry would survive.
//
// The primary site, the replica and each regional store have three checks. They restore the latest backup into a scratch state, read
// a sample of the layers, and inspect the settings. Between verifications, a probe of a few requests checks that the verified data
// still exists. A check has passed, has failed, or has no current result.
//
// # Guarantees
//
//   - PROTECT-1: a loss is reported as survivable only if the checks of the remaining site have passed with the current locations
//     and keys, are not older than two intervals, have been probed by this leader, and no later problem is known.
//   - PROTECT-2: from command version 10 on, a new leader continues the schedule instead of verifying again.
//   - PROTECT-3: a damaged backup is replaced from the other site, or by a new snapshot. A series of failures starts at most one
//     snapshot or one pass of the scrub, unless an operator requests a verification. A paused cluster repairs nothing.
//
// # Non-guarantees
//
//   - Changed bytes and single missing objects are noticed only by a verification, and among layers only within the sample.
//   - No probe runs during a verification.
//   - Older backups, the offline key and copies of the cluster secret are not checked, nor whether two buckets share hardware.
package verification
