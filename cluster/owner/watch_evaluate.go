package owner

import (
	"fmt"
	"slices"
)

// Sight is a node's observation of its store.
type Sight struct {
	// Node is the node's display name, and Leads is true if it is the leader.
	Node  string
	Leads bool
	// Silent is true if the node did not respond. A node that runs an older release, or whose store does not respond, is
	// not silent but has no observation.
	Silent bool
	// missing is true if the store's directory or bucket does not exist.
	missing bool
	// directory is the observed directory. It is set only for this node.
	directory directoryID
	// store is the location of the store, for messages.
	store string
	// owner is the cluster that the marker names, or empty if there is no marker.
	owner string
	// sizes holds the sizes of the requested layers, with -1 for a missing layer. It is empty if the node has not
	// checked.
	sizes []int64
	// writable is true if the node was asked without keys, and its store accepted a test write.
	writable bool
}

// checkResult says whether a node's store is the one that holds the cluster's layers.
type checkResult struct {
	// problem explains why it is the wrong store. It is empty if there is no evidence of that.
	problem string
	// alone is true if no other node has seen the expected store either.
	alone bool
	// silent is true if a member that did not respond could change the result.
	silent bool
	// unverified is the error that has prevented the check for a copy. The store may then be read, but not written.
	unverified error
	// directory is the directory that was checked.
	directory directoryID
}

// directoryID identifies one of the directories that a store has used. All observations of a bucket have the same ID.
type directoryID struct {
	store      *watchedStore
	generation uint64
}

// evaluateStore decides whether this node has the right store. The first matching rule applies:
//
//	another node sees the cluster's marker, but this node does not           wrong
//	this node lacks a layer that most nodes have, or half with the leader    wrong, even with the marker: a copy of the store
//	this node sees the marker                                                right
//	no marker, and none of the expected layers                               wrong, unless the store cannot hold a marker
//	no marker, and one of the older layers is missing                        the same: it was emptied before the last pushes
//	no marker on any node, but some expected layers, or none are expected    right: the marker was removed
func evaluateStore(ours []string, local Sight, others []Sight, layers []Layer) checkResult {
	marked := slices.Contains(ours, local.owner)
	silent := false
	for _, o := range others {
		silent = silent || o.Silent
		if !marked && slices.Contains(ours, o.owner) {
			return checkResult{problem: fmt.Sprintf("this store does not hold the cluster's layers: "+
				"node %s sees the ownership marker %s in %s, but this node does not see it in %s", o.Node, MarkName, o.store, local.store)}
		}
	}
	missing := 0
	for i, l := range layers {
		if local.sizes[i] >= l.size {
			continue
		}
		missing++
		if holder := majorityHolder(i, l.size, local, others); holder != nil {
			return checkResult{problem: fmt.Sprintf("this store does not hold the cluster's layers: "+
				"node %s has layers in %s that this node does not find in %s",
				holder.Node, holder.store, local.store)}
		}
	}
	switch {
	case marked:
		return checkResult{}
	case len(layers) == 0:
		return checkResult{silent: silent}
	case missing < len(layers) && local.owner == "" && slices.Contains(local.sizes[min(sampleLayers/2, len(layers)-1):], -1):
		problem := fmt.Sprintf("neither the ownership marker %s nor the cluster's older layers are in %s", MarkName, local.store)
		return checkResult{problem: problem, silent: silent, alone: true}
	case missing < len(layers):
		return checkResult{}
	}
	problem := fmt.Sprintf("neither the ownership marker %s nor any of the cluster's layers is in %s", MarkName, local.store)
	if local.owner != "" { // For example, two disks swapped names at boot.
		problem = fmt.Sprintf("none of the cluster's layers is in %s, which belongs to cluster %s", local.store, local.owner)
	}
	return checkResult{problem: problem, silent: silent, alone: true}
}

// majorityHolder returns a node that has layer i, which this node lacks, if more nodes have it than lack it. The leader
// breaks a tie, because either a store or its copy must be chosen. Otherwise it returns nil.
func majorityHolder(i int, size int64, local Sight, others []Sight) (holder *Sight) {
	have, lack, leaderHas := 0, 1, false
	for n, o := range others {
		switch {
		case len(o.sizes) <= i:
		case o.sizes[i] >= size:
			have++
			leaderHas = leaderHas || o.Leads
			if holder == nil || o.Leads {
				holder = &others[n]
			}
		default:
			lack++
		}
	}
	if have > lack || (have == lack && leaderHas) {
		return holder
	}
	return nil
}
