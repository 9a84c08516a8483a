// Package producttest tests the whole product against a model. Seeded random operations drive real servers in simulated time, and
// package model predicts each result. README.md explains how to run the test, read a failure and add a feature.
//
// # Guarantees
//
//   - A seed always generates the same operations, until the generators change.
//   - The fixed seeds fail if two features never touch the same image, or if an admin method is neither called nor excused.
//   - The fixed seeds fail unless drills inflict each kind of damage and of promised loss, with a replica and with regions.
//   - The fixed seeds fail unless runs without predictions exercise each of their inputs and invariants.
//
// # Non-guarantees
//
//   - Each site has one node, and operations run one at a time. `make sim` and `make chaos` test Raft and concurrent clients.
//   - The model has no cosign tags or pull rules: only runs without predictions use them. excusedMethods lists the uncalled methods.
//   - Drills use directories, import nothing in place, and do not pull from caches. One node never survives the loss of its region.
//   - Goroutine scheduling is not seeded, so a race with a background job may not repeat.
package producttest
