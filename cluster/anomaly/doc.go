// Package anomaly raises alerts on unusual pulls. It compares the audit log's manifest pulls with counters for each identity.
//
//	audit logs of all nodes ─► detector ─► RecordAnomalies ─► event ─► audit record, webhook
//	                              ▲              │
//	                              └── profiles ◄─┘
//
// The detector uses no clock and does no I/O. The leader job (Job) and the dry run (Replay) both use it.
//
// # Guarantees
//
//   - ANOMALY-1: Evaluating a pull again raises no second alert, because an alert is committed together with the profile that
//     records it. The job can therefore reread the log after a change of leader, and for records that arrive late.
//   - ANOMALY-2: The cursor is committed after the alerts for all earlier pulls, so a change of leader loses no alert.
//   - ANOMALY-3: Lost records, and records that stay unreadable, raise an alert. Unreadable records are evaluated when all
//     nodes respond again.
//   - ANOMALY-4: Memory use is limited, and does not depend on the number of pulls.
//
// # Non-guarantees
//
//   - Nothing is blocked.
//   - A thief who stays below the limits, on a known network, is not detected.
//   - Pulls on a node whose clock is more than two minutes behind the leader's may not be evaluated.
package anomaly
