// Package bench compares servers under the same load: the clients, the rounds, the statistics, the report, and the
// configurations of other registries. It starts no process; the benchmarks in chaos/perf do (make bench).
//
// A Load has sides, of which the first is Pontoon. In each round every side has one turn, alone, and the side that begins
// changes. A Figure is read from each turn.
//
// What it promises:
//
//  1. Every answer is checked: its status, and its bytes or the names in it. An operation that failed adds time and nothing else.
//  2. A ratio is the median of the ratios within the rounds, and comes with the lowest and the highest. Above 1 Pontoon is ahead.
//  3. There is no ratio with a side that is absent, that lacks an API, that ran out of time, or of which anything failed.
//  4. The JSON holds every turn of every load that has ended.
//
// What it does not: it judges no figure. Its clients share the machine with the servers, so they do as little as they can: they
// speak HTTP/1.1, and compare bytes where a real client would hash them.
package bench
