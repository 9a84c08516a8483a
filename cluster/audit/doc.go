// Package audit writes a node's audit log, and searches and verifies the logs of all nodes.
//
// Each node writes three streams, each to its own journal, so that a flood of one kind of record cannot displace another:
//
//	events in the state ─────► consumer ──────► changes  ┐  ┌► sinks: stdout, syslog
//	denials, logins, admin ──► rate limit ─┬──► requests ├──┤
//	pulls ───────────────────► queue ──────┴──► pulls    ┘  └► sealed segments ─► pontoon-audit/<cluster>/<node>/
//
// Sealed segments are shipped to the archive, which is the backup storage. A note is a record about the audit log itself.
//
// # Guarantees
//
//   - AUDIT-1: Each change that the cluster accepted appears once in each node's audit log, in Raft log order. The
//     journal's last line is also the event consumer's cursor, so a crash cannot separate the two.
//   - AUDIT-2: No request waits for the audit log or fails because of it.
//   - AUDIT-3: A node that could not write records, or deleted them early, says so in a note.
//   - AUDIT-4: A segment expires only according to up-to-date state, and only when both the wall clock and the cluster
//     clock say so.
//   - AUDIT-5: A result that may be incomplete includes the reason.
//   - AUDIT-6: Verify detects everything that journal.Chain does, a missing beginning, a segment that differs from its
//     copy or its index, and a change that differs between members.
//   - AUDIT-7: After a restore or a failover, a note reports a gap unless the archive shows that all old nodes stopped cleanly. A
//     node whose data directory was reverted reports a gap if the archive is ahead of it, or if the cluster is outdated.
//   - AUDIT-8: A search by user, project, action or outcome skips the segments whose index excludes it. Indexes are separate
//     files, and a missing or damaged index does not change a result.
//   - AUDIT-9: HadRepositories, which logins and the creation of projects call, reads no segment.
//   - AUDIT-10: The progress that a search reports does not depend on whether a record contains the tag, digest, address, subject
//     or credential of the filter. It does depend on which segments the indexes exclude.
//
// # Non-guarantees
//
//   - Records of requests are not replicated. A crash loses the most recent ones, and a lost disk loses those that were
//     not shipped.
//   - The log is not safe from an attacker who is root on all nodes and can write to the archive.
//   - The package checks no permissions. Its callers must.
package audit
