package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
)

// Lineage is the backups of a cluster together with those of its guests.
type Lineage struct {
	// Snapshots is ordered by incarnation and index. It includes a guest that has taken ownership, was chosen, or continues the cluster.
	Snapshots []Stored
	// Undecided lists the IDs of the guests that have client changes and have not taken ownership, unless the selector makes a choice.
	// Only an operator knows whether they were drills.
	Undecided []string
	// Diverged lists the IDs of the guests that may lack entries of the cluster's own backups, which end at the wall time OwnerEnd.
	Diverged []string
	OwnerEnd int64
	// doubt is set if the snapshots may lack changes that the owner or a guest has backed up.
	doubt error
}

// guest is a recovered cluster that has not taken ownership.
type guest struct {
	Place
	end Position
}

// continues reports whether g was recovered from a state that had all entries up to p.
func (g guest) continues(p Position) bool {
	index, life := g.recovery()
	// A recovery adds two entries.
	return index > p.Index+1 && meta.LifeWallTime(life) >= p.WallTime && strings.Contains(g.end.Life, lastElement(p.Life))
}

// isInLife reports whether the guest that wrote p is the incarnation with the given life, or one of its predecessors.
func (p Place) isInLife(life string) bool {
	_, own := p.recovery()
	return strings.Contains(life, own)
}

// ListLineage returns the lineage for the ClusterID and IgnoreGuests of a selector. A GuestID chooses that guest.
func ListLineage(ctx context.Context, archive blobs.Archive, sel Selector) (l Lineage, err error) {
	clusterID := ClusterOf(sel.ClusterID)
	if l.Snapshots, err = List(ctx, archive, clusterID); err != nil {
		return l, err
	}
	stored, err := List(ctx, archive, clusterID+GuestSuffix)
	if err != nil {
		return l, err
	}
	exists := slices.ContainsFunc(stored, func(s Stored) bool { return s.Complete && s.ClusterID == sel.ClusterID })
	if sel.ClusterID != clusterID && !exists {
		return l, ErrNoSnapshot
	}
	if len(stored) == 0 {
		return l, nil
	}
	slices.SortStableFunc(stored, comparePlaces)
	near := Position{Index: stored[len(stored)-1].Index}
	owner, err := readOwnerEnd(ctx, archive, clusterID, near)
	if err != nil {
		return l, err
	}
	guests, err := readGuests(ctx, archive, stored, owner, near)
	if err != nil {
		return l, err
	}
	l.OwnerEnd = owner.WallTime
	for _, g := range guests {
		if !g.continues(owner) {
			l.Diverged = append(l.Diverged, g.ClusterID)
		}
	}
	end := owner
	chosen := slices.IndexFunc(guests, func(g guest) bool { return g.ClusterID == sel.ClusterID })
	switch {
	case chosen >= 0 && sel.IgnoreGuests:
		return l, errors.New("the selected backup belongs to a recovered cluster, which was to be ignored")
	case chosen >= 0:
		end = guests[chosen].end
		l.Snapshots = slices.DeleteFunc(l.Snapshots, func(s Stored) bool { return s.Incarnation >= end.Incarnation })
		if end != continuation(owner, guests) {
			l.doubt = errors.New("this recovered cluster may lack changes of its original, or of another recovery")
		}
	case !sel.IgnoreGuests:
		end = continuation(owner, guests)
		l.Undecided = undecidedGuests(ctx, archive, owner, end, guests)
		l.doubt = checkGuestsComplete(owner, guests, stored)
	}
	for _, s := range stored {
		if s.isInLife(end.Life) {
			l.Snapshots = append(l.Snapshots, s)
		}
	}
	slices.SortStableFunc(l.Snapshots, comparePlaces)
	return l, nil
}

func comparePlaces(a, b Stored) int {
	return cmp.Or(cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Index, b.Index))
}

// readOwnerEnd is like LastPosition, but also finds the life if the last log segment is damaged.
func readOwnerEnd(ctx context.Context, archive blobs.Archive, clusterID string, near Position) (Position, error) {
	end, err := LastPosition(ctx, archive, clusterID, near)
	if err != nil || end.Life != "" {
		return end, err
	}
	if s, _ := OpenBucket(ctx, archive, Selector{ClusterID: clusterID}); s != nil { // A restore reports the damage.
		end.Life = s.manifest.Life
		return end, s.Close()
	}
	return end, nil
}

// checkGuestsComplete returns an error if a guest that was recovered after the owner's last backup has no complete snapshot.
func checkGuestsComplete(owner Position, guests []guest, stored []Stored) error {
	for _, s := range stored {
		complete := slices.ContainsFunc(guests, func(g guest) bool { return g.ClusterID == s.ClusterID })
		if !complete && !s.isInLife(owner.Life) && meta.LifeWallTime(s.ClusterID) >= owner.WallTime {
			return fmt.Errorf("the cluster was recovered later as %s, which has no complete backup", s.ClusterID)
		}
	}
	return nil
}

// readGuests returns the guests that have written the sorted snapshots in stored.
func readGuests(ctx context.Context, archive blobs.Archive, stored []Stored, owner, near Position) (guests []guest, _ error) {
	seen := map[string]bool{}
	for _, s := range stored {
		if seen[s.ClusterID] || !s.Complete || s.isInLife(owner.Life) {
			continue
		}
		seen[s.ClusterID] = true
		end, err := LastPosition(ctx, archive, s.ClusterID, near)
		if err != nil {
			return nil, err
		}
		_, life := s.recovery()
		end.Life = cmp.Or(end.Life, owner.Life+"."+life) // A damaged file must fail the restore, and not hide the guest.
		guests = append(guests, guest{s.Place, end})
	}
	return guests, nil
}

// continuation returns the end of the chain of guests that continues the owner's backups, or else the owner's end.
func continuation(owner Position, guests []guest) Position {
	end := owner
	for _, g := range guests {
		if g.Incarnation > end.Incarnation && g.continues(end) {
			end = g.end
		}
	}
	return end
}

// undecidedGuests returns the IDs of the guests with client changes, which a guest can also have inherited from another.
// end is the result of continuation.
func undecidedGuests(ctx context.Context, archive blobs.Archive, owner, end Position, guests []guest) (ids []string) {
	for _, g := range guests {
		// An operator who gave the ownership to a later recovery has already chosen.
		_, life := g.recovery()
		if g.Incarnation <= owner.Incarnation && max(g.end.WallTime, meta.LifeWallTime(life)) < meta.LifeWallTime(owner.Life) {
			continue
		}
		inherits := slices.ContainsFunc(ids, func(id string) bool { return Place{ClusterID: id}.isInLife(g.end.Life) })
		shared := owner.Index
		if g.isInLife(end.Life) { // The changes that only the recovered disk had are restored anyway.
			shared = g.end.Index
		}
		if inherits || hasClientChanges(ctx, archive, g.ClusterID, shared) {
			ids = append(ids, g.ClusterID)
		}
	}
	return ids
}

// Lineage returns the lineage of the snapshot's cluster, with the choice that the snapshot's selector has made. It is empty for a file.
func (s *Snapshot) Lineage(ctx context.Context) (Lineage, error) {
	if s.log == nil {
		return Lineage{}, nil
	}
	sel := s.selector
	sel.ClusterID = cmp.Or(sel.ClusterID, s.log.clusterID)
	return ListLineage(ctx, s.log.archive, sel)
}

// CheckGuestTarget returns an error if the selector has chosen a guest, but the snapshot's log continues without that guest.
func (s *Snapshot) CheckGuestTarget(to Target) error {
	chosen := Place{ClusterID: s.selector.ClusterID}
	if !chosen.IsGuest() || chosen.isInLife(s.manifest.Life) {
		return nil
	}
	index, life := chosen.recovery()
	earlierIndex := to.Index != 0 && to.Index < index
	earlierTime := to.WallTime != 0 && to.WallTime < meta.LifeWallTime(life)
	if earlierIndex || earlierTime {
		return nil
	}
	return fmt.Errorf("this backup does not lead to the recovered cluster %s: restore its latest backup, or a time before the recovery",
		chosen.ClusterID)
}
