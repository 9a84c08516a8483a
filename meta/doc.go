// Package meta implements the replicated state machine that holds the registry's metadata: repositories, manifests, tags,
// access rules and the rest. Raft orders commands, [State.Apply] applies them, and a [View] reads the state at one log
// index. Other packages use both through the [Ledger] interface. [Solo] is a Ledger without Raft, for tests and tools.
//
// DESIGN.md explains the design decisions.
//
// # Terms
//
//   - A row is a key and a value in the ordered store (package kv). A key range is all rows with the same first byte.
//   - A command is rejected when it returns an [*Error]. It then changes nothing, and every node gets the same result.
//   - Cluster time is a clock in the log that never goes backward, used for durations. Wall time is the leader's Unix
//     time.
//   - The cluster version selects the commands and behavior that all nodes support. "From version 9" refers to it.
//   - The epoch is the prefix of the cluster's storage keys. A restored cluster gets a new one.
//   - A leader job is background work that runs only on the Raft leader and proposes commands.
//   - The grace period is how long content is kept while nothing references it, so that a push can finish. Content is
//     confirmed when the registry tells a pusher that it exists, as in the response to a HEAD request.
//   - The trash window is how long a former value of a tag stays restorable.
//   - A repository pattern such as team/** selects repositories. An "admin of **" administers all of them.
//   - A blob is live in a repository if it is not lost and a manifest there needs it or its grace period there is
//     running.
//   - A sparse manifest references blobs or child manifests that its repository does not have.
//   - A fallback tag, such as sha256-<hex>.sig, holds the signatures or attachments of another manifest, its subject.
//   - Admission rules are signature policies (metav1.Requirement) and vulnerability policies (metav1.Gate).
//
// Some exported names use other words: condemned (marked for deletion), held (in the trash), adopted (imported in place),
// verdict (the result of signature verification, or of retention for a tag), finding (vulnerability), refusal
// (rejection), examination (verification or scan), gate (vulnerability policy), and proxy (pull-through cache).
//
// # Files
//
// Each file name starts with its feature. A feature declares its commands, key ranges and events at the top of one file,
// and core_features.go lists all features. Start with core_ledger.go, core_apply.go, core_execute.go and core_keys.go.
//
//	core        the state machine: Apply, command dispatch, keys, rows, hash chain, errors, deferred cleanup
//	view        reading the state at one index: row cache, scans of whole ranges, dry runs
//	snapshot    export, import and checkpoints of the state, for Raft and backups
//	cluster     cluster identity, settings, members, version, ACME certificate
//	access      authorization, access policy, secrets, external accounts, sessions
//	upload      blob uploads: open, save progress, commit
//	blob        blobs, their links to repositories, storage keys
//	manifest    parsing, pushing and deleting manifests
//	tag         tags, tag protection, push and write times
//	repository  repositories and their counters
//	promote     copying images between repositories
//	rename      renaming repositories, and the aliases of their former names
//	browse      searching, sorting and paging lists
//	gc          garbage collection
//	retention   tag retention
//	trash       tag history, deleted content and its restore
//	pin         pins, which keep an image
//	freeze      freezes, which make repositories read-only
//	quota       project quotas
//	usage       pull counts, daily statistics, space reports
//	admission   enforcement of admission rules on tag moves and pulls
//	project     projects, their members, robots and protections
//	signature   signature verification results, revocations, signature policies
//	scan        vulnerability reports, exemptions, vulnerability policies
//	event       the event log, which feeds the audit log, and its consumers
//	webhook     webhooks
//	remote      other registries and their credentials
//	mirror      replication to and from remotes
//	proxy       pull-through caches
//	import      in-place import of another registry's store
//	backup      backups, and restoring a cluster from one
//	lock        distributed locks
//	story       tests: the runner for the scripts in testdata
//	sim         tests: randomized simulations
//
// # Guarantees
//
//   - META-1: Apply is a pure function of the state and the log entry. It uses no clock, randomness, network, logging or
//     goroutine. Durations are in nanoseconds of cluster time.
//   - META-2: A rejection is a result, and is the same on every node. A store failure, or an entry or command that this
//     release does not know, is an error that must stop the node. A panic in a command yields the result KIND_INTERNAL,
//     writes a defect row and increments State.Panics.
//   - META-3: A command is applied atomically and sees the effects of all earlier commands.
//   - META-4: A manifest is added to a repository only if everything that it references is live there at that index,
//     unless the settings allow sparse manifests or a pull-through cache fetched it. Non-distributable layers may also be
//     absent. A reference to absent content grants no access to it. From version 4 on, content that may be absent but is
//     present is kept like any other, even if it arrived later.
//   - META-5: A command with an origin takes effect once, however often it is retried.
//   - META-6: A tag write or deletion may carry a precondition.
//   - META-7: Keys, rows, entries and exports are versioned. The old logs in testdata must replay to the same hash.
//     Commands and rows are decoded without the fields that are newer than the cluster version.
//   - META-8: Permissions are checked against the state that is read or changed: by the View for reads, and by Apply
//     after deduplication (META-5) and before any other check. Both use Access. A change of rules or secrets takes effect
//     with the next command.
//   - META-9: All nodes have the same state hash at the same index.
//   - META-10: No command changes what a protected tag serves in violation of its protection, whether by moving, deleting
//     or recreating the tag, by changing the media type, or by deleting its content or its repository (see Guard). The
//     image may gain signatures.
//   - META-11: A former value of a tag can be restored completely within its trash window, and the tag is restored last.
//     Content in the trash cannot be pulled or mounted, and belongs to one Life of its repository.
//   - META-12: A project's usage meters are exact at every index. No manifest takes a project over its quota, except for
//     the tags of signatures. A quota never rejects a deletion.
//   - META-13: No command deletes a pinned image, its tags or its signatures. A tag may move away from it.
//   - META-14: Retention deletes a tag only in the state in which it was evaluated: with the same digest, revision and
//     rules, and not pulled since.
//   - META-15: No command changes the tags or manifests of a frozen repository, or adds or deletes a blob there.
//   - META-16: A repository holds either content fetched by a pull-through cache or pushed content, never both. Eviction
//     deletes only fetched content, and only if it is unchanged since it was evaluated.
//   - META-17: From version 8 on, each write of a tag has a later time than the previous one. A mirror writes only to its
//     own repositories.
//   - META-18: No tag moves to a digest that violates an admission rule, which is evaluated from stored rows alone. There
//     are three exceptions: a tag may return to a digest that it had within its trash window if nothing of that image is
//     revoked, a pull-through cache follows its upstream, and fallback tags are not checked. The rules of the
//     registry and of the project both apply, and a signer counts only for the rules of its own policy. In a cache whose
//     source a project controls, the registry's rules deny pulls instead.
//   - META-19: A verification result covers only the signatures that it saw, while they exist, and the signers as they
//     were defined then. Anything else is KIND_PENDING, never unsigned. From version 10 on, a vulnerability policy with
//     deny_unscanned is met only if every platform is present and has a completed scan. Other vulnerability policies let
//     an image pass if its scan failed or no scanner is available, and say so in the Ruling. A check that reaches a limit
//     or cannot read a manifest denies: always for pulls, and from version 10 on for tag moves. From version 12 on,
//     a tag move treats an expired report as missing if the scanner may have a newer database.
//   - META-20: From version 9 on, each tag appears exactly once in the time index, at its last write. After an upgrade
//     this holds once View.Unordered is false. From version 10 on the index is ordered by push time, which only an actor
//     with delete permission can choose.
//   - META-21: From version 10 on, a manifest that a pull-through cache fetched under a minimum age gets no ordinary tag,
//     and is not promoted, until it or one of its indexes has been known for that much cluster time or was released.
//     Eviction neither restarts that time nor deletes the digest that a tag keeps meanwhile.
//   - META-22: From version 10 on, an object has a source only while it exists. ChangeObjects writes objects together with
//     their sources, and any command that deletes an object deletes its source.
//   - META-23: At every index of a rename, exactly one of the two names has the complete repository, and the old name
//     resolves to it (Access.Resolve). An alias accepts no content. The tags are evaluated as in a promotion, except for
//     rules that they already violate, and the repository leaves only rules that the user administers.
//     From version 12 on, untagged images are evaluated too, revocations follow the repository, and its aliases end with it.
//   - META-24: If moving a tag is protected at a rename, that protection applies under both names until it is deleted, even
//     after the alias is removed. From version 12 on, only an admin of the current name can change or end it there.
//   - META-25: From version 12 on, each term starts a timeline, so a copy of the cluster that is started gets its own. The
//     timelines and the last client change show where two copies diverged, and which of them has changes that the other lacks.
//   - GC-1: An upload is recorded before any of its data is stored. From version 10 on, its first save or commit may record
//     it instead, if no garbage collection cycle has been running since before the data was stored.
//   - GC-2: A commit requires its upload to be open, at the revision that the caller saw.
//   - GC-3: A blob or manifest that a view found to be unneeded or untagged is checked again by the command that deletes
//     it.
//   - GC-4: Same as META-4.
//   - GC-5: A storage key is never reused for another upload or digest. A key of an imported store may be reused for its
//     own digest. Its row is not deleted before that store is decommissioned, and it is not imported afterward.
//   - GC-6: A key that is marked for deletion may be deleted only after its delay, and only if no backup can restore an
//     index at or before the marking. Until then its row cannot be deleted. Code that deletes objects must consult
//     View.Condemned or View.Superseded. From version 10 on, a superseded piece is exempt: its upload has the same bytes
//     in another object or part, and it never was a layer's key, so it may be deleted at once. From version 11 on, so
//     is the duplicate of a stored layer, and the keys of a canceled or expired upload wait only for the delay.
//   - GC-8: Content whose existence was confirmed to a pusher stays live for the grace period, counted from the
//     confirmation or from the last renewal, which is at most a quarter of the period old. Explicit deletions do not wait
//     for the grace period. If indexes may be sparse, retention does wait, and so does the cleanup after the deletion of
//     a whole image.
//   - BLOB-6: Each step of an upload adds only data that its own attempt wrote, under part numbers and keys that no other
//     attempt can have used. From version 10 on there are two exceptions. A step may extend the last piece, if the store
//     gave it exclusive access (FS-3). A step may use the number under which a commit that failed uploaded accepted
//     bytes.
//   - BLOB-7: A lost blob is reported as absent, and the next push repairs it.
//
// A lock never grants the same fencing token twice, which package cluster relies on for CLUSTER-4.
//
// # Non-guarantees
//
//   - NONGOAL-1: Durability. Apply does not sync the store. After a power failure the state is that of an earlier index,
//     and the Raft log restores the rest.
//   - NONGOAL-2: Syntax validation. The API layer validates names, manifests and the digests of bodies (ParseRepository,
//     ParseManifest). Apply checks only limits and what safety requires.
//   - NONGOAL-3: That an object exists where a row says it does. This package never accesses the object store. Package
//     cluster/gc upholds GC-7 and GC-9, using Objects, Condemned and System.
//   - NONGOAL-4: Authentication. The API layer verifies passwords and token signatures, and Apply trusts the command's
//     envelope.
//   - NONGOAL-5: A limit on the cost of every command. One command updates all manifests that name an absent blob, all
//     tags of a deleted manifest, all repositories that an unneeded blob was pushed to, and all referrers and history
//     entries of a deleted manifest.
//   - NONGOAL-6: That a signature is valid or a vulnerability is real: Apply trusts verifiers and scanners. A
//     vulnerability policy without deny_unscanned does not stop a hostile pusher, who can make a scan fail or add a
//     platform to a sparse index later.
package meta
