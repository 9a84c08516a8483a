// Package adopt takes over the images in distribution's own bucket or directory: it reads that layout, and writes rows.
//
// A pass lists the repositories once, and compares each with what the pass before saw there (meta.Seen). It reads only the
// links and manifests that are new or have another date, so the last pass, for which the old registry is read-only, costs
// little more than the listing.
//
// # What it promises
//
//	ADOPT-1  It writes nothing to the old store, and a dry run nothing at all.
//	ADOPT-2  A repository gets only what the old registry let it read: a layer needs its link there.
//	ADOPT-3  A manifest is hashed before it is adopted. So is a layer whose length is not what its manifest says.
//	ADOPT-4  A tag comes after all that it needs, and goes only when the old registry, asked for that very tag, has none, and
//	    still has the repository.
//	ADOPT-5  What was written here since stays (meta.TagCourse).
//	ADOPT-6  What is missing, damaged or refused is told and passed over. What does not answer ends the pass, and is never taken for absent.
//	ADOPT-7  A pass keeps no state but in the ledger. It may be cut anywhere, repeated on any node, and run beside another.
//	ADOPT-8  Memory grows with the largest repositories and with the names of all, not with the store. One small command is under way at
//	    a time, and while others write, for half of the time at most.
//
// # What it does not promise
//
// That the other layers have their digests: package adopted verifies them later. That a pass beside a registry which takes
// pushes has them all. It deletes no manifest.
package adopt
