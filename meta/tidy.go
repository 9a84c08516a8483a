package meta

import (
	"bytes"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A chore is a row that must be looked at again; its range says what for. A command does the chores that it causes, up to a
// bound. The others, and those with a deadline, wait in the range due for the command Tidy.
//
//	history    its window is over
//	held       it lost a claim, perhaps the last
//	manifest   retention, or a deletion of a whole image or for ever, took its tag, index or subject
//	doomed     the same, for one that had to wait
//	meter      the grace is over in which it forgave bytes
//	life       the window of a deleted repository is over
//	repository its deletion was cut
//	pin        it has ended
//	freeze     one of the row may have ended
//	seen       its store was given up
//	report     its image has left the last repository
type chore struct {
	key   []byte
	cause *metav1.Cause
}

// choreStep bounds the manifests, links and rows that the chores of one command change; one manifest goes whole.
const choreStep = 200

func dueKey(deadline int64, key []byte) []byte {
	return append(indexKey(nil, rangeDue, uint64(deadline)), key...)
}

// soon gives the command a chore.
func (t *change) soon(key []byte) { t.chores = append(t.chores, chore{key, t.cause}) }

// doChores leaves none to the command.
func (t *txn) doChores() {
	for ; len(t.chores) > 0; t.chores = t.chores[1:] {
		if c := t.chores[0]; t.work < choreStep {
			work := t.do(c) // which adds to t.work too, and Go leaves the order within one statement open (META-1)
			t.work += 1 + work
		} else {
			t.postpone(c, 0)
		}
	}
}

// postpone leaves a chore to Tidy. A manifest waits with a row, which a push or a restore of it takes away.
func (t *change) postpone(c chore, deadline int64) {
	if c.key[0] == rangeManifest {
		c.key = append(oneRow(nil, rangeDoomed), c.key[1:]...)
		t.put(bytes.Clone(c.key), c.cause)
	}
	t.mark(dueKey(deadline, c.key))
}

// do answers the work that a chore made.
func (t *txn) do(c chore) (work int) {
	l, rest := cutLife(c.key[1:])
	name, _ := cutName(c.key[1:])
	switch t.cause = c.cause; c.key[0] {
	case rangeHistory:
		t.trash().release(t.formerValue(c.key), metav1.Release_RELEASE_WINDOW)
	case rangeHeld:
		if !t.any(l.key(rangeClaim, Digest(rest))) {
			return t.trash().unhold(l, Digest(rest))
		}
	case rangeManifest:
		return t.discard(name, Digest(rest))
	case rangeDoomed:
		if t.cause = new(metav1.Cause); t.read(bytes.Clone(c.key), t.cause) {
			t.buf.del(c.key)
			return t.discard(name, Digest(rest))
		}
	case rangeMeter:
		quotas{&t.contents}.putMeter(name, t.meterAt(name, t.system, t.clock))
	case rangeLife:
		return t.trash().forgetLife(l)
	case rangeRepository:
		return t.goOnDeleting(name)
	case rangeFreeze:
		t.expireFreezes(name)
	case rangeSeen:
		return t.forgetSeen(name)
	case rangeReport:
		return reports{&t.change}.forget(Digest(c.key[1:]))
	case rangePin:
		t.buf.del(c.key)
	}
	return 0
}

// doom has a manifest follow what the command has removed.
func (t *txn) doom(repository string, d Digest) {
	t.soon(inRepository(nil, rangeManifest, repository, d))
}

// keeper says for people what keeps a manifest that is there from following a removal; empty if nothing does.
func (r *rows) keeper(repository string, d Digest, row *metav1.Manifest, now int64) string {
	if tags := r.tagsOf(repository, d, 1); len(tags) > 0 {
		return "tag " + tags[0] + " names it"
	}
	if above := r.parents(repository, d, 1); len(above) > 0 {
		return "index " + above[0].String() + " names it"
	}
	switch subject := Digest(row.GetSubject()); {
	case subject != "" && r.manifest(repository, subject) != nil:
		return "it is attached to " + subject.String()
	case r.followed(repository, d, 1):
		return "a tagged manifest is attached to it"
	case pins{r, repository, now}.keep(false, d) != nil:
		return "it is pinned"
	}
	return ""
}

// discard removes a doomed manifest unless something keeps it. Where indexes may be sparse, it waits for its grace (GC-8) unless
// it is to go for ever: a push that counts on it would be accepted without it.
func (t *txn) discard(repository string, d Digest) (work int) {
	row := t.manifest(repository, d)
	if row == nil || t.repository(repository).GetDeleting() || t.keeper(repository, d, row, t.now()) != "" {
		return 0
	}
	if f := t.freeze(repository, t.now()); f != nil {
		t.postpone(chore{inRepository(nil, rangeManifest, repository, d), t.cause}, min(f.GetUntil(), t.now()+thawLook))
		return 0
	}
	left := row.GetConfirmed() + t.settings().GetGrace() - t.clock
	if left > 0 && t.settings().GetSparseIndexes() && undoable(t.cause) {
		t.postpone(chore{inRepository(nil, rangeManifest, repository, d), t.cause}, t.now()+left)
		return 0
	}
	t.dropManifest(repository, d, row, true)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_DELETE_MANIFEST, Repository: repository, Before: d.Bytes()})
	t.doomAround(repository, d, row)
	return weight(row)
}

// undoable says whether what follows a removal is to come back with its undo: that of retention, or of a whole image.
func undoable(c *metav1.Cause) bool {
	return c.GetRun() != 0 || c.GetEnding() == metav1.Ending_ENDING_RETENTION || c.GetEnding() == metav1.Ending_ENDING_DELETED && !c.GetForEver()
}

// doomAround has platforms, referrers and fallback tags follow a manifest that has gone.
func (t *txn) doomAround(repository string, d Digest, row *metav1.Manifest) {
	if t.cause.GetForEver() && t.has(t.life(repository).key(rangeHeld, d)) {
		t.cause = &metav1.Cause{Ending: metav1.Ending_ENDING_COLLECTED} // an index in the trash needs it, with its signatures (META-11)
	}
	for _, tag := range tagsOfSubject(d) {
		t.doomFormer(repository, tag)
	}
	t.dropFallbackTags(repository, d, t.doom)
	for _, child := range row.GetChildren() {
		t.doom(repository, Digest(child))
	}
	for _, referrer := range t.referrersOf(repository, d) {
		t.doom(repository, referrer)
	}
}

// doomFormer has what a fallback tag named earlier follow its subject: each further signature leaves a manifest without a tag
// behind. Those before its last maxStep values are left to garbage collection.
func (t *txn) doomFormer(repository, tag string) {
	l, seen := t.life(repository), map[Digest]bool{}
	values := t.lastValues(l, tag)
	if len(values) == 0 || undeletable(t.rules, repository, tag) != "" {
		return
	}
	t.work += len(values)
	for _, v := range values {
		d := Digest(v.GetDigest())
		row := t.manifest(repository, d)
		if row == nil && t.cause.GetForEver() {
			t.trash().release(v, metav1.Release_RELEASE_EMPTIED)
		}
		if row == nil || seen[d] {
			continue
		}
		if undoable(t.cause) && t.keeper(repository, d, row, t.now()) == "" {
			t.trash().end(l, "", t.valueOf(repository, &metav1.Tag{Digest: d.Bytes(), Pushed: row.GetPushed()}), t.cause.GetEnding())
		}
		seen[d] = true
		t.doom(repository, d)
	}
}

// fallbackTags answers those of a subject that go with it. A protected one stays.
func (r *rows) fallbackTags(rules *policy.Rules, repository string, subject Digest) []string {
	return slices.DeleteFunc(tagsOfSubject(subject), func(tag string) bool {
		return r.tag(repository, tag) == nil || undeletable(rules, repository, tag) != ""
	})
}

// dropFallbackTags removes those of a subject that has gone, and calls then with what each named.
func (t *txn) dropFallbackTags(repository string, subject Digest, then func(repository string, d Digest)) {
	for _, tag := range t.fallbackTags(t.rules, repository, subject) {
		if at := Digest(t.tag(repository, tag).GetDigest()); t.dropTag(repository, tag, at) == nil {
			then(repository, at)
		}
	}
}

// referrersOf answers all that refer to a subject.
func (r *rows) referrersOf(repository string, subject Digest) (out []Digest) {
	prefix := inRepository(nil, rangeReferrer, repository, subject)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		_, rest := cutName(k[len(prefix):])
		out = append(out, Digest(rest))
		return true
	})
	return out
}

// tidy does a step of what is due, or of what a project holds beyond its quota.
func (t *txn) tidy(c *metav1.Tidy) (*metav1.Result, error) {
	if project := c.GetProject(); project != "" {
		prefix := nameKey(nil, rangeMoved, project)
		for ; t.work < choreStep && t.overfull(project); t.work++ {
			key := t.first(prefix, beyond(prefix))
			if key == nil || t.unfinished() {
				break
			}
			t.trash().evict(t.formerValue(key[len(prefix)+8:]))
			t.doChores()
		}
		return counted(int64(t.work), t.work >= choreStep), nil
	}
	t.walk(dueKey(0, nil), dueKey(t.now()+1, nil), func(k, _ []byte) bool {
		t.buf.del(k)
		t.chores = append(t.chores, chore{key: bytes.Clone(k[1+8:])})
		t.doChores()
		return t.work < choreStep
	})
	if t.work == 0 { // what is counted here must not have been written by the same command
		t.work = quotas{&t.contents}.meterMore()
	}
	if t.work == 0 {
		t.work = t.orderMore()
	}
	return counted(int64(t.work), t.work >= choreStep), nil
}

// unfinished says whether a command has left chores over: then the meters are about to change.
func (r *rows) unfinished() bool { return r.any(dueKey(0, nil)) }

// Chores answers the commands that have something to do now. Each is a bounded step: ask again after them.
func (v *View) Chores() (out []*metav1.Tidy, err error) {
	if len(v.system.GetUnmetered()) > 0 || len(v.system.GetUnordered()) > 0 || v.first(dueKey(0, nil), dueKey(v.now()+1, nil)) != nil {
		return []*metav1.Tidy{{}}, v.err
	}
	if v.any(oneRow(nil, rangeQuota)) {
		v.scan(oneRow(nil, rangeMeter), nil, func(k, _ []byte) bool {
			if project, _ := cutName(k[1:]); v.overfull(project) && v.any(nameKey(nil, rangeMoved, project)) {
				out = append(out, &metav1.Tidy{Project: project})
			}
			return true
		})
	}
	return out, v.err
}
