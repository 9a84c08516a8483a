package meta

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeHistory  byte = 0x40 // name life, name tag, u64 ^index, u32 ^n -> FormerValue; a life is repository@ and 16 hex digits
	rangeClaim    byte = 0x41 // name life, digest, key -> nothing: the row of history or held index that keeps it
	rangeHeld     byte = 0x42 // name life, digest -> HeldManifest
	rangeHold     byte = 0x43 // digest blob, name life, digest -> nothing: which held manifest needs this blob
	rangeAttached byte = 0x44 // name life, digest subject, digest -> nothing: the held referrers of a subject
	rangeLife     byte = 0x45 // name life -> FormerLife
	rangeDue      byte = 0x46 // u64 deadline, key -> nothing: a chore
	rangeMoved    byte = 0x47 // name project, u64 index, key -> nothing: values of moved tags to evict, oldest first
	rangeDoomed   byte = 0x4f // name repository, digest -> Cause: a manifest that is still to follow a removal
)

// historyFeature declares the commands, key ranges and events of tag history and the trash.
var historyFeature = feature{
	commands: []commandSpec{
		command(versionOfHistory, mayPush, (*txn).restoreContent, changesRepository, checksQuota),
		command(versionOfHistory, adminOfRepository, (*txn).restoreRepository, changesRepository),
		command(versionOfHistory, adminOfRepository, withContents(trash.emptyTrash), changesRepository, allowedInProxy),
		command(versionOfHistory, nodesOnly, (*txn).tidy),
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
		{rangeDoomed, "doomed", restoreKeep},
	},
	actions: actionNames{metav1.Action_ACTION_EMPTY_TRASH: "trash.empty"},
}

// History has a row for each value of a tag that has ended. Within its window the value claims its manifest, which is then
// held if it leaves the repository (trash.go). After it the row stays, for as long as the repository does.
//
//	value ── moved, deleted ──► former, claims ── window, quota, emptied ──► former, released
//
// A manifest that is deleted without a tag has such a row too, under @ and its digest, and only while it claims.

// Life is a repository from its creation to its deletion. Whoever gets the name later has another.
type Life struct {
	Repository string
	// Created is a log index.
	Created uint64
}

// String is the life as a name in keys: those of one repository sort by age.
func (l Life) String() string { return string(l.appendTo(nil)) }

func (l Life) appendTo(k []byte) []byte {
	var created [8]byte
	binary.BigEndian.PutUint64(created[:], l.Created)
	return hex.AppendEncode(append(append(k, l.Repository...), '@'), created[:])
}

// cutLife splits a life off the rest of a key.
func cutLife(k []byte) (l Life, rest []byte) {
	name, rest := cutName(k)
	if at := strings.LastIndexByte(name, '@'); at >= 0 {
		l.Repository = name[:at]
		l.Created, _ = strconv.ParseUint(name[at+1:], 16, 64) // written by String
	}
	return l, rest
}

// key is that of a row of the life, by digest; without one, the prefix of such rows.
func (l Life) key(r byte, d Digest) []byte {
	const frame = 1 + 1 + 16 + 1
	k := l.appendTo(oneRow(make([]byte, 0, frame+len(l.Repository)+len(d)), r))
	return append(append(k, 0), d...)
}

// life is the present one of a repository.
func (r *rows) life(repository string) Life {
	return Life{repository, r.repository(repository).GetCreated().GetIndex()}
}

// remembers says whether the cluster's version has history, and all that came with it.
func (t *change) remembers() bool { return t.system.GetVersion() >= versionOfHistory }

// now is what deadlines are compared with.
func (t *change) now() int64 { return t.clock - t.system.GetSkipped() }

// Window is for how many nanoseconds a value of a tag that ends now is held. Without a tag it is the longest window of the
// repository. That is also the one of signatures, which must outlast whatever they sign.
func Window(system *metav1.System, repository, tag string) (keep int64) {
	if system.GetVersion() < versionOfHistory {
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

// valueOf is what a tag names now, in the shape of history.
func (r *rows) valueOf(repository string, row *metav1.Tag) *metav1.FormerValue {
	m := r.manifest(repository, Digest(row.GetDigest()))
	return &metav1.FormerValue{
		Digest: row.GetDigest(), MediaType: m.GetMediaType(), Size: m.GetSize(),
		Since: cmp.Or(row.GetSince(), row.GetPushed()), Restored: row.GetRestored(), PushTime: row.GetPushTime(),
	}
}

// nextValue is the row of a tag that is written, and ends the value that it replaces.
func (t trash) nextValue(repository, tag string, old *metav1.Tag, d Digest) *metav1.Tag {
	row := &metav1.Tag{Digest: d.Bytes(), Revision: t.index, Pushed: t.stamp(), Restored: t.restoring, Provenance: t.provenance(old)}
	switch {
	case old == nil || !t.remembers():
	case Digest(old.GetDigest()) == d:
		row.Since = cmp.Or(old.GetSince(), old.GetPushed())
	default:
		t.end(t.life(repository), tag, t.valueOf(repository, old), metav1.Ending_ENDING_MOVED)
	}
	return row
}

// endTag ends the value of a tag that is about to be removed.
func (t trash) endTag(repository, tag string) {
	if t.remembers() {
		t.end(t.life(repository), tag, t.valueOf(repository, t.tag(repository, tag)), t.cause.GetEnding())
	}
}

// end writes a row of history, newest first. Without a tag it is about a manifest.
func (t trash) end(l Life, tag string, v *metav1.FormerValue, how metav1.Ending) {
	t.endFor(l, tag, v, how, Window(t.system, l.Repository, tag))
}

// endFor is end with a window of keep nanoseconds.
func (t trash) endFor(l Life, tag string, v *metav1.FormerValue, how metav1.Ending, keep int64) {
	d := Digest(v.GetDigest())
	v.Ended, v.Ending, v.Run, v.Rule, v.Until = t.stamp(), how, t.cause.GetRun(), t.cause.GetRule(), t.now()+keep
	if how == metav1.Ending_ENDING_WITH_REPOSITORY { // it comes back as it was, or not at all
		v.Until = t.formerLife(l).GetUntil()
		keep = max(0, v.GetUntil()-t.now())
	}
	key := historyKey(l, cmp.Or(tag, "@"+d.String()), t.index, t.events)
	switch {
	case t.cause.GetForEver():
		v.Release = metav1.Release_RELEASE_EMPTIED
	case keep == 0:
		v.Release = metav1.Release_RELEASE_WINDOW
	default:
		for _, k := range rowsOfClaim(l, key, v) {
			t.mark(k)
		}
	}
	if tag != "" || claims(v) {
		t.put(key, v)
	}
}

func historyKey(l Life, name string, index uint64, n uint32) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(addName(l.key(rangeHistory, ""), name), ^index), ^n)
}

func claims(v *metav1.FormerValue) bool {
	return v.GetEnded() != nil && v.GetRelease() == metav1.Release_RELEASE_UNSPECIFIED
}

// rowsOfClaim are the keys that go with the claim of the value at key.
func rowsOfClaim(l Life, key []byte, v *metav1.FormerValue) [][]byte {
	keys := [][]byte{append(l.key(rangeClaim, Digest(v.GetDigest())), key...), dueKey(v.GetUntil(), key)}
	if queued(v) {
		keys = append(keys, movedKey(l, key, v))
	}
	return keys
}

// formerValue reads the row of history at key; it has no FormerValue if there is none.
func (r *rows) formerValue(key []byte) Value {
	v := valueAt(key)
	if !r.read(bytes.Clone(key), v.FormerValue) {
		v.FormerValue = nil
	}
	return v
}

// lastValues reads the last maxStep values of a tag that have ended, newest first.
func (r *rows) lastValues(l Life, tag string) (values []Value) {
	r.scan(addName(l.key(rangeHistory, ""), tag), nil, func(k, _ []byte) bool {
		values = append(values, r.formerValue(k))
		return len(values) < maxStep
	})
	return values
}

// valueAt is what the key of a row of history says.
func valueAt(key []byte) Value {
	l, rest := cutLife(key[1:])
	tag, _ := cutName(rest)
	if strings.HasPrefix(tag, "@") {
		tag = ""
	}
	return Value{Life: l, Tag: tag, Key: bytes.Clone(key), FormerValue: &metav1.FormerValue{}}
}

// release ends the claim of a value, if it has one.
func (t trash) release(v Value, why metav1.Release) {
	if !claims(v.FormerValue) {
		return
	}
	for _, k := range rowsOfClaim(v.Life, v.Key, v.FormerValue) {
		t.del(k)
	}
	if v.Release = why; v.Tag == "" {
		t.buf.del(v.Key)
	} else {
		t.put(bytes.Clone(v.Key), v.FormerValue)
	}
	if t.unclaimed(v.Life, Digest(v.GetDigest())); !moved(v.FormerValue) {
		t.enqueue(v.Life, Digest(v.GetDigest()))
	}
}

func (t trash) emptyTrash(c *metav1.EmptyTrash) (*metav1.Result, error) {
	if err := bounded("values", len(c.GetValues())); err != nil {
		return nil, err
	}
	var n int64
	for _, key := range c.GetValues() {
		if len(key) == 0 || key[0] != rangeHistory || valueAt(key).Repository != c.GetRepository() {
			return nil, invalid(metav1.Noun_NOUN_TAG, "values: one is not of repository %s", clip(c.GetRepository()))
		}
		if v := t.formerValue(key); claims(v.FormerValue) {
			t.release(v, metav1.Release_RELEASE_EMPTIED)
			t.event(&metav1.Event{Action: metav1.Action_ACTION_EMPTY_TRASH, Repository: v.Repository, Tag: v.Tag, Before: v.GetDigest()})
			n++
		}
	}
	return counted(n, false), nil
}

func (r *rows) formerLife(l Life) *metav1.FormerLife {
	row := &metav1.FormerLife{}
	if !r.read(l.key(rangeLife, ""), row) {
		return nil
	}
	return row
}

// endLife notes that a repository is being deleted. The first step counts. Giving up a restore keeps that moment, and begins
// the window anew.
func (t trash) endLife(repository string, row *metav1.Repository) {
	l := Life{repository, row.GetCreated().GetIndex()}
	former := t.formerLife(l)
	if !t.remembers() || former != nil && !row.GetRestoring() {
		return
	}
	former = cmp.Or(former, &metav1.FormerLife{Created: row.GetCreated(), Deleted: t.stamp(), Policy: t.rules.Policy().GetRevision()})
	former.Until = t.now() + Window(t.system, repository, "")
	t.put(l.key(rangeLife, ""), former)
	t.mark(dueKey(former.GetUntil(), l.key(rangeLife, "")))
}

// forgetLife removes some of the history of a deleted repository, once it holds nothing, and answers the work done.
func (t trash) forgetLife(l Life) (work int) {
	if row := t.formerLife(l); row == nil || t.now() < row.GetUntil() {
		return 0 // restored since
	}
	if t.life(l.Repository) == l || t.any(l.key(rangeClaim, "")) {
		t.mark(dueKey(t.now()+units.Hour, l.key(rangeLife, "")))
		return 0
	}
	t.scan(l.key(rangeHistory, ""), nil, func(k, _ []byte) bool {
		t.buf.del(k)
		work++
		return work < choreStep
	})
	if work == choreStep {
		t.soon(l.key(rangeLife, ""))
	} else {
		t.del(l.key(rangeLife, ""))
	}
	return work
}
