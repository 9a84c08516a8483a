package owner

import (
	"fmt"
	"slices"
)

// Sight is what a node sees in its store.
type Sight struct {
	// Node is what people call the node; Leads: it is the leader.
	Node  string
	Leads bool
	// Silent: it did not answer. One whose release does not know the question, or whose store does not answer, is not
	// silent and has seen nothing.
	Silent bool
	// missing: there is no directory at the store's path.
	missing bool
	// store is where it looks, for people.
	store string
	// owner is the cluster that the owner mark names; empty without one.
	owner string
	// sizes are those of the layers that were asked for, -1 for one that is not there; none when it has not looked.
	sizes []int64
}

// judgement says whether a node has the store that the cluster's layers are in.
type judgement struct {
	// wrong says why it has another one; empty: nothing speaks for that.
	wrong string
	// alone: no other node has seen the store that is missed here.
	alone bool
	// silent: a member that did not answer may know better.
	silent bool
}

// judgeStore is the whole of the judgement:
//
//	another node sees our mark, this one does not                        wrong
//	this one lacks a layer that most nodes have, or half and the leader  wrong, even with the mark: a copy of the store
//	the mark is here                                                     right
//	no mark, and none of the layers that must be here                    wrong, unless the store can hold no mark
//	no mark anywhere, but layers, or none to miss                        right: the mark was removed
func judgeStore(ours []string, own Sight, others []Sight, layers []Layer) judgement {
	marked := slices.Contains(ours, own.owner)
	silent := false
	for _, o := range others {
		silent = silent || o.Silent
		if !marked && slices.Contains(ours, o.owner) {
			return judgement{wrong: fmt.Sprintf("this store does not hold the cluster's layers: node %s sees the ownership marker %s in %s, but this node does "+
				"not see it in %s", o.Node, MarkName, o.store, own.store)}
		}
	}
	missing := 0
	for i, l := range layers {
		if own.sizes[i] == l.size {
			continue
		}
		missing++
		if who := havers(i, l.size, own, others); who != nil {
			return judgement{wrong: fmt.Sprintf("this store does not hold the cluster's layers: node %s has layers in %s that this node does not find in %s",
				who.Node, who.store, own.store)}
		}
	}
	switch {
	case marked, missing < len(layers):
		return judgement{}
	case len(layers) == 0:
		return judgement{silent: silent}
	}
	wrong := fmt.Sprintf("neither the ownership marker %s nor any of the cluster's layers is in %s", MarkName, own.store)
	if own.owner != "" { // as after a boot that gave two disks each other's names
		wrong = fmt.Sprintf("none of the cluster's layers is in %s, which belongs to cluster %s", own.store, own.owner)
	}
	return judgement{wrong: wrong, silent: silent, alone: true}
}

// havers answers one of the nodes that have a layer which this one lacks, if they are more than those that lack it, or as
// many and the leader is among them: of a store and its copy one must count.
func havers(i int, size int64, own Sight, others []Sight) (who *Sight) {
	have, lack, leader := 0, 1, false
	for n, o := range others {
		switch {
		case len(o.sizes) <= i:
		case o.sizes[i] == size:
			have++
			leader = leader || o.Leads
			if who == nil || o.Leads {
				who = &others[n]
			}
		default:
			lack++
		}
	}
	if have > lack || have == lack && leader {
		return who
	}
	return nil
}
