package meta

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeHistory         byte = 0x40 // name life, name tag, u64 ^index, u32 ^n -> FormerValue; a life is repository@ and 16 hex digits
	rangeClaim           byte = 0x41 // name life, digest, key -> nothing: the history entry or trashed index that claims the digest
	rangeHeld            byte = 0x42 // name life, digest -> HeldManifest
	rangeHold            byte = 0x43 // digest blob, name life, digest -> nothing: a manifest in the trash needs the blob
	rangeAttached        byte = 0x44 // name life, digest subject, digest -> nothing: the trashed referrers of a subject
	rangeLife            byte = 0x45 // name life -> FormerLife
	rangeDue             byte = 0x46 // u64 deadline, key -> nothing: a cleanup task
	rangeMoved           byte = 0x47 // name project, u64 0 if evict_first, u64 index, key -> nothing: the eviction queue
	rangePendingDeletion byte = 0x4f // name repository, digest -> Cause: a manifest whose deletion is postponed
	rangeFormerTag       byte = 0x51 // name life, digest, the rest of a tag's key in rangeHistory -> nothing
)

// historyFeature declares the commands, key ranges and events of tag history and the trash.
var historyFeature = feature{
	commands: []commandSpec{
		command(version6, mayPush, (*txn).restoreContent, changesRepository, checksQuota),
		command(version6, adminOfRepository, (*txn).restoreRepository, changesRepository),
		command(version6, adminOfRepository, withContents(trash.emptyTrash), changesRepository, allowedInProxy),
		command(version6, nodesOnly, (*txn).tidy),
	},
	ranges: []keyRange{
		{rangeHistory, "history", restoreKeep},
		{rangeClaim, "claim", restoreKeep},
		{rangeHeld, "held", restoreKeep},
		{rangeHold, "hold", restoreKeep},
		{rangeAttached, "attached", restoreKeep},
		{rangeLife, "life", restoreKeep},
		{rangeDue, "due", restoreKeep},
		{rangeMoved, "moved", restoreKeep},
		{rangePendingDeletion, "doomed", restoreKeep},
		{rangeFormerTag, "former tag", restoreKeep},
	},
	actions: actionNames{metav1.Action_ACTION_EMPTY_TRASH: "trash.empty"},
}

// Tag history has an entry for each former value of a tag. During its trash window, the entry claims its manifest: if the
// manifest is deleted from the repository, it is kept in the trash (trash.go). After the window the entry remains,
// without a claim, until it expires (trash_history_expiry.go) or the repository is deleted.
//
//	current value ── moved, deleted ──► entry with a claim ── window ends, quota, emptied ──► released entry
//
// A manifest that is deleted without a tag also gets an entry, named @ and its digest, which is deleted when it is
// released.

// Life identifies a repository from its creation to its deletion. A later repository with the same name has a different
// Life.
type Life struct {
	Repository string
	// Created is the log index at which the repository was created.
	Created uint64
}

// String returns the form that is used in keys. The lives of one name sort by age.
func (l Life) String() string { return string(l.appendTo(nil)) }

func (l Life) appendTo(k []byte) []byte {
	var created [8]byte
	binary.BigEndian.PutUint64(created[:], l.Created)
	return hex.AppendEncode(append(append(k, l.Repository...), '@'), created[:])
}

// cutLife splits a Life off the front of a key.
func cutLife(k []byte) (l Life, rest []byte) {
	name, rest := cutName(k)
	if at := strings.LastIndexByte(name, '@'); at >= 0 {
		l.Repository = name[:at]
		l.Created, _ = strconv.ParseUint(name[at+1:], 16, 64) // written by String
	}
	return l, rest
}

// key returns the key of the Life's row for a digest in range r, or the prefix of such rows if d is empty.
func (l Life) key(r byte, d Digest) []byte {
	const frame = 1 + 1 + 16 + 1
	k := l.appendTo(prefixKey(make([]byte, 0, frame+len(l.Repository)+len(d)), r))
	return append(append(k, 0), d...)
}

// life returns the current Life of a repository.
func (r *rows) life(repository string) Life {
	return Life{repository, r.repository(repository).GetCreated().GetIndex()}
}

// hasHistory reports whether the cluster version supports tag history, the trash, retention, quotas and pins.
func (t *change) hasHistory() bool { return t.system.GetVersion() >= version6 }

// now returns the time against which deadlines are compared: cluster time without the jumps made by restores.
func (t *change) now() int64 { return t.clock - t.system.GetSkipped() }

// Window returns the trash window of a tag in nanoseconds: how long a value that ends now stays restorable. For an empty
// tag it returns the longest window of the repository. Fallback tags also get the longest window, because signatures must
// outlast the images that they sign.
func Window(system *metav1.System, repository, tag string) (keep int64) {
	if system.GetVersion() < version6 {
		return 0
	}
	settings := system.GetSettings().GetTrash()
	for _, w := range settings.GetWindows() {
		switch {
		case !policy.Covers([]string{w.GetRepositories()}, repository):
		case w.GetTags() == "" || w.GetTags() == policy.AllTags:
			return max(keep, w.GetKeep())
		case tag == "" || SubjectOfTag(tag) != "":
			keep = max(keep, w.GetKeep())
		case policy.MatchesTag([]string{w.GetTags()}, tag):
			return w.GetKeep()
		}
	}
	if settings.GetIsDefault() && !system.GetFoundedWithTrash() {
		return keep
	}
	return max(keep, settings.GetKeep())
}

// valueOf converts the current row of a tag to a history entry.
func (r *rows) valueOf(repository string, row *metav1.Tag) *metav1.FormerValue {
	m := r.manifest(repository, Digest(row.GetDigest()))
	return &metav1.FormerValue{
		Digest: row.GetDigest(), MediaType: m.GetMediaType(), Size: m.GetSize(),
		Since: cmp.Or(row.GetSince(), row.GetPushed()), Restored: row.GetRestored(), PushTime: row.GetPushTime(),
	}
}

// nextValue returns the new row of a tag that is set to d, and adds the value that it replaces to the history.
func (t trash) nextValue(repository, tag string, old *metav1.Tag, d Digest) *metav1.Tag {
	row := &metav1.Tag{
		Digest: d.Bytes(), Revision: t.tx.index, Pushed: t.tx.stamp(), Restored: t.tx.restoring, Provenance: t.tx.provenance(old),
	}
	switch {
	case old == nil || !t.tx.hasHistory():
	case Digest(old.GetDigest()) == d:
		row.Since = cmp.Or(old.GetSince(), old.GetPushed())
	default:
		t.addEntry(t.tx.life(repository), tag, t.tx.valueOf(repository, old), metav1.Ending_ENDING_MOVED)
	}
	return row
}

// endTag adds the value of a tag that is about to be deleted to the history.
func (t trash) endTag(repository, tag string) {
	if t.tx.hasHistory() {
		t.addEntry(t.tx.life(repository), tag, t.tx.valueOf(repository, t.tx.tag(repository, tag)), t.tx.cause.GetEnding())
	}
}

// addEntry writes a history entry. Entries sort newest first. If tag is empty, the entry is for an untagged manifest.
func (t trash) addEntry(l Life, tag string, v *metav1.FormerValue, ending metav1.Ending) {
	keep := Window(t.tx.system, l.Repository, tag)
	if t.tx.adoptedFrom != "" && ending != metav1.Ending_ENDING_MOVED && t.tx.system.GetVersion() >= version12 {
		keep = max(keep, AdoptedStay) // An import cannot know whether clients need the tag that it deletes.
	}
	t.addEntryFor(l, tag, v, ending, keep)
}

// addEntryFor is like addEntry, with a trash window of keep nanoseconds.
func (t trash) addEntryFor(l Life, tag string, v *metav1.FormerValue, ending metav1.Ending, keep int64) {
	d := Digest(v.GetDigest())
	v.Ended, v.Ending, v.Run, v.Rule, v.Until = t.tx.stamp(), ending, t.tx.cause.GetRun(), t.tx.cause.GetRule(), t.tx.now()+keep
	if ending == metav1.Ending_ENDING_WITH_REPOSITORY { // a repository is restored completely or not at all
		v.Until = t.tx.formerLife(l).GetUntil()
		keep = max(0, v.GetUntil()-t.tx.now())
	}
	key := historyKey(l, cmp.Or(tag, "@"+d.String()), t.tx.index, t.tx.events)
	switch {
	case t.tx.cause.GetForEver():
		v.Release = metav1.Release_RELEASE_EMPTIED
	case keep == 0:
		v.Release = metav1.Release_RELEASE_WINDOW
	default:
		for _, k := range claimKeys(l, key, v) {
			t.tx.putEmpty(k)
		}
	}
	if tag != "" || hasClaim(v) {
		t.tx.putEntry(key, v)
	}
}

func historyKey(l Life, name string, index uint64, n uint32) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(addName(l.key(rangeHistory, ""), name), ^index), ^n)
}

func hasClaim(v *metav1.FormerValue) bool {
	return v.GetEnded() != nil && v.GetRelease() == metav1.Release_RELEASE_UNSPECIFIED
}

// claimKeys returns the keys of the rows that exist while the history entry at key has a claim.
func claimKeys(l Life, key []byte, v *metav1.FormerValue) [][]byte {
	keys := [][]byte{append(l.key(rangeClaim, Digest(v.GetDigest())), key...), dueKey(v.GetUntil(), key)}
	if isQueueable(v) {
		keys = append(keys, movedKey(l, key, v))
	}
	return keys
}

// formerValue reads the history entry at key. The result's FormerValue is nil if there is none.
func (r *rows) formerValue(key []byte) Value {
	v := valueAt(key)
	if !r.read(bytes.Clone(key), v.FormerValue) {
		v.FormerValue = nil
	}
	return v
}

// lastValues returns the last maxStep history entries of a tag, newest first.
func (r *rows) lastValues(l Life, tag string) (values []Value) {
	r.scan(addName(l.key(rangeHistory, ""), tag), nil, func(k, _ []byte) bool {
		values = append(values, r.formerValue(k))
		return len(values) < maxStep
	})
	return values
}

// valueAt returns a Value with the fields that the key of a history entry encodes.
func valueAt(key []byte) Value {
	l, rest := cutLife(key[1:])
	tag, _ := cutName(rest)
	if strings.HasPrefix(tag, "@") {
		tag = ""
	}
	return Value{Life: l, Tag: tag, Key: bytes.Clone(key), FormerValue: &metav1.FormerValue{}}
}

// endWindow releases a history entry whose trash window has ended, unless a freeze extends the window.
func (t trash) endWindow(v Value) {
	tag := v.Tag
	if v.GetEnding() == metav1.Ending_ENDING_WITH_REPOSITORY { // it has the window of the repository
		tag = ""
	}
	until := t.tx.windowFrozenUntil(v.Repository, tag, v.GetEnded())
	if until == 0 || !v.Claims() {
		t.release(v, metav1.Release_RELEASE_WINDOW)
		return
	}
	v.Until = until
	t.tx.put(bytes.Clone(v.Key), v.FormerValue)
	t.tx.putEmpty(dueKey(until, v.Key))
}

// release ends the claim of a history entry, if it has one.
func (t trash) release(v Value, reason metav1.Release) {
	if !hasClaim(v.FormerValue) {
		return
	}
	for _, k := range claimKeys(v.Life, v.Key, v.FormerValue) {
		t.tx.del(k)
	}
	v.Release = reason
	if v.Tag == "" {
		t.tx.buf.del(v.Key)
	} else {
		t.tx.put(bytes.Clone(v.Key), v.FormerValue)
	}
	t.claimEnded(v.Life, Digest(v.GetDigest()))
	if !endedByMove(v.FormerValue) {
		t.enqueue(v.Life, Digest(v.GetDigest()))
	}
}

func (t trash) emptyTrash(c *metav1.EmptyTrash) (*metav1.Result, error) {
	if err := checkLength("values", len(c.GetValues())); err != nil {
		return nil, err
	}
	var n int64
	var lives []Life
	for _, key := range c.GetValues() {
		if len(key) == 0 || key[0] != rangeHistory || valueAt(key).Repository != c.GetRepository() {
			return nil, invalid(metav1.Noun_NOUN_TAG, "values: one is not of repository %s", clip(c.GetRepository()))
		}
		if v := t.tx.formerValue(key); hasClaim(v.FormerValue) {
			t.release(v, metav1.Release_RELEASE_EMPTIED)
			t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_EMPTY_TRASH, Repository: v.Repository, Tag: v.Tag, Before: v.GetDigest()})
			n, lives = n+1, append(lives, v.Life)
		}
	}
	for _, l := range slices.Compact(lives) {
		t.tx.dropDescriptionIfEmptied(l)
	}
	return countResult(n, false), nil
}

func (r *rows) formerLife(l Life) *metav1.FormerLife {
	row := &metav1.FormerLife{}
	if !r.read(l.key(rangeLife, ""), row) {
		return nil
	}
	return row
}

// endLife records that a repository is being deleted. Only the first step of a deletion has an effect. Deleting a
// repository during its restore keeps the original deletion time and restarts the trash window.
func (t trash) endLife(repository string, row *metav1.Repository) {
	l := Life{repository, row.GetCreated().GetIndex()}
	former := t.tx.formerLife(l)
	if !t.tx.hasHistory() || (former != nil && !row.GetRestoring()) {
		return
	}
	former = cmp.Or(former, &metav1.FormerLife{Created: row.GetCreated(), Deleted: t.tx.stamp(), Policy: t.tx.rules.Policy().GetRevision()})
	former.Until = t.tx.now() + Window(t.tx.system, repository, "")
	t.putFormerLife(l, former)
}

func (t trash) putFormerLife(l Life, row *metav1.FormerLife) {
	t.tx.put(l.key(rangeLife, ""), row)
	t.tx.putEmpty(dueKey(row.GetUntil(), l.key(rangeLife, "")))
}

// purgeLife deletes a batch of a deleted repository's history once its trash is empty, and returns the work done.
func (t trash) purgeLife(l Life) (work int) {
	row := t.tx.formerLife(l)
	if row == nil || t.tx.now() < row.GetUntil() {
		return 0 // the repository was restored in the meantime
	}
	if until := t.tx.windowFrozenUntil(l.Repository, "", row.GetDeleted()); until != 0 {
		row.Until = until
		t.putFormerLife(l, row)
		return 0
	}
	if t.tx.life(l.Repository) == l || t.tx.hasPrefix(l.key(rangeClaim, "")) {
		t.tx.putEmpty(dueKey(t.tx.now()+units.Hour, l.key(rangeLife, "")))
		return 0
	}
	t.tx.scan(l.key(rangeHistory, ""), nil, func(k, _ []byte) bool {
		t.tx.deleteEntry(k)
		work++
		return work < cleanupStep
	})
	if work == cleanupStep {
		t.tx.scheduleCleanup(l.key(rangeLife, ""))
	} else {
		t.tx.del(l.key(rangeLife, ""))
		t.tx.dropDescription(l)
	}
	return work
}
