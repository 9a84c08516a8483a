// Package jira opens a Jira issue for each severe vulnerability in a repository, and comments on it when the vulnerability is gone.
//
// The leader compares the scan results with the tickets in the metadata store at intervals ([Job.Lead]). Jira has no
// idempotency key, and its search finds a new issue only after a delay. An issue is therefore created in four steps:
//
//  1. Search for the label, which is derived from the repository and the vulnerability.
//  2. Store a ticket without a key, which records the intent.
//  3. Create the issue.
//  4. Store its key.
//
// # Guarantees
//
//   - JIRA-1: A change of leader, a lost response or a restore creates no second issue, provided that Jira's search finds
//     an issue within indexDelay. After step 2 or a restore, only step 1 is repeated for that long.
//   - JIRA-2: At most Config.PerHour issues are created in any hour, the most severe first. The count is in the metadata store.
//     Issues that Jira rejects do not count until the leader changes, and are retried after all others.
//   - JIRA-3: A vulnerability is reported as gone only after clean scans or deletions (meta.Tickets.Gone). If it returns, also
//     through a restore, the issue gets another comment. A change of the configuration causes no comment.
//   - JIRA-4: Nothing is sent while the cluster is paused, or before it has command version 10.
//   - JIRA-5: Text from images and scanners is never interpreted as markup, and the token is never logged.
//   - JIRA-6: A renamed repository keeps its unresolved issues, and the resolved issues of its aliases. A later repository with its
//     old name gets its own.
//
// # Non-guarantees
//
//   - A new leader can repeat the last comment of its predecessor.
//   - Issues are never closed or reopened, and their descriptions are not updated.
package jira
