// Package audit keeps the trail of who did what, and reads those of all nodes.
//
// Each node writes three journals, so that a flood of one kind pushes out no other:
//
//	events of the ledger ─► follower ───────► changes  ┐  ┌► sinks: stdout, syslog
//	refusals, logins, operators ─► damper ─┬► requests ├──┤
//	pulls ───────────────────────► queue ──┴► pulls    ┘  └► sealed ─► pontoon-audit/<cluster>/<node>/ in the archive
//
// # What it promises
//
//	AUDIT-1  Each change that the cluster accepted is in each node's trail once, in the order of the log. The journal's last line
//	    is the follower's cursor, so no crash comes between the two.
//	AUDIT-2  No request waits for the trail, or fails because of it.
//	AUDIT-3  What a node could not write, or removed before its time, it says in the trail.
//	AUDIT-4  A segment expires only by a fresh state, and when both the wall clock and the cluster's say so.
//	AUDIT-5  An answer that may be incomplete says why.
//	AUDIT-6  Verify finds what journal.Chain does, a missing beginning, a segment that differs from its copy, and a change in
//	    which members differ.
//
// # What it does not
//
// Requests are not replicated: a crash loses those of its last moment, and a lost disk those that were not shipped. It does
// not stop who is root on all nodes and may write to the archive. It judges no right: its callers do.
package audit
