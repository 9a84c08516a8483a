// Package chaos holds the randomized fault test, TestChaos. The directories below it hold all other tests that run the built
// binary as its users do, with real processes, a real S3 server, HAProxy and real clients.
//
//	directory     content                                        make targets
//	.             the randomized fault run                       check, chaos
//	e2e           short end-to-end tests                         test, e2e
//	docs          tests of the README and the documentation      test, runbook
//	upgrade       upgrades from releases, and rollbacks          check
//	release       the archive, Debian package and image          check
//	browser       the web console in Chromium                    check, browser
//	soak/...      tests that take minutes                        soak, e2e, churn, drill, runbook
//	containerd    tests that require containerd                  e2e
//	install       whole releases, installed on systemd hosts     installs
//	perf/...      benchmarks                                     bench, bench-million, bench-nodes
//	conformance   the OCI conformance suite                      conformance
//	internal/...  the shared harness; start with internal/harness
//
// # TestChaos
//
// TestChaos runs three voters and one non-voter behind HAProxy, on one S3 server. The nodes are built with the tag faults,
// and proxies of package proxy sit between every two nodes and in front of the store. A plan, which depends only on
// -chaos.seed, draws storms of one fault or two overlapping faults. After each storm the faults are healed, the cluster must
// recover within a time limit (invariant I11), and it is left undisturbed briefly. The same seed gives the same faults,
// targets, pauses and order, but the cluster's own timing is not reproducible.
//
//	plan ─► nemesis ─► nodes, proxies, store    injects and heals the faults of fault_*_test.go
//	workload ─► HAProxy or any node ─► history  records each request as done, rejected or unknown; no client is sticky
//	watcher ─► every node                       samples states, terms, panics and a read by digest twice a second
//	epochs ─► chaos/check                       tags, sets and locks are used for 12 s, checked, and then deleted
//	all writers ─► recorder ─► chaos/check      every write request is compared with the audit log at the end (I14)
//
// The nodes require TLS and a login. Further clients revoke secrets, members and access rules, compete for protected tags and
// for quotas, and push tags that retention deletes or that a mirror copies to a second registry (I16 to I20).
//
// Meanwhile, garbage collection runs with trash and grace periods of seconds, and backups are taken. At the end:
//
//   - All nodes have the same state, and the event log shows that no request took effect twice (I9).
//   - Every image that was acknowledged and not deleted can be pulled byte for byte from each node and from a restored
//     backup.
//   - The bucket converges to exactly the blobs that those images need.
//
// A run that includes a fault of fault_replica_test.go also has a replica on a second S3 server. It keeps verifying that the
// replica alone can restore the moments that it has reported as complete (I15).
//
// With -chaos.regions=3, the nodes are in three distant regions with an S3 server each. The run then includes the faults of
// fault_regions_test.go, and reads the servers' directories to count the copies of each layer (I21, I22).
//
// The last line of the test binary's output is the result: PASS, FAIL, or VOID if too little was exercised or the harness
// gave up. It is a violation if a node exits unexpectedly, panics, exits in the wrong way, or fails to exit. A node that is
// not ready within a minute of its start, or never converges with the others, counts as a failure of the harness, so read
// the reason of every VOID run. The line also lists the invariants that the run could not observe, such as I10 if no running
// node was removed.
//
// The first line of the output names a directory with history.jsonl, report.html, and the logs and disks of the nodes.
// RECORD.md lists the faults, invariants and clients, and when they were last run.
//
// # Limitations
//
//   - TestChaos does not use the binaries of earlier releases, which cannot inject faults and have an older command version.
//   - A late recovery does not count for I11 if the time that the nodes waited for a CPU explains it. The output then says
//     EXCUSED. On a busy machine, lower the request rate with -chaos.pauses.
//   - The mirror's target, and the network to it, are not subject to faults.
//   - Power cuts and full disks require root and loop devices. Without them, the test logs that and runs the other faults.
package chaos
