package owner

import (
	"context"
	"errors"
	"fmt"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// lineage is how far the layers of a restored state can be trusted to be in a store, by its owner mark alone (GC-9).
//
// Whoever has the mark deletes keys that were condemned up to swept_through, in its own log. A state of that log at or
// above it has them condemned, too: nobody misses them. That is the only proof there is. What the mark cannot prove has
// to be looked for, layer by layer.
type lineage struct {
	// unproven says why layers may be gone; empty: none can be.
	unproven string
}

// Unproven says why layers that a restored state needs may be gone from the store; empty: none can be. It only reads the mark.
func (m Mark) Unproven(ctx context.Context, s *metav1.System, index uint64) (string, error) {
	o, _, err := m.read(ctx)
	marked := !errors.Is(err, errNoMark)
	if err != nil && marked {
		return "", err
	}
	return lineageOf(o, marked, s, index).unproven, nil
}

// lineageOf judges the state with this row about its cluster, at this index, by the mark; marked is false without one.
func lineageOf(o Ownership, marked bool, s *metav1.System, index uint64) lineage {
	switch r := s.GetRestored(); {
	case !marked:
		return lineage{fmt.Sprintf("it has no ownership marker %s: it may not be the store that holds the layers", MarkName)}
	case o.Cluster == s.GetClusterId() && o.Epoch == s.GetEpoch():
		return below(o, s.GetIncarnation(), index)
	case o.Cluster == r.GetClusterId() && o.Epoch == r.GetEpoch():
		// A restored cluster that never took the mark: the old one went on sweeping, by the log that both have up to there.
		return below(o, r.GetIncarnation(), r.GetIndex())
	}
	return lineage{fmt.Sprintf("it belongs to cluster %s, which the snapshot has no record of", o.Cluster)}
}

// below compares the mark with a state of its cluster. A recovery cuts the log: an index names other entries in the life
// before it and the one after it, so an index of one life proves nothing about a state of another.
func below(o Ownership, incarnation, index uint64) lineage {
	switch {
	case o.SweptThrough == 0:
		return lineage{}
	case o.Incarnation != incarnation:
		return lineage{fmt.Sprintf("cluster %s was recovered: its incarnation %d has collected garbage in it up to index %d of its own log, and this state is from incarnation %d",
			o.Cluster, o.Incarnation, o.SweptThrough, incarnation)}
	case o.SweptThrough > index:
		return lineage{fmt.Sprintf("cluster %s has collected garbage in it up to index %d, which is after index %d", o.Cluster, o.SweptThrough, index)}
	}
	return lineage{}
}
