package meta

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A command is applied in three layers. Each has the one before it, and none knows those that come after it:
//
//	change     the rows as the command sees them, what it writes, and who asked when
//	contents   what repositories hold: counters, links to blobs, storage keys, which must agree with each other
//	txn        the rules of blobs, manifests, tags and repositories, which change all of that together
//
// The rules of other nouns are types of their own, on the layer that they need: locks, backups, origins, accounts and the
// cluster itself on change; uploads, trash, quotas and the cycles of garbage collection on contents; runs of retention on txn.

// change is what one command reads and writes: it reads through its own writes, which are
// kept or dropped as a whole (META-3).
type change struct {
	rows
	buf overlay
	// index, clock and wall are those of the log entry.
	index       uint64
	clock, wall int64
	env         *metav1.Envelope
	// system is the row about the cluster as this command sees it; never changed in place.
	system *metav1.System
	// rules are the policy as this command sees it, rights what they allow its actor.
	rules  *policy.Rules
	rights policy.Rights
	// verdicts is the policy of gates, nil until one was set; never changed in place.
	verdicts *metav1.VerdictPolicy
	// events is how many events the log entry has written so far.
	events uint32
	errand
}

// errand is what the rules of one command tell each other.
type errand struct {
	// cause is why values end now, restoring that those which begin are no pushes.
	cause     *metav1.Cause
	restoring bool
	// restoredFrom is the deleted repository that a restore copies from. It is zero for a restore within one repository.
	restoredFrom Life
	// promotedFrom is the source of a promotion.
	promotedFrom string
	// adoptedFrom is the store of an adoption.
	adoptedFrom string
	// tagless is the manifest that somebody deletes while it has no tag.
	tagless Digest
	// moves are those of tags that have a gate.
	moves []move
	// chores are still to do, and work is what those before them made.
	chores []chore
	work   int
}

// purpose is what events of tags and manifests say of it. These words are part of the state.
func (e errand) purpose() string {
	switch {
	case e.restoring:
		return "restore"
	case e.promotedFrom != "":
		return "promoted from " + e.promotedFrom
	case e.adoptedFrom != "":
		return "adopted from " + e.adoptedFrom
	case e.cause.GetForEver():
		return "for ever"
	case e.cause.GetRun() > 0:
		return fmt.Sprintf("retention run %d rule %s", e.cause.GetRun(), e.cause.GetRule())
	}
	return ""
}

// contents keeps what repositories hold in step: a link that is drawn is counted, a key that is left is condemned.
type contents struct{ change }

// txn is one command being applied.
type txn struct{ contents }

// encoding makes equal rows equal bytes on every node.
var encoding = proto.MarshalOptions{Deterministic: true}

func (t *change) put(key []byte, row proto.Message) {
	value, err := encoding.Marshal(row)
	if err != nil {
		// Only a string that is not UTF-8 does this, which decoding a command refuses.
		panic(fmt.Sprintf("encode row %x: %v", key, err))
	}
	t.key = key
	t.buf.set(key, value)
}

// mark puts a row that is nothing but its key.
func (t *change) mark(key []byte) {
	t.key = key
	t.buf.set(key, nil)
}

func (t *change) del(key []byte) {
	t.key = key
	t.buf.del(key)
}

// reset drops what the command did.
func (t *change) reset(g *group) {
	clear(t.buf.writes)
	t.events = g.events
	t.system, t.rules, t.verdicts = g.system, g.rules, g.verdicts
}

func (t *change) settings() *metav1.Settings { return t.system.GetSettings() }

// stamp says when and by whom this command is.
func (t *change) stamp() *metav1.Stamp {
	return &metav1.Stamp{Index: t.index, ClusterTime: t.clock, WallTime: t.wall, Actor: t.env.GetActor().GetName()}
}
