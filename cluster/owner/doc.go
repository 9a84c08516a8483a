// Package owner says whose a store of layers is. It decides from which bucket anything may be deleted.
//
// A store has one owner mark, an object that names a cluster, its epoch and its life, and how far that cluster has swept.
// The mark is only ever changed by conditional writes, so of two clusters one gets it.
//
//	Mark      what the mark says, to anybody who asks: who founds a cluster, and who restores one
//	HeldMark  the mark in the hands of a cluster: what gives its collector leave to delete
//	Watch     whether this node has the store at all that the cluster's layers are in, or a directory that is not mounted
//
// # What it promises
//
//	GC-9  Nothing is deleted from a store unless its mark said just before that it is this cluster's, and that keys
//	    condemned up to some index may be gone. Whoever takes the mark later was restored to a point at or above that
//	    index, or has looked for each of its layers.
//	    Nobody takes a mark that is another's but for an operator who names that owner.
//	    A store that ignores conditions, has none, or forgets them where writes come at once, is never deleted from: two
//	    clusters could own it.
//	    A store that does not answer changes nothing of what is known.
//
// # What it does not promise
//
//	That copies of all disks of a cluster, which go on as they were, are told apart: they have one life.
//	That a layer is where the ledger says: it looks for a few only. package gc verifies all of them.
package owner
