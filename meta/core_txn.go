package meta

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A command is applied through three layers. Each embeds the previous one and does not know the later ones:
//
//	change     the rows as the command sees them, its writes, and its actor and time
//	contents   counters, blob links and storage keys, which must stay consistent with each other
//	txn        the handlers for blobs, manifests, tags and repositories, which change all of these together
//
// Other features have their own types, which wrap the layer that they need. For example, locks, backups, origins,
// accounts and cluster wrap change; uploads, trash, quotas and cycles wrap contents; runs wraps txn. They hold the layer
// in the field tx. Embedding it would make the compiler generate about 600 forwarding methods for each type.

// change gives one command access to the rows. Reads see the command's own writes, which are kept or discarded as a whole
// (META-3).
type change struct {
	rows
	buf writeBuffer
	// index, clock and wall are the index, cluster time and wall time of the log entry.
	index       uint64
	clock, wall int64
	env         *metav1.Envelope
	// system is the cluster's row as this command sees it. It is never modified in place.
	system *metav1.System
	// rules is the access policy as this command sees it, and rights are the actor's permissions under it.
	rules  *policy.Rules
	rights policy.Rights
	// verdicts is the registry-wide admission policy, or nil if none was set. It is never modified in place.
	verdicts *metav1.VerdictPolicy
	// changed is the log index that the command makes a client change, or 0.
	changed uint64
	// revokesAccess is true if the command may have revoked access.
	revokesAccess bool
	// events counts the events that the log entry has written so far.
	events uint32
	// dryRun is true if the command is only tried in a View.
	dryRun bool
	// shared is nil except during a step of ChangeObjects.
	shared *sharedRow
	commandState
}

// commandState is the state that the steps of one command share. It is reset for each command.
type commandState struct {
	// cause is recorded in the history for what the command deletes. restoring means that the tags it sets are restored,
	// not pushed.
	cause     *metav1.Cause
	restoring bool
	// restoredFrom is the deleted repository that a restore copies from. It is zero for a restore within one repository.
	restoredFrom Life
	// promotedFrom is the source repository of a promotion.
	promotedFrom string
	// adoptedFrom is the store of an in-place import.
	adoptedFrom string
	// deletedUntagged is the manifest that a user is deleting, if it has no tag.
	deletedUntagged Digest
	// added are the manifests that are new in their repositories.
	added []ImageRef
	// moves are the tag moves to which admission rules apply.
	moves []tagMove
	// policy caches the admission policy of policyRepository.
	policy           *metav1.VerdictPolicy
	policyRepository string
	// tasks are the pending cleanup tasks, and work is the cost of those already run.
	tasks []cleanupTask
	work  int
}

// The subjects of content events, or their prefixes. They are stored, so they must not change.
const (
	subjectRestore   = "restore"
	subjectPromoted  = "promoted from "
	subjectAdopted   = "adopted from "
	subjectForEver   = "for ever"
	subjectRetention = "retention run "
)

// eventSubject returns the default subject of the command's events.
func (s commandState) eventSubject() string {
	switch {
	case s.restoring:
		return subjectRestore
	case s.promotedFrom != "":
		return subjectPromoted + s.promotedFrom
	case s.adoptedFrom != "":
		return subjectAdopted + s.adoptedFrom
	case s.cause.GetForEver():
		return subjectForEver
	case s.cause.GetRun() > 0:
		return fmt.Sprintf("%s%d rule %s", subjectRetention, s.cause.GetRun(), s.cause.GetRule())
	}
	return ""
}

// contents keeps the content of repositories consistent: it counts each new link, and marks each released storage key for
// deletion.
type contents struct{ change }

// txn is the transaction in which one command is applied.
type txn struct{ contents }

// encoding marshals equal rows to equal bytes on every node.
var encoding = proto.MarshalOptions{Deterministic: true}

func (t *change) put(key []byte, row proto.Message) {
	value, err := encoding.Marshal(row)
	if err != nil {
		// Marshal fails only for a string that is not UTF-8, and decoding the command has already rejected those.
		panic(fmt.Sprintf("encode row %x: %v", key, err))
	}
	t.key = key
	t.buf.set(key, value)
}

// putEmpty writes a row with an empty value.
func (t *change) putEmpty(key []byte) {
	t.key = key
	t.buf.set(key, nil)
}

func (t *change) del(key []byte) {
	t.key = key
	t.buf.del(key)
}

// reset discards the command's changes.
func (t *change) reset(b *applyBatch) {
	t.changed, t.revokesAccess = 0, false
	t.buf.reset()
	t.events, t.decoder = b.events, b.decoder()
	t.system, t.rules, t.verdicts = b.system, b.rules, b.verdicts
}

func (t *change) settings() *metav1.Settings { return t.system.GetSettings() }

// stamp returns the index, time and actor of the command.
func (t *change) stamp() *metav1.Stamp {
	return &metav1.Stamp{Index: t.index, ClusterTime: t.clock, WallTime: t.wall, Actor: t.env.GetActor().GetName()}
}
