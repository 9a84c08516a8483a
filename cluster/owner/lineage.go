package owner

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// lineage says whether the marker alone proves that a restored state's layers are still in the store (GC-9).
//
// The owner deletes keys that were marked for deletion up to swept_through in its own log. A state of that log at or
// above that index has marked them too, and does not need them. There is no other proof; in all other cases each layer
// must be searched for.
type lineage struct {
	// unproven explains why layers may be missing. It is empty if none can be.
	unproven string
}

// Unproven explains why layers that a restored state needs may have been deleted from the store, or returns "" if none
// can have been. It reads only the marker.
func (m Mark) Unproven(ctx context.Context, s *metav1.System, index uint64) (string, error) {
	o, _, err := m.read(ctx)
	if dangling := new(danglingError); errors.As(err, &dangling) {
		return "its ownership marker cannot be read (" + dangling.problem + ")", nil
	}
	marked := !errors.Is(err, errNoMark)
	if err != nil && marked {
		return "", err
	}
	return lineageOf(o, marked, s, index).unproven, nil
}

// lineageOf compares the marker o with a state that has the system row s and the given index. marked is false if there is
// no marker.
func lineageOf(o Ownership, marked bool, s *metav1.System, index uint64) lineage {
	switch {
	case !marked:
		return lineage{fmt.Sprintf("it has no ownership marker %s: it may not be the store that holds the layers", MarkName)}
	case o.Cluster == s.GetClusterId() && o.Epoch == s.GetEpoch():
		return compareSweptIndex(o, s.GetIncarnation(), index)
	}
	for _, r := range meta.RestoreSources(s) {
		if o.Cluster == r.GetClusterId() && o.Epoch == r.GetEpoch() {
			// No restored cluster took ownership. The original kept sweeping, and all share its log up to the restore point.
			return compareSweptIndex(o, r.GetIncarnation(), r.GetIndex())
		}
	}
	return lineage{fmt.Sprintf("it belongs to cluster %s, which the backup has no record of", o.Cluster)}
}

// compareSweptIndex compares the marker with a state of the same cluster. A recovery truncates the log and reuses its
// indexes, so an index of one incarnation proves nothing about a state of another.
func compareSweptIndex(o Ownership, incarnation, index uint64) lineage {
	switch {
	case o.SweptThrough == 0:
		return lineage{}
	case o.Incarnation != incarnation:
		return lineage{fmt.Sprintf("cluster %s was recovered: "+
			"its incarnation %d has collected garbage in it up to index %d of its own log, and this state is from incarnation %d",
			o.Cluster, o.Incarnation, o.SweptThrough, incarnation)}
	case o.SweptThrough > index:
		return lineage{fmt.Sprintf("cluster %s has collected garbage in it up to index %d, which is after index %d",
			o.Cluster, o.SweptThrough, index)}
	}
	return lineage{}
}
