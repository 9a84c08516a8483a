// Package job provides the building blocks that the cluster's background jobs share: exponential backoff, a work queue
// with delayed retries, paging through the event log, and proposals in the name of the system.
//
// # Non-guarantees
//
//   - The package starts no goroutines and persists nothing. A job must be able to rebuild its queue after a change of
//     leader.
//   - It has no delivery rules. Each job decides where it stores its event cursor and how it recovers from trimmed
//     events.
package job
