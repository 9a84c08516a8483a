package succession

import (
	"cmp"
	"slices"
	"time"
)

// Role is the purpose of a store.
type Role int

// The roles. Backups applies only to a backup location outside the layer stores.
const (
	Primary Role = iota
	Regional
	Backups
	Replica
)

// TakesPushes reports whether clients write layers to a store with this role.
func (r Role) TakesPushes() bool { return r == Primary || r == Regional }

// Owner is the cluster that a store's marker names.
type Owner int

// The owners. Sibling is another incarnation of this cluster. Unrelated also applies if the store has no usable marker.
const (
	Unknown Owner = iota
	Self
	Sibling
	Unrelated
)

// Cluster is the part of a cluster's own state on which the decision depends.
type Cluster struct {
	ID string
	// Recovered is true if the cluster was recovered without taking ownership. Recorded is true if its state has recorded that,
	// which needs command version 12, and Paused is true until such a cluster is resumed.
	Recovered, Recorded, Paused bool
}

// Store holds the facts that were read from one store.
type Store struct {
	Name  string
	Role  Role
	Owner Owner
	// Read is false until the store has responded.
	Read bool
	// Successor is zero unless a command has handed the store to another cluster or to a later incarnation.
	Successor Successor
	Branches  []Branch
	// ForeignBackups is the last index of the store's backups if this cluster lacks that entry, and otherwise 0.
	ForeignBackups uint64
}

// Successor is the cluster or incarnation that has replaced this one.
type Successor struct {
	Cluster     string
	Incarnation uint64
	Cause       Cause
	// AsReplica is true if the successor uses the store as its replica.
	AsReplica bool
	// Since is the time of a failover.
	Since time.Time
	// Witnessed is true if this cluster was running and reading the store when it was taken. The successor may then be a drill.
	Witnessed bool
}

// Deletion says what may be deleted from a store.
type Deletion int

// Leftovers are expired backups, and objects that were never layers.
const (
	Nothing Deletion = iota
	Leftovers
	Layers
)

// Permission is what a cluster may do with one store. Layers have unique names, and may be written unless the cluster is paused.
type Permission struct {
	// Write allows writing backups under the cluster's ID, and updating a replica.
	Write  bool
	Delete Deletion
	// Reason explains a restriction. It is empty if the ownership marker explains it.
	Reason string
}

// Decision is the result of Decide.
type Decision struct {
	// Pause is empty unless the cluster must reject pushes and stop its jobs.
	Pause Cause
	// Conflict is the store that has caused the pause, or that needs an operator's choice between two copies. It is nil otherwise.
	Conflict *Store
	// Guest is true while a recovered cluster may be a drill next to its original.
	Guest  bool
	Stores map[string]Permission
	// Problem and Advice are for `pontoon status`. A pause has only advice, and only if Cause.Advice would lose changes.
	Problem, Advice string
}

// situation is one store together with the facts about the whole cluster.
type situation struct {
	Store
	guest, witnessed, split bool
}

// rule is a row of the decision table.
type rule struct {
	name    string
	applies func(situation) bool
	pauses  bool
	Permission
}

// rules is the decision table. The first matching row applies to a store. Without one, everything is allowed.
var rules = []rule{
	{name: "replaced", applies: situation.isReplaced, pauses: true},
	{name: "behind", applies: situation.isBehind, pauses: true},
	{name: "unread", applies: situation.isUnread, Permission: Permission{Reason: "the store has not been read"}},
	{name: "guest", applies: situation.isGuest},
	{name: "yielding", applies: situation.isYielding, Permission: Permission{Reason: "the backups belong to another copy of this cluster"}},
	{name: "split", applies: situation.isAnySplit, Permission: Permission{Write: true, Reason: "the cluster has two histories"}},
	{name: "not the owner", applies: situation.isNotOwned, Permission: Permission{Write: true}},
	{name: "taken", applies: situation.isTaken, Permission: Permission{Write: true, Reason: "a copy of this cluster has taken over"}},
	{name: "idle original", applies: situation.hasRecentOriginal, Permission: Permission{Write: true, Reason: recentCopy}},
	{name: "idle copy", applies: situation.hasRecentCopy, Permission: Permission{Write: true, Delete: Leftovers, Reason: recentCopy}},
}

const recentCopy = "a copy of this cluster has used the store within gc.delay"

func (s situation) isReplaced() bool {
	return s.isTaken() && (!s.witnessed || s.Successor.Cause == FailedOver)
}

func (s situation) isGuest() bool    { return s.guest }
func (s situation) isAnySplit() bool { return s.split }
func (s Store) isBehind() bool       { return slices.ContainsFunc(s.Branches, Branch.isAhead) }
func (s Store) isUnread() bool       { return !s.Read }
func (s Store) isSplit() bool        { return slices.ContainsFunc(s.Branches, Branch.HasChanges) }
func (s Store) isTaken() bool        { return s.Successor.Cause != "" }
func (s Store) isNotOwned() bool     { return s.Owner != Self && s.Role != Backups }

func (s Store) isYielding() bool {
	return slices.ContainsFunc(s.Branches, func(b Branch) bool {
		backedUp := b.HasChanges() && s.ForeignBackups != 0
		return b.hasPriority() && (b.Activity == Running || backedUp)
	})
}

func (s Store) hasRecentOriginal() bool {
	return slices.ContainsFunc(s.Branches, func(b Branch) bool { return b.Activity != Silent && b.Earlier })
}

func (s Store) hasRecentCopy() bool {
	return slices.ContainsFunc(s.Branches, func(b Branch) bool { return b.Activity != Silent })
}

// Decide returns what a cluster may do with each store, whether it must pause, and the advice for its operator.
func Decide(c Cluster, stores []Store) Decision { return decide(rules, c, stores) }

func decide(table []rule, c Cluster, stores []Store) Decision {
	owner := ownerOf(stores)
	d := Decision{Guest: c.isGuest(owner), Stores: map[string]Permission{}}
	stores = withoutAssumptions(stores)
	split := slices.ContainsFunc(stores, Store.isSplit)
	for _, s := range stores {
		row := firstMatch(table, situation{s, d.Guest, isWitnessed(s.Successor, stores), split})
		d.Stores[s.Name] = row.Permission
		switch {
		case row.pauses && (d.Pause == "" || compareAdvice(s, *d.Conflict) > 0):
			d.Pause, d.Conflict = s.cause(), &s
		case d.Pause != "", !s.isTaken() && !s.isSplit():
		case d.Conflict == nil || compareAdvice(s, *d.Conflict) > 0:
			d.Conflict = &s
		}
	}
	switch {
	case d.Pause != "":
		clear(d.Stores)
		if _, ours := d.Conflict.LastChanges(); ours.Index != 0 && !d.Conflict.isTaken() {
			_, advice := d.Conflict.describeSplit(Permission{})
			d.Advice = "the cluster has two histories, and the other has used " + d.Conflict.String() + ": " + advice
		}
	case d.Conflict == nil:
		d.Problem, d.Advice = c.describeRecovery(owner)
	case d.Conflict.isTaken():
		d.Problem, d.Advice = d.Conflict.describeTakeover()
	default:
		d.Problem, d.Advice = d.Conflict.describeSplit(d.Stores[d.Conflict.Name])
	}
	return d
}

func firstMatch(table []rule, s situation) rule {
	for _, row := range table {
		if row.applies(s) {
			return row
		}
	}
	return rule{Permission: Permission{Write: true, Delete: Layers}}
}

// withoutAssumptions removes the assumed branches that a copy's own description covers, because that copy has written those logs.
func withoutAssumptions(stores []Store) []Store {
	var until int64
	for _, s := range stores {
		for _, b := range s.Branches {
			until = max(until, b.Until)
		}
	}
	isCovered := func(b Branch) bool { return b.Assumed && b.Theirs.Time < until }
	stores = slices.Clone(stores)
	for i, s := range stores {
		stores[i].Branches = slices.DeleteFunc(slices.Clone(s.Branches), isCovered)
	}
	return stores
}

// isWitnessed reports whether the cluster saw a successor take any of its stores.
func isWitnessed(successor Successor, stores []Store) bool {
	return slices.ContainsFunc(stores, func(s Store) bool {
		return s.Successor.Witnessed && s.Successor.Cluster == successor.Cluster && s.Successor.Incarnation == successor.Incarnation
	})
}

// ownerOf returns Self if the cluster owns one of the stores that take its pushes, and otherwise the first known owner.
func ownerOf(stores []Store) (owner Owner) {
	for _, s := range stores {
		if s.Role.TakesPushes() && (owner == Unknown || s.Owner == Self) {
			owner = s.Owner
		}
	}
	return owner
}

func (c Cluster) isGuest(owner Owner) bool {
	if !c.Recovered || owner == Self {
		return false
	}
	return c.Paused || owner == Sibling || (owner == Unknown && !c.Recorded)
}

// compareAdvice is positive if the advice for a recovers more than that for b.
func compareAdvice(a, b Store) int {
	return cmp.Or(
		cmp.Compare(a.cause().Rank(), b.cause().Rank()),
		cmp.Compare(a.Successor.Incarnation, b.Successor.Incarnation),
		cmp.Compare(a.ForeignBackups, b.ForeignBackups))
}
