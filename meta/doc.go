// Package meta is what is true: the replicated state of a Pontoon cluster, the
// rules by which a command changes it, and the views that read it. It is the
// first waist of Pontoon: everything that is true goes through Ledger.
//
// DESIGN.md beside this file says why it is as it is; keys.go has the format, and features.go lists the features.
//
// # What it promises
//
//	META-1  Apply is a pure function of (state, log entry): no clock, randomness,
//	    network, log or goroutine. Durations are cluster time, in nanoseconds.
//	META-2  A refusal is a result, equal on every node. A failure of the store, or an
//	    entry or command of a kind that this release does not know, is an error
//	    that must stop the node. A panic in a command is the result
//	    KIND_INTERNAL, a defect row, and State.Panics.
//	META-3  A command is applied whole or not at all, and sees the commands before it.
//	META-4  A manifest is in a repository only if everything that it names was live
//	    there at that index, unless the settings allow sparse ones or a proxy fetched it; what a sparse one
//	    names without being live grants nothing. The same holds for layers that clients may fetch elsewhere. What may be
//	    absent and is there is needed as anything else, also when it came later (from version 4 on).
//	META-5  A command with an origin takes effect once, however often it arrives.
//	META-6  A tag write or delete may carry a precondition.
//	META-7  Keys, rows, entries and exports are versioned; testdata holds an old log
//	    that must replay to the same hash.
//	META-8  Rights are judged where the truth is: by the View that reads, and by Apply, after META-5 and before any other refusal.
//	    Both ask Access. A change of rules or secrets counts from the next command on.
//	META-9  The hash of the state is the same on all nodes at the same index.
//	META-10 No command changes what a protected tag serves against its protection: not by moving or deleting it, by pushing it
//	    anew, by another media type, or by deleting what it needs or where it is (Guard). Its image may gain signatures.
//	META-11 A value of a tag that is within its window comes back whole, and its tag last. What is held for it cannot be pulled
//	    or mounted, and belongs to one life of its repository.
//	META-12 The meters of a project are exact at every index, and no manifest takes it beyond its quota, but for the tags of
//	    signatures. No deletion is refused for one.
//	META-13 No command deletes a pinned image, its tags or its signatures. A tag may move away from it.
//	META-14 Retention removes a tag only as it was judged: at that digest and revision, by those rules, and unpulled since.
//	META-15 No command changes the tags or manifests of a frozen repository, or adds or deletes a blob there.
//	META-16 A repository holds what a proxy fetched or what was pushed, never both. Eviction takes only the first, and only as it was judged.
//	META-17 Each write of a tag has a later time than the one before (from version 8 on). What a mirror causes stays in its repositories.
//	META-18 No tag moves onto a digest against a requirement or a gate, judged by rows alone; but back to one that it had within its window
//	    and of which nothing is revoked, and as a proxy's upstream says. Tags of signatures have no gates.
//	META-19 A verdict counts for the signatures that it saw, while they are there, and for signers as they were then. What it does not
//	    cover is KIND_PENDING, and never unsigned. From version 10, a gate with deny_unscanned is met only if every platform is present
//	    and has a completed scan. Other gates let an image pass if its scan failed or no scanner is available, and say so in the ruling.
//	    A check that reaches a limit or cannot read a manifest denies: for pulls always, for tag moves from version 10.
//	META-20 From version 9 on each tag is once in the order of time, at its last write; after an upgrade, once View.Unordered is false.
//	    From version 10 on the order is by push time, which only an actor with delete permission can choose (tags_pushtime.go).
//	GC-1  An upload is known before its bytes exist.
//	GC-2  A commit needs its upload open at the revision that the caller saw.
//	GC-3  What a view found to be unneeded or untagged is decided again when it is to go.
//	GC-4  is META-4.
//	GC-5  A storage key is never given to a second upload or digest. One of an adopted store may be given to its own digest
//	    again; it is not forgotten before that store is given up, and not adopted after.
//	GC-6  A condemned key is due only once its delay is over and no backup reaches back to its
//	    condemnation; the row of one that is not due is not forgotten. Who deletes keys asks
//	    View.Condemned.
//	GC-8  What was confirmed to a pusher stays live for the grace from then, or from the last
//	    renewal, which is at most a quarter of it old. Deletions do not wait for it. Where indexes may be sparse, retention
//	    does, and so does what follows the deletion of a whole image.
//	BLOB-6  Each step of an upload adds only what its own attempt wrote, under part
//	    numbers and keys that nobody else can have used.
//	BLOB-7  A lost blob is answered as absent, and healed by the next push.
//	CLUSTER-4  A fencing token is granted once.
//
// # What it does not promise
//
//	NONGOAL-1  Durability. The store's log is not synced by Apply; after a power cut the
//	    state is a prefix, and the Raft log brings it back.
//	NONGOAL-2  That it checks grammar. Names, manifests and digests of bodies are judged at the
//	    door (ParseRepository, ParseManifest); Apply checks bounds and what safety needs.
//	NONGOAL-3  That bytes are where a row says. It never sees the store of layers: GC-7 and GC-9 are kept by
//	    who does (cluster/gc), from what Objects, Condemned and System say.
//	NONGOAL-4  Who somebody is: the door proves passwords and signatures, and Apply believes the envelope.
//	NONGOAL-5  A bound on one command's cost by the number of manifests that name one
//	    absent blob, of tags that name one deleted manifest, or of repositories that one
//	    unneeded blob was pushed to: all are changed in one step. Nor by the referrers and former values of one that goes.
//	NONGOAL-6  That a signature is sound or a finding true: Apply believes examiners and scanners. Nor that a gate without deny_unscanned stops a
//	    hostile pusher, who can make a scan fail or add a platform to a sparse index later.
package meta
