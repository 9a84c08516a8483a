// Package bench compares servers under the same load. It provides the clients, rounds, statistics and report, and the
// configurations of other registries. It starts no processes; the benchmarks in chaos/perf do that (make bench).
//
// A [Load] runs against several servers, each called a [Side], of which the first is Pontoon. In each round every side
// runs alone for one [Turn], and the starting side rotates. A [Figure] is a metric computed from each turn.
//
// # Guarantees
//
//   - Every response is verified: its status, and its content or the names that it lists. A failed operation adds to the
//     elapsed time but not to the work done.
//   - A ratio is the median of the per-round ratios, reported with the lowest and highest. Above 1, Pontoon is better.
//   - No ratio is reported for a side that is absent, lacks an API, timed out or had any failure.
//   - The JSON report contains every turn of every completed load.
//
// # Non-guarantees
//
// The package applies no pass or fail thresholds. Its clients share the machine with the servers, so they do minimal
// work: they use HTTP/1.1 and compare bytes where a real client would hash them.
package bench
