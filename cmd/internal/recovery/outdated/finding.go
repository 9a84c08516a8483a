package outdated

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
)

// recentAge is the age up to which a head shows a running copy, and a comparison shows that the cluster is watching the store.
const recentAge = 3 * compareInterval

// finding is the result of comparing the records of a location with the cluster's history. It is immutable once stored.
type finding struct {
	succession.Store
	records
	// tried is when the last comparison ended, and err is its error. The other fields are from the last successful one.
	tried time.Time
	err   error
	// owned is true if the marker has ever named this incarnation. wasClean is true if this process has seen it do that, and no
	// other copy.
	owned, wasClean bool
	// witnessed is the value for head.Witnessed.
	witnessed string
	// writtenTo is the location's name if a head of this history has it, and otherwise that in any such head.
	writtenTo string
	// missingRevocation is the wall time of the last revocation that the cluster lacks, or 0.
	missingRevocation int64
	// othersUnread is true if the next comparison must retry addOtherClusters.
	othersUnread bool
	// later lists the later incarnations of this cluster.
	later []backup.Position
}

func (f *finding) isRecent() bool { return f.err == nil && time.Since(f.began) < recentAge }

// showsCopy reports whether another copy of the cluster has used the location.
func (f *finding) showsCopy() bool { return len(f.Branches) > 0 || f.Successor.Cause != "" }

func (f *finding) showsRunningCopy() bool {
	return slices.ContainsFunc(f.Branches, func(b succession.Branch) bool { return b.Activity == succession.Running })
}

func (f *finding) showsSameAs(other finding) bool {
	return f.Successor == other.Successor && f.ForeignBackups == other.ForeignBackups && slices.Equal(f.Branches, other.Branches)
}

// silence returns the time after which another copy counts as gone.
func (o ownHistory) silence() time.Duration {
	return max(time.Duration(o.system.GetSettings().GetDeleteDelay()), recentAge)
}

func (o ownHistory) activityOf(h head) succession.Activity {
	switch age := time.Since(h.Written); {
	case age < recentAge:
		return succession.Running
	case age < o.silence():
		return succession.Stopped
	}
	return succession.Silent
}

// retiredAfter is the time after which a stopped cluster counts as retired, if a restored cluster has taken its store.
const retiredAfter = 24 * time.Hour

// isWitnessValid reports whether the takeover that an own head has witnessed may still be a drill. For a later incarnation that
// does not expire, because the advice of that pause would treat a different history as a newer one.
func (o ownHistory) isWitnessValid(h head) bool {
	return time.Since(h.Written) < retiredAfter || strings.HasPrefix(h.Witnessed, o.system.GetClusterId()+"/")
}

// evaluate compares records with a history that was read after them. watching is true if the previous finding is recent enough to
// show that the cluster has seen what changed since.
func evaluate(l Location, r records, own ownHistory, before finding, watching bool) finding {
	f := finding{Store: succession.Store{Name: l.Name, Role: l.Role, Read: true}, records: r, wasClean: before.wasClean}
	if r.isMarkerUnknown() && before.Read {
		f.marker, f.markerErr = before.marker, before.markerErr
	}
	f.Owner = f.findOwner(own)
	f.owned = f.Owner == succession.Self
	isLater := r.archived.Incarnation > own.system.GetIncarnation()
	if isLater || (own.isSameIncarnation(r.archived) && own.lacks(r.archived)) {
		f.ForeignBackups = r.archived.Index
	}
	f.missingRevocation = max(own.missingRevocation(r.heads), own.missingAccessChange(r.heads))
	witnessed := f.addHeads(own)
	f.addLogEnd(own, r.archived, own.lacks(backup.Position{Index: r.archived.ChangedIndex, WallTime: r.archived.ChangedWallTime}))
	f.addLogEnd(own, r.position, r.position.WallTime == 0) // Only a release without heads omits the time.

	f.Successor = f.findSuccessor(own)
	f.addWitness(append(witnessed, before.witnessed), watching && before.isUndisputed())
	f.wasClean = f.wasClean || (f.owned && !f.showsCopy())
	return f
}

// isUndisputed reports whether the cluster owns the store, or has lost it only to a successor that may be a drill.
func (f *finding) isUndisputed() bool {
	return f.Successor.Witnessed || (f.Owner == succession.Self && f.Successor.Cause == "")
}

// addWitness records whether the cluster has seen its successor take the store, now or according to an earlier record.
func (f *finding) addWitness(earlier []string, seesIt bool) {
	name := fmt.Sprint(f.Successor.Cluster, "/", f.Successor.Incarnation)
	switch {
	case f.Successor.Cause == "" && f.isMarkerUnknown():
		f.witnessed = cmp.Or(earlier...)
	case f.Successor.Cause != "" && (seesIt || slices.Contains(earlier, name)):
		f.Successor.Witnessed, f.witnessed = true, name
	}
}

func (f *finding) findOwner(own ownHistory) succession.Owner {
	self, named := owner.OwnershipOf(own.system), f.marker
	if f.Role == succession.Replica && named.Cluster == "" {
		named = f.replica.Owner
	}
	switch {
	case f.isMarkerUnknown():
		return succession.Unknown
	case named.Same(self), named.PassesTo(self):
		return succession.Self
	case named.Cluster == self.Cluster && !f.unprotected:
		return succession.Sibling
	}
	return succession.Unrelated
}

// addHeads adds the branches of other copies, and the heads that may be deleted. It returns the successors that the cluster's own
// heads have witnessed.
func (f *finding) addHeads(own ownHistory) (witnessed []string) {
	for _, name := range slices.Sorted(maps.Keys(f.heads)) {
		h := f.heads[name]
		activity := own.activityOf(h)
		if !own.isSameIncarnation(h.position()) {
			f.addIncarnation(own, h.position())
			if h.Incarnation < own.system.GetIncarnation() && activity == succession.Silent && h.Witnessed == "" {
				f.garbage = append(f.garbage, name)
			}
			continue
		}
		f.owned = f.owned || h.Owned
		b, diverged := own.compareHead(h, f.wasClean)
		b.Activity, b.Until = activity, h.validUntil()
		b.Revokes = own.lacksRevocation(h) && own.YieldsTo(h.History, own.firstMissing(h))
		if diverged {
			f.Branches = append(f.Branches, b)
		} else if own.isWitnessValid(h) {
			witnessed = append(witnessed, h.Witnessed)
		}
		if !diverged && f.writtenTo != f.Name {
			f.writtenTo = h.Store
		}
		isGone := !b.HasChanges() && activity == succession.Silent && f.ForeignBackups == 0 && !own.lacks(f.position)
		if !diverged || isGone {
			f.garbage = append(f.garbage, name)
		}
	}
	return witnessed
}

func (f *finding) addIncarnation(own ownHistory, p backup.Position) {
	if p.Incarnation > own.system.GetIncarnation() {
		f.later = append(f.later, p)
	}
}

// addLogEnd adds the branch of a log that may have no head, because an earlier release wrote it or its leader has crashed.
// With hasChanges, no head can show that the log is idle.
func (f *finding) addLogEnd(own ownHistory, p backup.Position, hasChanges bool) {
	f.addIncarnation(own, p)
	if !own.isSameIncarnation(p) || !own.lacks(p) {
		return
	}
	b := own.branchAt(succession.Moment{Index: p.Index, Time: p.WallTime}, f.wasClean)
	b.Assumed = !hasChanges
	isDescribed := func(b succession.Branch) bool { return b.HasChanges() && !b.Assumed }
	switch {
	case b.Assumed || len(f.Branches) == 0:
		f.Branches = append(f.Branches, b)
	case f.Branches[0].Assumed:
		f.Branches[0].Assumed = false
	case !slices.ContainsFunc(f.Branches, isDescribed): // The copy's head precedes its change.
		f.Branches[0].Theirs = b.Theirs
	}
}

func (f *finding) findSuccessor(own ownHistory) succession.Successor {
	self := owner.OwnershipOf(own.system)
	for _, o := range []owner.Ownership{f.marker, f.replica.Owner} {
		if o.Cluster == self.Cluster {
			f.addIncarnation(own, backup.Position{Incarnation: o.Incarnation, Life: o.Life})
		}
	}
	switch failover := f.replica.FailoverFrom(self.Cluster); {
	case failover != nil:
		return succession.Successor{Cause: succession.FailedOver, Since: failover.Time}
	case f.replica.FailedOverTo(f.marker.Cluster, own.system):
		return succession.Successor{Cause: succession.FailedOver, Since: f.replica.Failover.Time}
	case f.isMarkerTaken(own):
		return succession.Successor{Cause: succession.Replaced, Cluster: f.marker.Cluster, Incarnation: f.marker.Incarnation}
	case f.replica.HasPredecessor(self.Cluster):
		next := f.replica.Owner
		return succession.Successor{Cause: succession.Replaced, Cluster: next.Cluster, Incarnation: next.Incarnation, AsReplica: true}
	case len(f.later) > 0:
		last := slices.MaxFunc(f.later, backup.Position.Compare)
		return succession.Successor{Cause: succession.NewerMarker, Cluster: self.Cluster, Incarnation: last.Incarnation}
	}
	return succession.Successor{}
}

// isMarkerTaken reports whether another cluster, or a separate recovery of this one, owns a store that this cluster has owned.
func (f *finding) isMarkerTaken(own ownHistory) bool {
	self, restored := owner.OwnershipOf(own.system), own.system.GetRestored()
	switch {
	case f.marker.Cluster == "":
		return false
	case f.marker.Cluster == self.Cluster:
		return f.owned && f.marker.Incarnation == self.Incarnation && !f.marker.Same(self)
	case f.owned:
		return true
	case f.marker.Incarnation <= self.Incarnation:
		return false
	case f.Role == succession.Replica:
		return f.replica.Owner.Same(self)
	}
	// Earlier releases wrote no heads. A restored cluster may never have owned the store.
	wasUsed := f.Role == succession.Primary || f.archived.Index != 0
	return wasUsed && (restored == nil || restored.GetFailover())
}
