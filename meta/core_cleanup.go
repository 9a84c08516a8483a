package meta

import (
	"bytes"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// cleanupTask is a row that must be revisited. A command runs the tasks that it causes, up to a limit. The remaining
// tasks, and those with a deadline, wait in rangeDue for the command Tidy. The key range of the row determines the task:
//
//	rangeHistory          the entry's trash window has ended
//	rangeHeld             the manifest in the trash lost a claim, perhaps its last
//	rangeMoved            a freeze may have ceased to keep the entry
//	rangeManifest         retention or a whole-image or permanent deletion removed its tag, index or subject
//	rangePendingDeletion  the same, after the task was postponed
//	rangeMeter            the grace period in which bytes were refunded has ended
//	rangeLife             the trash window of a deleted repository has ended
//	rangeRepository       the repository's deletion was interrupted
//	rangePin              the pin has expired
//	rangeFreeze           a freeze in the row may have expired
//	rangeEndedFreeze      the row may have expired
//	rangeSeen             the imported store was decommissioned
//	rangeReport           no repository has the scanned image any more
//	rangeRename           the row may have expired
//	rangeSighting         the row may have expired
//	rangeUpstreamTag      the row may have expired
//	rangeSystem           a restore has raised the version to 12
type cleanupTask struct {
	key   []byte
	cause *metav1.Cause
}

// cleanupStep limits the manifests, links and rows that the cleanup tasks of one command change. A manifest is always
// deleted with all its links.
const cleanupStep = 200

func dueKey(deadline int64, key []byte) []byte {
	return append(indexKey(nil, rangeDue, uint64(deadline)), key...)
}

// scheduleCleanup adds a cleanup task to the current command.
func (t *change) scheduleCleanup(key []byte) { t.tasks = append(t.tasks, cleanupTask{key, t.cause}) }

// runCleanup runs the command's cleanup tasks, and postpones those beyond cleanupStep.
func (t *txn) runCleanup() {
	for ; len(t.tasks) > 0; t.tasks = t.tasks[1:] {
		if c := t.tasks[0]; t.work < cleanupStep {
			work := t.runCleanupTask(c) // also adds to t.work, and Go does not define the order within one statement (META-1)
			t.work += 1 + work
		} else {
			t.postpone(c, 0)
		}
	}
}

// postpone leaves a task to Tidy. A manifest's deletion gets a row in rangePendingDeletion, which a push or restore of
// the manifest deletes to cancel it.
func (t *change) postpone(c cleanupTask, deadline int64) {
	if c.key[0] == rangeManifest {
		c.key = append(prefixKey(nil, rangePendingDeletion), c.key[1:]...)
		t.put(bytes.Clone(c.key), c.cause)
	}
	t.putEmpty(dueKey(deadline, c.key))
}

// runCleanupTask runs one task and returns the work done.
func (t *txn) runCleanupTask(c cleanupTask) (work int) {
	l, rest := cutLife(c.key[1:])
	name, _ := cutName(c.key[1:])
	t.cause = c.cause
	switch c.key[0] {
	case rangeHistory:
		t.trash().endWindow(t.formerValue(c.key))
	case rangeHeld:
		if !t.hasPrefix(l.key(rangeClaim, Digest(rest))) {
			return t.trash().expire(l, Digest(rest))
		}
	case rangeMoved:
		t.trash().requeue(c.key)
	case rangeManifest:
		return t.deleteIfUnused(name, Digest(rest))
	case rangePendingDeletion:
		t.cause = new(metav1.Cause)
		if t.read(bytes.Clone(c.key), t.cause) {
			t.buf.del(c.key)
			return t.deleteIfUnused(name, Digest(rest))
		}
	case rangeMeter:
		quotas{&t.contents}.putMeter(name, t.meterAt(name, t.system, t.clock))
	case rangeLife:
		return t.trash().purgeLife(l)
	case rangeRepository:
		return t.continueDeletion(name)
	case rangeFreeze:
		t.expireFreezes(name)
	case rangeEndedFreeze:
		if len(t.endedFreezes(name, t.now())) == 0 && len(t.freezes(name)) == 0 {
			t.buf.del(c.key)
		}
	case rangeRename:
		t.expireRename(name)
	case rangeSystem:
		t.upgradeRenames()
		t.upgradeToVersion12()
	case rangeSeen:
		return t.deleteSeenRows(name)
	case rangeReport:
		return reports{&t.change}.purge(Digest(c.key[1:]))
	case rangeSighting:
		t.expireSighting(c.key)
	case rangeUpstreamTag:
		t.expireUpstreamTag(c.key)
	case rangePin:
		t.buf.del(c.key)
	}
	return 0
}

// scheduleDeletion schedules a manifest for deletion, provided that nothing keeps it by then.
func (t *txn) scheduleDeletion(repository string, d Digest) {
	t.scheduleCleanup(inRepository(nil, rangeManifest, repository, d))
}

// keepReason returns a message that says what keeps an existing manifest from being deleted by cleanup, or "" if nothing
// does.
func (a Access) keepReason(repository string, d Digest, row *metav1.Manifest) string {
	r := a.r
	if tag := a.keepingTag(repository, d); tag != "" {
		return "tag " + tag + " names it"
	}
	if parents := r.parents(repository, d, 1); len(parents) > 0 {
		return "index " + parents[0].String() + " names it"
	}
	switch subject := Digest(row.GetSubject()); {
	case subject != "" && r.manifest(repository, subject) != nil:
		return "it is attached to " + subject.String()
	case r.hasTaggedReferrer(repository, d, 1):
		return "a tagged manifest is attached to it"
	case pins{r, repository, a.now}.checkImage(false, d) != nil:
		return "it is pinned"
	}
	return ""
}

// deleteIfUnused deletes a manifest that is scheduled for deletion, unless something keeps it. If indexes may be sparse,
// it waits for the manifest's grace period (GC-8), because a push that relies on the manifest would be accepted without
// it. A permanent deletion does not wait.
func (t *txn) deleteIfUnused(repository string, d Digest) (work int) {
	row := t.manifest(repository, d)
	if row != nil && t.repository(repository).GetRenaming() != "" { // a hidden copy may still lack the tags that keep the manifest
		t.postpone(cleanupTask{inRepository(nil, rangeManifest, repository, d), t.cause}, t.now()+renameRecheckInterval)
		return 0
	}
	if row == nil || t.repository(repository).GetDeleting() || t.access().keepReason(repository, d, row) != "" {
		return 0
	}
	if f := t.freeze(repository, t.now()); f != nil {
		t.postpone(cleanupTask{inRepository(nil, rangeManifest, repository, d), t.cause}, min(f.GetUntil(), t.now()+freezeRecheckInterval))
		return 0
	}
	left := row.GetConfirmed() + t.settings().GetGrace() - t.clock
	if left > 0 && t.settings().GetSparseIndexes() && undoable(t.cause) {
		t.postpone(cleanupTask{inRepository(nil, rangeManifest, repository, d), t.cause}, t.now()+left)
		return 0
	}
	for _, selfTag := range t.tagsOf(repository, d, 1) {
		if err := t.dropTag(repository, selfTag, d); err != nil {
			return 0
		}
	}
	t.dropManifest(repository, d, row, true)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_DELETE_MANIFEST, Repository: repository, Before: d.Bytes()})
	t.scheduleDependents(repository, d, row)
	return manifestCost(row)
}

// undoable reports whether the dependent deletions of a cause must be restored when it is undone. That is true for
// retention and for the deletion of a whole image.
func undoable(c *metav1.Cause) bool {
	return c.GetRun() != 0 || c.GetEnding() == metav1.Ending_ENDING_RETENTION ||
		(c.GetEnding() == metav1.Ending_ENDING_DELETED && !c.GetForEver())
}

// scheduleDependents schedules the platforms and referrers of a deleted manifest for deletion, and deletes its fallback
// tags.
func (t *txn) scheduleDependents(repository string, d Digest, row *metav1.Manifest) {
	if t.cause.GetForEver() && t.has(t.life(repository).key(rangeHeld, d)) {
		t.cause = &metav1.Cause{Ending: metav1.Ending_ENDING_COLLECTED} // an index in the trash needs it, with its signatures (META-11)
	}
	for _, tag := range tagsOfSubject(d) {
		t.scheduleFormerSignatures(repository, tag)
	}
	t.dropFallbackTags(repository, d, t.scheduleDeletion)
	for _, child := range row.GetChildren() {
		t.scheduleDeletion(repository, Digest(child))
	}
	for _, referrer := range t.referrersOf(repository, d) {
		t.scheduleDeletion(repository, referrer)
	}
}

// scheduleFormerSignatures schedules the former values of a fallback tag for deletion with their subject. Each added
// signature leaves such an untagged manifest behind. Values older than the last maxStep are left to garbage collection.
func (t *txn) scheduleFormerSignatures(repository, tag string) {
	l, seen := t.life(repository), map[Digest]bool{}
	values := t.lastValues(l, tag)
	if len(values) == 0 || deletionProtection(t.rules, repository, tag) != "" {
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
		if undoable(t.cause) && t.access().keepReason(repository, d, row) == "" {
			t.trash().addEntry(l, "", t.valueOf(repository, &metav1.Tag{Digest: d.Bytes(), Pushed: row.GetPushed()}), t.cause.GetEnding())
		}
		seen[d] = true
		t.scheduleDeletion(repository, d)
	}
}

// fallbackTags returns the existing fallback tags of a subject that are deleted with it. It omits protected tags.
func (r *rows) fallbackTags(rules *policy.Rules, repository string, subject Digest) []string {
	return slices.DeleteFunc(tagsOfSubject(subject), func(tag string) bool {
		return r.tag(repository, tag) == nil || deletionProtection(rules, repository, tag) != ""
	})
}

// dropFallbackTags deletes the fallback tags of a deleted subject, and calls then with the digest of each.
func (t *txn) dropFallbackTags(repository string, subject Digest, then func(repository string, d Digest)) {
	for _, tag := range t.fallbackTags(t.rules, repository, subject) {
		if at := Digest(t.tag(repository, tag).GetDigest()); t.dropTag(repository, tag, at) == nil {
			then(repository, at)
		}
	}
}

// referrersOf returns all referrers of a subject.
func (r *rows) referrersOf(repository string, subject Digest) (out []Digest) {
	prefix := inRepository(nil, rangeReferrer, repository, subject)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		_, rest := cutName(k[len(prefix):])
		out = append(out, Digest(rest))
		return true
	})
	return out
}

// tidy runs a batch of due cleanup tasks and backfills or, if a project is given, evicts trash that exceeds its quota.
// If rows are listed, it applies a step of an ExpiryScan.
func (t *txn) tidy(c *metav1.Tidy) (*metav1.Result, error) {
	if listsRows(c) && t.system.GetVersion() >= version12 {
		return nil, t.expireRows(c)
	}
	if project := c.GetProject(); project != "" {
		prefix := nameKey(nil, rangeMoved, project)
		for ; t.work < cleanupStep && t.trashOverQuota(project, t.system, t.clock); t.work++ {
			key := t.first(prefix, prefixEnd(prefix))
			if key == nil || t.hasPendingCleanup() {
				break
			}
			t.trash().evict(t.queuedValue(key))
			t.runCleanup()
		}
		return countResult(int64(t.work), t.work >= cleanupStep), nil
	}
	t.scanRange(dueKey(0, nil), dueKey(t.now()+1, nil), func(k, _ []byte) bool {
		t.buf.del(k)
		t.tasks = append(t.tasks, cleanupTask{key: bytes.Clone(k[1+8:])})
		t.runCleanup()
		return t.work < cleanupStep
	})
	if t.work == 0 { // the backfill must not meter references that this command has written
		t.work = quotas{&t.contents}.backfillMeters()
	}
	if t.work == 0 {
		t.work = t.backfillTimeIndex()
	}
	if t.work == 0 {
		t.work = t.backfillActivity()
	}
	if t.work == 0 {
		t.work = t.backfillFormerTags()
	}
	if t.work == 0 {
		t.work = reports{&t.change}.backfillSearchTerms()
	}
	return countResult(int64(t.work), t.work >= cleanupStep), nil
}

// hasPendingCleanup reports whether a command has left cleanup tasks that are due immediately, so the meters are about to
// change.
func (r *rows) hasPendingCleanup() bool { return r.hasPrefix(dueKey(0, nil)) }

// Chores returns the Tidy commands that have work to do now. Each does a limited amount, so call Chores again after
// proposing them.
func (v *View) Chores() (out []*metav1.Tidy, err error) {
	if len(v.system.GetUnmetered()) > 0 || len(v.system.GetUnordered()) > 0 || v.has(prefixKey(nil, rangeActivityBackfill)) ||
		len(v.system.GetUnindexedHistory()) > 0 || v.needsSearchBackfill(v.system) ||
		v.first(dueKey(0, nil), dueKey(v.now()+1, nil)) != nil {
		return []*metav1.Tidy{{}}, v.err
	}
	if v.hasPrefix(prefixKey(nil, rangeQuota)) {
		v.scan(prefixKey(nil, rangeMeter), nil, func(k, _ []byte) bool {
			project, _ := cutName(k[1:])
			if v.trashOverQuota(project, v.system, v.ClusterTime()) && v.hasPrefix(nameKey(nil, rangeMoved, project)) {
				out = append(out, &metav1.Tidy{Project: project})
			}
			return true
		})
	}
	return out, v.err
}
