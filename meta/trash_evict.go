package meta

import (
	"bytes"
	"cmp"
	"encoding/binary"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// If a project's trash exceeds its quota, the former values of moved tags are evicted, oldest first. They are queued in
// rangeMoved. An entry whose image would stay in the trash anyway leaves the queue and keeps its claim. It is queued
// again when that changes.
//
// The images that garbage collection deleted are queued too, and their signatures and SBOMs behind them. No user deleted
// them, so they must not fill the trash until pushes are rejected. Those that no tag claims are evicted first, so that build
// output does not displace the images for a rollback.
//
// An entry that a freeze keeps leaves the queue until the freeze no longer keeps it. The project's limit is doubled meanwhile, so that
// such entries do not displace the newer ones.

// maxClaimsChecked limits the claims that evictable reads, because a tag may alternate between two images all day.
const maxClaimsChecked = 32

// evictFirstPrefix sorts before every log index.
var evictFirstPrefix = make([]byte, 8)

func movedKey(l Life, key []byte, v *metav1.FormerValue) []byte {
	queue := nameKey(nil, rangeMoved, ProjectOf(l.Repository))
	if v.GetEvictFirst() {
		queue = append(queue, evictFirstPrefix...)
	}
	return append(binary.BigEndian.AppendUint64(queue, v.GetEnded().GetIndex()), key...)
}

func endedByMove(v *metav1.FormerValue) bool { return v.GetEnding() == metav1.Ending_ENDING_MOVED }

// isQueueable reports whether a history entry belongs in the eviction queue.
func isQueueable(v *metav1.FormerValue) bool {
	return endedByMove(v) || v.GetEnding() == metav1.Ending_ENDING_COLLECTED
}

// evictable reports whether a manifest is in the trash only as a former value of moved tags, as a collected image, or as an
// attachment of an image that is neither live nor in the trash.
func (t trash) evictable(l Life, d Digest) bool {
	held := t.tx.held(l, d)
	if held == nil || t.tx.hasPrefix(append(l.key(rangeClaim, d), rangeHeld)) {
		return false
	}
	ok, checked := true, 0
	t.tx.claimants(l, d, func(v Value) bool {
		subject := cmp.Or(SubjectOfTag(v.Tag), Digest(held.GetManifest().GetSubject()))
		ok = endedByMove(v.FormerValue) || (isQueueable(v.FormerValue) && t.unrestorable(l, subject))
		checked++
		return ok && checked < maxClaimsChecked
	})
	return ok
}

// unrestorable reports whether a manifest is neither live nor in the trash.
func (t trash) unrestorable(l Life, d Digest) bool {
	return !t.tx.has(l.key(rangeHeld, d)) && (t.tx.life(l.Repository) != l || t.tx.manifest(l.Repository, d) == nil)
}

// queuedValue reads the history entry of a key in rangeMoved.
func (r *rows) queuedValue(key []byte) Value {
	_, position := cutName(key[1:])
	return r.formerValue(bytes.TrimPrefix(position, evictFirstPrefix)[8:])
}

// evict removes a history entry from the queue, and releases its claim if its manifest is evictable and no freeze keeps it.
func (t trash) evict(v Value) {
	key := movedKey(v.Life, v.Key, v.FormerValue)
	switch until := t.tx.trashFrozenUntil(v.Repository, v.GetEnded()); {
	case !t.evictable(v.Life, Digest(v.GetDigest())):
		t.tx.del(key)
	case until != 0:
		t.tx.del(key)
		t.tx.putEmpty(dueKey(until, key))
	default:
		t.release(v, metav1.Release_RELEASE_QUOTA)
	}
}

// requeue queues a history entry that a freeze has kept, unless its claim has ended.
func (t trash) requeue(key []byte) {
	if v := t.tx.queuedValue(key); v.Claims() {
		t.tx.putEmpty(movedKey(v.Life, v.Key, v.FormerValue))
	}
}

// enqueue queues the history entries of a manifest again if it has become evictable.
func (t trash) enqueue(l Life, d Digest) {
	if !t.evictable(l, d) {
		return
	}
	t.tx.claimants(l, d, func(v Value) bool {
		if isQueueable(v.FormerValue) {
			t.tx.putEmpty(movedKey(l, v.Key, v.FormerValue))
		}
		return true
	})
}
